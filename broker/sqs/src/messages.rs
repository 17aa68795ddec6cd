//! The operations on messages. A single message is handled as a batch of one.

use serde_json::{Value, json};
use synod_wire::jobs::{Each, Jobs, MAX_LOCK_MS, Outcome, ReceiveOptions};

use crate::attributes::{Defaults, MAX_MESSAGE_SIZE};
use crate::error::{Error, Kind, Result};
use crate::input::{Call, Input, MAX_COUNT, required, within};
use crate::message::{incoming, outgoing, sequence_number};
use crate::signature::sha256;

/// The id of each entry, and its output so far.
type Outputs = Vec<(String, Result<Value>)>;

pub(crate) async fn send(call: &Call, input: Input, is_batch: bool) -> Result<Value> {
    let queue = input.queue()?;
    let defaults = Defaults::of(&call.session.queue(&queue).await?);
    let (mut outputs, mut jobs, mut size) = (Outputs::new(), Vec::new(), 0);
    for entry in input.into_entries(is_batch)? {
        let id = entry.id.clone();
        let output = outgoing(entry, &defaults, call.now_ms).map(|message| {
            size += message.size;
            jobs.push(message.job);
            message.digests
        });
        outputs.push((id, output));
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
    let Defaults { is_fifo, wait, .. } = Defaults::of(&call.session.queue(&queue).await?);
    let count = within("MaxNumberOfMessages", input.max_number_of_messages, 1..=MAX_COUNT as u64)?;
    let attempt = input.receive_request_attempt_id.as_ref().filter(|_| is_fifo);
    let options = ReceiveOptions {
        max_count: count.unwrap_or(1) as u16,
        lock_ms: lock_ms(&input)?,
        wait_ms: 1000 * within("WaitTimeSeconds", input.wait_time_seconds, 0..=20)?.unwrap_or(wait),
        attempt_id: attempt
            .and_then(|it| u64::from_str_radix(&sha256(it.as_bytes())[..16], 16).ok()),
    };
    let (jobs, arn) = (call.session.receive(&queue, options).await?, call.arn(""));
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
    Ok(Outcome::Accept)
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
    let (queue, mut outputs, mut outcomes) = (input.queue()?, Outputs::new(), Vec::new());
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
    let (mut results, mut successful, mut failed) = (results.into_iter(), Vec::new(), Vec::new());
    for (id, output) in outputs {
        let output = output.and_then(|mut output| {
            results.next().transpose()?.into_iter().for_each(|it| complete(&mut output, it));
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
