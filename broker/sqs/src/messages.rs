//! The operations on messages. A single message is handled as a batch of one.

use serde_json::{Value, json};
use synod_wire::jobs::{Each, Jobs, MAX_LOCK_MS, Outcome, ReceiveOptions};

use crate::attributes::{Defaults, MAX_MESSAGE_SIZE};
use crate::error::{Error, Kind, Result};
use crate::input::{Call, Input, MAX_COUNT, required, within};
use crate::message::{has_expired, incoming, outgoing, required_ids, sequence_number};
use crate::signature::sha256;

/// The id of each entry, and its output so far.
type Outputs = Vec<(String, Result<Value>)>;

pub(crate) async fn send(call: &Call, input: Input, is_batch: bool) -> Result<Value> {
    let queue = input.queue()?;
    let defaults = Defaults::of(&call.session.queue(&queue).await?);
    let mut outputs = Outputs::new();
    let mut jobs = Vec::new();
    let mut size = 0;
    for entry in input.into_entries(is_batch)? {
        if defaults.is_fifo && is_batch {
            required_ids(&entry, &defaults)?;
        }
        let id = entry.id.clone();
        match outgoing(entry, &defaults, call.now_ms, call.trace.as_deref()) {
            Ok(message) => {
                size += message.size;
                jobs.push(message.job);
                outputs.push((id, Ok(message.digests)));
            }
            Err(error) => outputs.push((id, Err(error))),
        }
    }
    if size as u64 > MAX_MESSAGE_SIZE {
        return Err(Kind::BatchRequestTooLong.error("The messages of a batch have at most 1 MiB."));
    }
    let results = call.session.send(&queue, jobs).await?;
    finish(outputs, results, is_batch, |output, sent| {
        output["MessageId"] = sent.id.into();
        if defaults.is_fifo {
            output["SequenceNumber"] = sequence_number(sent.offset).into();
        }
    })
}

pub(crate) async fn receive(call: &Call, input: Input) -> Result<Value> {
    let queue = input.queue()?;
    let info = call.session.queue(&queue).await?;
    let Defaults { is_fifo, wait, .. } = Defaults::of(&info);
    let count = within("MaxNumberOfMessages", input.max_number_of_messages, 1..=MAX_COUNT as u64)?;
    let attempt = input.receive_request_attempt_id.as_ref().filter(|_| is_fifo);
    let options = ReceiveOptions {
        max_count: count.unwrap_or(1) as u16,
        lock_ms: lock_ms(&input)?,
        wait_ms: 1000 * within("WaitTimeSeconds", input.wait_time_seconds, 0..=20)?.unwrap_or(wait),
        attempt_id: attempt
            .and_then(|id| u64::from_str_radix(&sha256(id.as_bytes())[..16], 16).ok()),
        takes_runs: is_fifo,
        decodes: info.requires_schemas(),
    };
    let mut jobs = call.session.receive(&queue, options).await?;
    let retention_ms = info.settings().max_age_ms;
    let expired = jobs.extract_if(.., |job| has_expired(&job.record, retention_ms, call.now_ms));
    let deletions = Vec::from_iter(expired.map(|job| (job.receipt, Outcome::Delete)));
    if !deletions.is_empty() {
        // If this fails, the next receive finds them again.
        let _ = call.session.settle(&queue, deletions).await;
    }
    let arn = call.arn("");
    let mut output = json!({});
    if !jobs.is_empty() {
        let message = |job| incoming(job, &input, is_fifo, &arn, call.now_ms);
        output["Messages"] = jobs.iter().map(message).collect();
    }
    Ok(output)
}

fn lock_ms(input: &Input) -> Result<Option<u64>> {
    let seconds = within("VisibilityTimeout", input.visibility_timeout, 0..=MAX_LOCK_MS / 1000)?;
    Ok(seconds.map(|seconds| seconds * 1000))
}

pub(crate) fn deletion(_: &Input) -> Result<Outcome> {
    Ok(Outcome::Delete)
}

