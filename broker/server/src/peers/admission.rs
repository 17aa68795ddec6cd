//! How an empty data directory becomes part of a running cluster: it asks any broker, which asks
//! the controller, and gets the roster that has it.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_log::DataDir;
use synod_log::identity::{ClusterId, DirectoryId};
use synod_node::config::Seed;
use synod_node::metadata::Roster;
use synod_node::metadata::request::Admit;

use super::channel::Channel;
use super::dial::{DialError, ask};
use super::frame::{FrameDecoder, Kind, encode_head};
use super::hello::{Hello, Introduction, decode};
use super::registry::PeerRegistry;
use crate::controller_handle::ControllerHandle;

/// The cluster's id and its roster, or why there is no admission now.
#[derive(Serialize, Deserialize)]
struct Admission(Result<([u8; 16], String), String>);

/// Asks one broker, once.
///
/// # Errors
/// Why this directory is not admitted now, for its operator.
pub(super) async fn apply(
    registry: &PeerRegistry,
    seed: &Seed,
    only_replaces: bool,
) -> Result<(ClusterId, Roster), String> {
    let mut hello = registry.hello(seed.node_id.unwrap_or(0), Channel::Join { only_replaces });
    hello.from.voters = format!("@{}", registry.address);
    let asked = ask(&seed.address, &hello, &registry.security, FrameDecoder::for_admission()).await;
    let (_, frame) = asked.map_err(|error| match error {
        DialError::Frame(_) => format!(
            "{error}; is that a broker's port for peers (9192 unless set), and is peers.tls alike?"
        ),
        _ => error.to_string(),
    })?;
    let Admission(outcome) =
        decode(&frame, Kind::Admission).map_err(|_| "it is of an older version")?;
    let (cluster, roster) = outcome?;
    Ok((ClusterId(cluster), Roster::decode(roster.as_bytes()).ok_or("its roster makes no sense")?))
}

/// The answer to whoever asks this broker.
pub(super) async fn answer(
    hello: &Hello,
    own: Introduction,
    controller: Option<&ControllerHandle>,
) -> io::Result<Bytes> {
    let from = &hello.from;
    let outcome = async {
        let (cluster, controller) = own.cluster.zip(controller).ok_or("it is starting")?;
        let request = Admit {
            number: Some(from.node).filter(|node| *node != DataDir::UNNUMBERED),
            directory: DirectoryId(from.directory).to_string(),
            address: from.address().ok_or("no address was given")?.to_string(),
            only_replaces: hello.channel == Channel::Join { only_replaces: true },
        };
        Ok((cluster, controller.admit(request).await.map_err(|it| it.message)?.encode()))
    };
    let admission = Admission(outcome.await);
    encode_head(Kind::Admission, true, 0, |head| postcard::to_extend(&admission, head))
        .map_err(io::Error::other)
}
