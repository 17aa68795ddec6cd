//! A client of a schema registry: the cluster's built-in one, or another with Confluent's API.

mod api;
mod decoder;
mod encoder;

pub(crate) use api::{Api, RequestError, segment};
pub use decoder::{DecodeError, Decoded, Registry};
pub use encoder::{EncodeOptions, Encoding};
