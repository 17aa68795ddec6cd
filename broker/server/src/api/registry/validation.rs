//! Applies a topic's schema validation to the records of a producer, whichever port it uses.

use synod_cluster::kafka_config::{SchemaValidation, TopicConfig};
use synod_registry::Report;
use synod_replica::partition::validate::Refusal;
use synod_replica::topic_metrics::TopicMetrics;
use synod_wire::ErrorCode;
use synod_wire::batch::RecordIter;

use crate::context::Context;

/// A scheduled record must also pass the validation of its target. It is checked now, because
/// nobody could be told when it is due.
pub(in crate::api) async fn check(
    context: &Context,
    (topic, config, metrics): (&str, &TopicConfig, &TopicMetrics),
    records: &RecordIter,
) -> Result<(), Refusal> {
    let of_target = config.schedule_target.as_deref().and_then(|target| {
        Some((target, SchemaValidation::of(&context.image().topic(target)?.configs)?))
    });
    for (topic, rules) in
        config.schema_validation.map(|own| (topic, own)).into_iter().chain(of_target)
    {
        let report = match context.broker().schema_validator().check(topic, rules, records).await {
            Ok(report) => report,
            Err(_) if !rules.rejects => continue,
            // Every producer retries after this error.
            Err(fault) => {
                let message = Some(format!("cannot validate the records: {fault}"));
                return Err(Refusal { message, ..ErrorCode::NOT_ENOUGH_REPLICAS.into() });
            }
        };
        let Some((index, reason)) = report.records.first() else { continue };
        count(context, topic, metrics, &report, rules);
        if rules.rejects {
            let message =
                Some(format!("schema validation failed for record {index} of its batch: {reason}"));
            return Err(Refusal {
                code: ErrorCode::INVALID_RECORD,
                message,
                records: report.records,
                tells_start: true,
            });
        }
    }
    Ok(())
}

/// Logs the first violation of a topic, and one each time that their number has doubled.
fn count(
    context: &Context,
    topic: &str,
    metrics: &TopicMetrics,
    report: &Report,
    rules: SchemaValidation,
) {
    let before = metrics.schema_violations.value();
    metrics.schema_violations.add(report.count);
    let total = before + report.count;
    if before.checked_ilog2() < total.checked_ilog2() {
        tracing::warn!(
            topic,
            client = context.client(),
            principal = context.principal(),
            reason = report.records.first().map(|(_, reason)| reason.escape_debug().to_string()),
            total,
            "a record has failed schema validation; {}",
            if rules.rejects {
                "rejecting its batch"
            } else {
                "storing it, since schema.validation.mode is count"
            }
        );
    }
}
