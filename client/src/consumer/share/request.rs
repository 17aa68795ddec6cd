//! One request of a share session, and its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_wire::messages::share_acknowledge::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use synod_wire::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use synod_wire::{ErrorCode, Message, Uuid};

use super::acquired::Acquired;
use crate::cluster::TopicPartition;
use crate::{Cluster, Connection, Error};

/// The first version of ShareAcknowledge that has renewals.
const RENEW_VERSION: i16 = 2;

/// A partition as the share APIs name it: topic id and index.
pub(super) type Key = (Uuid, i32);

/// Partitions with their names.
pub(super) type Partitions = Arc<BTreeMap<Key, TopicPartition>>;

pub(super) enum Body {
    /// A fetch, with the partitions of the session.
    Fetch(ShareFetchRequest, Partitions),
    Acknowledge(ShareAcknowledgeRequest),
}

pub(super) struct Request {
    pub(super) broker: i32,
    /// Number of the session.
    pub(super) session: u64,
    /// `None` for the request that opens the session.
    pub(super) connection: Option<Connection>,
    pub(super) body: Body,
}

pub(super) struct Response {
    pub(super) connection: Connection,
    pub(super) lock_duration: Option<Duration>,
    /// The error code and message for the acknowledgements of each partition.
    pub(super) acknowledged: BTreeMap<Key, (ErrorCode, Option<String>)>,
    pub(super) fetched: Vec<(Key, TopicPartition, Result<Acquired, Error>)>,
}

impl Request {
    /// Sends the request. Any error ends the session.
    pub(super) async fn send(self, cluster: &Cluster, group: &str) -> Result<Response, Error> {
        let context = || format!("group {group}, broker {}", self.broker);
        let config = cluster.config();
        // The broker releases a session's records when its connection closes, so it is not shared.
        let connection = match self.connection {
            Some(connection) => connection,
            None => {
                let address = cluster.metadata().broker(self.broker).map(|it| it.address());
                let unknown = || Error::broker(ErrorCode::BROKER_NOT_AVAILABLE, context(), None);
                Connection::open(&address.ok_or_else(unknown)?, config).await?
            }
        };
        match self.body {
            Body::Fetch(request, partitions) => {
                let wait = duration(request.max_wait_ms).unwrap_or_default();
                let fetch = connection.start(&request, config.request_timeout + wait);
                let response = fetch.await?.await?;
                Error::check(response.error_code, context, response.error_message.as_deref())?;
                Ok(Response::of_fetch(connection, response, &partitions))
            }
            Body::Acknowledge(request) => {
                let version = connection.version::<ShareAcknowledgeRequest>()?;
                if request.is_renew_ack && version < RENEW_VERSION {
                    let api = ShareAcknowledgeRequest::KEY.name();
                    return Err(Error::Unsupported { address: connection.address().into(), api });
                }
                let response = connection.send(&request).await?;
                Error::check(response.error_code, context, response.error_message.as_deref())?;
                Ok(Response::of_acknowledge(connection, response))
            }
        }
    }
}

impl Response {
    fn new(connection: Connection, lock_ms: i32) -> Self {
        let lock_duration = duration(lock_ms);
        Self { connection, lock_duration, acknowledged: BTreeMap::new(), fetched: Vec::new() }
    }

    fn of_fetch(connection: Connection, response: ShareFetchResponse, names: &Partitions) -> Self {
        let mut this = Self::new(connection, response.acquisition_lock_timeout_ms);
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let message = data.acknowledge_error_message.map(String::from);
                this.acknowledged.insert(key, (data.acknowledge_error_code, message));
                let Some(name) = names.get(&key) else { continue };
                let context = || name.to_string();
                let result = Error::check(data.error_code, context, data.error_message.as_deref())
                    .map(|()| Acquired::decode(name, data.records, &data.acquired_records));
                this.fetched.push((key, name.clone(), result));
            }
        }
        this
    }

    fn of_acknowledge(connection: Connection, response: ShareAcknowledgeResponse) -> Self {
        let mut this = Self::new(connection, response.acquisition_lock_timeout_ms);
        for topic in response.responses {
            for data in topic.partitions {
                let result = (data.error_code, data.error_message.map(String::from));
                this.acknowledged.insert((topic.topic_id, data.partition_index), result);
            }
        }
        this
    }
}

fn duration(ms: i32) -> Option<Duration> {
    u64::try_from(ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis)
}
