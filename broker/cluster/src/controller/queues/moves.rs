//! The states of SQS's message move tasks. The controller's broker runs them.

use serde::{Deserialize, Serialize};

use super::plan::Plan;
use super::{invalid, no_queue, records_for};
use crate::metadata::queue::{MoveStatus, MoveTask, QueueImage};
use crate::metadata::{AdminError, MetadataImage};

/// The tasks of a queue that are remembered, as in SQS.
const HISTORY_COUNT: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveRequest {
    Start(MoveTask),
    Cancel {
        id: String,
    },
    /// With a status, the task has ended.
    Report {
        id: String,
        moved_count: u64,
        status: Option<MoveStatus>,
    },
}

pub(super) fn change(
    name: &str,
    request: &MoveRequest,
    image: &MetadataImage,
) -> Result<Plan, AdminError> {
    let mut queue = QueueImage::clone(image.queue(name).ok_or_else(|| no_queue(name))?);
    let active = queue.moves.first_mut().filter(|task| task.status.is_active());
    match (request, active) {
        (MoveRequest::Start(_), Some(_)) => {
            return Err(invalid("The queue already has a running task."));
        }
        (MoveRequest::Start(task), None) => {
            queue.moves.truncate(HISTORY_COUNT - 1);
            queue.moves.insert(0, task.clone());
        }
        (MoveRequest::Cancel { id }, Some(task)) if task.id == *id => {
            task.status = MoveStatus::Cancelling
        }
        (MoveRequest::Report { id, moved_count, status }, Some(task)) if task.id == *id => {
            task.moved_count = task.moved_count.max(*moved_count);
            task.status = status.as_ref().unwrap_or(&task.status).clone();
        }
        _ => return Err(invalid("The task is not running.")),
    }
    Ok(Plan::of_queue(records_for(image, queue)))
}