pub(crate) fn visibility(entry: &Input) -> Result<Outcome> {
    Ok(match required("VisibilityTimeout", lock_ms(entry)?)? {
        0 => Outcome::Release { delay_ms: Some(0), error: None },
        ms => Outcome::Extend { lock_ms: Some(ms) },
    })
}

pub(crate) async fn settle(
    call: &Call,
    input: Input,
    is_batch: bool,
    outcome: fn(&Input) -> Result<Outcome>,
) -> Result<Value> {
    let queue = input.queue()?;
    let mut outputs = Outputs::new();
    let mut outcomes = Vec::new();
    for entry in input.into_entries(is_batch)? {
        let output = outcome(&entry).and_then(|outcome| {
            outcomes.push((required("ReceiptHandle", entry.receipt_handle)?, outcome));
            Ok(json!({}))
        });
        outputs.push((entry.id, output));
    }
    finish(outputs, call.session.settle(&queue, outcomes).await?, is_batch, |_, ()| {})
}

/// Completes the outputs of the valid entries with their results, and builds the response.
fn finish<T>(
    outputs: Outputs,
    results: Each<T>,
    is_batch: bool,
    complete: impl Fn(&mut Value, T),
) -> Result<Value> {
    let mut results = results.into_iter();
    let mut successful = Vec::new();
    let mut failed = Vec::new();
    for (id, output) in outputs {
        let output = output.and_then(|mut output| {
            if let Some(result) = results.next() {
                complete(&mut output, result?);
            }
            Ok(output)
        });
        match output {
            _ if !is_batch => return output,
            Ok(mut output) => {
                output["Id"] = id.into();
                successful.push(output);
            }
            Err(Error { kind, message }) => failed.push(json!({
                "Id": id,
                "Code": kind.query_code(),
                "Message": message,
                "SenderFault": kind.is_senders_fault(),
            })),
        }
    }
    let lists = [("Successful", successful), ("Failed", failed)];
    Ok(lists.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use synod_wire::jobs::JobError;

    use super::*;

    fn numbered(output: &mut Value, number: u64) {
        output["Number"] = number.into();
    }

    #[test]
    fn results_go_to_the_valid_entries_and_a_failed_entry_does_not_fail_its_batch() {
        let outputs = vec![
            ("invalid".into(), Err(Error::invalid("no"))),
            ("unavailable".into(), Ok(json!({}))),
            ("sent".into(), Ok(json!({}))),
        ];
        let results = vec![Err(JobError::Unavailable("later".into())), Ok(7)];
        let response = finish(outputs, results, true, numbered).unwrap();
        assert_eq!(response["Successful"], json!([{"Id": "sent", "Number": 7}]));
        let failed = response["Failed"].as_array().unwrap().iter();
        let failed: Value =
            failed.map(|entry| json!([entry["Id"], entry["SenderFault"]])).collect();
        assert_eq!(failed, json!([["invalid", true], ["unavailable", false]]));
    }

    #[test]
    fn failure_of_a_single_message_is_that_of_its_request() {
        let outputs = vec![(String::new(), Ok(json!({})))];
        let results = vec![Err(JobError::Throttled("quota".into()))];
        let error = finish(outputs, results, false, numbered).unwrap_err();
        assert_eq!(error.kind, Kind::RequestThrottled);
    }

    #[test]
    fn visibility_timeout_of_zero_releases_and_any_other_extends() {
        let outcome = |body: &str| visibility(&Input::parse(body.as_bytes()).unwrap());
        let released = outcome(r#"{"VisibilityTimeout":0}"#);
        assert!(matches!(released, Ok(Outcome::Release { delay_ms: Some(0), .. })));
        let extended = outcome(r#"{"VisibilityTimeout":2}"#);
        assert!(matches!(extended, Ok(Outcome::Extend { lock_ms: Some(2000) })));
        assert_eq!(outcome("{}").unwrap_err().kind, Kind::MissingParameter);
    }
}
