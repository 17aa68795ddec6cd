//! Scheduled delivery, for the partitions that this broker leads.

use synod_replica::partition::ScheduleStatus;

use super::encode::{Encoder, Kind};
use super::exposition::partition_labels;
use super::source::PartitionSnapshot;

pub(super) fn schedules(out: &mut Encoder, partitions: &[PartitionSnapshot]) {
    let led = partitions.iter().filter_map(|it| it.schedule.as_ref().map(|status| (it, status)));
    let led: Vec<_> = led.map(|(it, status)| (partition_labels(it), status)).collect();
    let mut family = |name, kind, help, pick: fn(&ScheduleStatus) -> f64| {
        out.family(name, kind, help);
        led.iter().for_each(|(labels, status)| out.sample(labels, pick(status)));
    };
    let help = "Scheduled records that are neither delivered nor cancelled.";
    family("synod_schedule_pending_records", Kind::Gauge, help, |it| it.pending as f64);
    let help = "Scheduled records that the current leader has appended to the target topic.";
    family("synod_schedule_delivered_records_total", Kind::Counter, help, |it| it.delivered as f64);
    let help = "Time for which due records have been waiting for their delivery.";
    family("synod_schedule_lateness_seconds", Kind::Gauge, help, |it| it.late_ms as f64 / 1000.0);
    let help = "1 while a fault keeps due records from being delivered.";
    family("synod_schedule_blocked", Kind::Gauge, help, |it| f64::from(it.blocked.is_some()));
}
