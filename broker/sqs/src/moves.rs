//! The operations on message move tasks.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};
use synod_server::gateway::{MoveStatus, MoveTask};
use synod_wire::jobs::{JobError, Queue};

use crate::error::{Error, Kind, Result};
use crate::input::{Call, Input, required, within};
use crate::redrive::queue_name;

const MAX_RATE: u64 = 500;
const MAX_LISTED: u64 = 10;

pub(crate) async fn start(call: &Call, input: Input) -> Result<Value> {
    let source = source(&input)?;
    let destination = input.destination_arn.as_deref().map(name_in).transpose()?;
    let rate = within(
        "MaxNumberOfMessagesPerSecond",
        input.max_number_of_messages_per_second,
        1..=MAX_RATE,
    )?;
    let id = call.session.start_move(&source, destination, rate).await.map_err(not_found)?;
    Ok(json!({"TaskHandle": handle(&source, &id)}))
}

pub(crate) async fn list(call: &Call, input: Input) -> Result<Value> {
    let source = source(&input)?;
    let count = within("MaxResults", input.max_results, 1..=MAX_LISTED)?.unwrap_or(1);
    let tasks = call.session.moves(&source).await.map_err(not_found)?;
    let results = tasks.iter().take(count as usize).map(|task| described(call, &source, task));
    Ok(json!({"Results": Vec::from_iter(results)}))
}

pub(crate) async fn cancel(call: &Call, input: Input) -> Result<Value> {
    let unknown = || Kind::ResourceNotFoundException.error("No running task has this handle.");
    let decoded = BASE64.decode(required("TaskHandle", input.task_handle)?).ok();
    let text = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(unknown)?;
    let (id, name) = text.split_once(' ').ok_or_else(unknown)?;
    let source = Queue::named(name);
    let tasks = call.session.moves(&source).await.map_err(not_found)?;
    call.session.cancel_move(&source, id.into()).await.map_err(|error| match error {
        JobError::Rejected(..) => unknown(),
        other => other.into(),
    })?;
    let moved_count = tasks.iter().find(|task| task.id == id).map_or(0, |task| task.moved_count);
    Ok(json!({"ApproximateNumberOfMessagesMoved": moved_count}))
}

fn source(input: &Input) -> Result<Queue> {
    name_in(required("SourceArn", input.source_arn.as_deref())?).map(Queue::named)
}

fn name_in(arn: &str) -> Result<&str> {
    queue_name(arn)
        .ok_or_else(|| Error::invalid("The ARN of a queue is arn:aws:sqs:REGION:ACCOUNT:NAME."))
}

fn handle(source: &Queue, id: &str) -> String {
    BASE64.encode(format!("{id} {}", source.group))
}

fn not_found(error: JobError) -> Error {
    match error {
        JobError::NoQueue(name) => {
            Kind::ResourceNotFoundException.error(format!("The queue {name} does not exist."))
        }
        other => other.into(),
    }
}

fn described(call: &Call, source: &Queue, task: &MoveTask) -> Value {
    let (status, reason) = match &task.status {
        MoveStatus::Running => ("RUNNING", None),
        MoveStatus::Cancelling => ("CANCELLING", None),
        MoveStatus::Cancelled => ("CANCELLED", None),
        MoveStatus::Completed => ("COMPLETED", None),
        MoveStatus::Failed(reason) => ("FAILED", Some(reason)),
    };
    let is_running = task.status == MoveStatus::Running;
    let fields = [
        ("Status", json!(status)),
        ("SourceArn", json!(call.arn(&source.group))),
        ("DestinationArn", json!(task.destination.as_ref().map(|name| call.arn(name)))),
        ("MaxNumberOfMessagesPerSecond", json!(task.rate)),
        ("ApproximateNumberOfMessagesMoved", json!(task.moved_count)),
        ("ApproximateNumberOfMessagesToMove", json!(task.total_count)),
        ("StartedTimestamp", json!(task.started_ms)),
        ("FailureReason", json!(reason)),
        ("TaskHandle", json!(is_running.then(|| handle(source, &task.id)))),
    ];
    fields.into_iter().filter(|(_, value)| !value.is_null()).collect()
}
