//! Networking shared by all connections: TLS, Kafka framing, vectored writes and fair scheduling.

mod address;
mod frame;
mod pace;
mod resolver;
mod shared_socket;
mod stream;
mod tls_errors;
mod unauthenticated;
mod vectored_write;

pub(crate) use address::plain;
pub(crate) use frame::{FrameError, FrameReader, HEAD_SIZE, InboundFrame};
pub(crate) use pace::Pace;
pub(crate) use resolver::resolve;
pub(crate) use shared_socket::SharedSocket;
pub(crate) use stream::{Detached, ReadHalf, Stream, WriteHalf};
pub(crate) use tls_errors::explain_tls_error;
pub(crate) use unauthenticated::{Dismissed, UnauthenticatedConnections};
pub(crate) use vectored_write::Segments;
