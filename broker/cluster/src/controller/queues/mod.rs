//! Creating, changing, deleting and restoring queues. Each request is one batch of records.
//!
//! | module | decides |
//! |---|---|
//! | `change` | a queue's next definition, and the topics that it needs |
//! | `deletion` | what is deleted with a queue, and how long it can be restored |
//! | `moves` | the states of SQS's move tasks |
//! | `plan` | how these decisions become records |

mod change;
mod deletion;
mod moves;
mod plan;

use std::collections::BTreeSet;

pub(super) use change::{configure, records_for};
pub use deletion::{QueueDeletion, deletable_topics, restored_with};
pub(super) use deletion::{expirations, restoration};
pub use moves::MoveRequest;
use plan::Plan;
use serde::{Deserialize, Serialize};
use synod_wire::queues::{QueueChange, QueueDescription};

use super::ControllerContext;
use crate::kafka_config::ConfigView;
use crate::metadata::image::ConfigMap;
use crate::metadata::{AdminError, AdminErrorKind, MetadataImage, MetadataRecord, TopicId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueRequest {
    Change {
        change: Box<QueueChange>,
        /// The topics that the client may create.
        creatable: BTreeSet<String>,
        /// Random. The ids of new topics are derived from it.
        seed: TopicId,
    },
    /// Creates the topic for the delayed jobs of another, unless it exists.
    AddDelays {
        topic: String,
        id: TopicId,
    },
    Delete(QueueDeletion),
    Undelete(String),
    /// Gives a record to a queue that has none, and reads these topics.
    Adopt {
        name: String,
        topics: BTreeSet<String>,
    },
    /// Makes a queue like that of a mirror's source, which has these group configs.
    Copy(Box<QueueDescription>, ConfigMap),
    Move(String, MoveRequest),
}

pub(super) fn handle(
    image: &MetadataImage,
    request: &QueueRequest,
    context: &ControllerContext,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let records =
        plan(request, &context.configs(image), context.now.wall_ms)?.records(image, context)?;
    Ok(if request.is_dry_run() { Vec::new() } else { records })
}

/// Whether a request would succeed without any effect.
#[must_use]
pub fn is_done(request: &QueueRequest, view: &ConfigView<'_>) -> bool {
    plan(request, view, 0).is_ok_and(|plan| plan == Plan::default())
}

impl QueueRequest {
    fn is_dry_run(&self) -> bool {
        matches!(self, QueueRequest::Change { change, .. } if change.validate_only)
    }
}

fn plan(request: &QueueRequest, view: &ConfigView<'_>, now_ms: i64) -> Result<Plan, AdminError> {
    match request {
        QueueRequest::Change { change, creatable, seed } => {
            change::change(change, creatable, *seed, view)
        }
        QueueRequest::AddDelays { topic, id } => Ok(change::add_delays(topic, *id, view.image)),
        QueueRequest::Delete(request) => deletion::delete(request, view.image, now_ms),
        QueueRequest::Undelete(name) => deletion::undelete(name, view.image),
        QueueRequest::Adopt { name, topics } => Ok(change::adopt(name, topics, view.image)),
        QueueRequest::Copy(source, configs) => change::copy(source, configs, view),
        QueueRequest::Move(name, request) => moves::change(name, request, view.image),
    }
}

fn no_queue(name: &str) -> AdminError {
    invalid(format!("Queue {} does not exist.", crate::text::shown(name)))
}

fn invalid(message: impl std::fmt::Display) -> AdminError {
    AdminError::new(AdminErrorKind::InvalidRequest, message)
}
