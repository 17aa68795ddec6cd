//! Dry run of a new mirror: reports what it would and would not copy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use futures_util::{StreamExt, stream};
use synod_client::Error;
use synod_client::cluster::Topic;
use synod_mirror::{Fault, parse};
use synod_node::metadata::mirror::Mirror;
use synod_node::text::shown;
use synod_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use synod_wire::mirror::MirrorCheck;

use super::{
    Notes, Scan, Selection, positions, reverse_mirrors, security, settings, shortened, topics,
};
use crate::host::Host;
use crate::link::{Link, fault};
use crate::reader::BACKLOG_WAIT_MS;
use crate::reader::locate::{Locator, Wanted};

/// Topics whose first batch is fetched at the same time.
const CONCURRENCY: usize = 8;

pub(crate) async fn check(host: &Host, link: &Rc<Link>) -> Result<MirrorCheck, Fault> {
    let (image, source) = (&*host.image(), link.topics().await?);
    let source_cluster_id = source.cluster_id().unwrap_or_default().to_owned();
    if image.cluster_id().is_some_and(|own| **own == source_cluster_id) {
        return Err(Fault::lasting("the source is this cluster itself"));
    }
    let mirror = &Mirror { id: u64::MAX, settings: link.settings.clone(), ..Mirror::default() };
    let selection = &Selection::new(&mirror.settings).map_err(Fault::lasting)?;
    let reverse = reverse_mirrors(link, image).await?;
    let (scan, mut notes) =
        (&Scan { host, link, image, mirror, selection, source, reverse }, Notes::default());
    let plan = topics::plan(scan, &mut notes);
    let all: Vec<&Topic> =
        plan.new.iter().copied().chain(plan.reversed.iter().map(|it| it.0)).collect();
    if all.is_empty() && notes.problems.is_empty() {
        notes.warn("topics", "none is selected, or the mirror's user may not describe any");
    }
    for topic in scan.source.topics().filter(|it| selection.skips_by_default(it)) {
        notes.warn(
            format!("topic {}", shown(&topic.name)),
            "it begins with __, so it is copied only if --topics names it",
        );
    }
    if all.iter().any(|it| it.id.0 == [0; 16]) {
        notes.warn(
            "topics",
            "the source has no topic ids, so a topic that is created again may go unnoticed",
        );
    }
    let mut left_out = BTreeMap::<_, Vec<_>>::new();
    for (topic, described) in settings::describe(scan, &all, &mut notes).await? {
        described.left_out.into_iter().for_each(|it| left_out.entry(it).or_default().push(topic));
    }
    for (setting, topics) in left_out {
        let more = if topics.len() > 1 {
            format!(" and {} more", topics.len() - 1)
        } else {
            String::new()
        };
        notes.warn(
            format!("topic {}{more}", shown(&topics[0].name)),
            format!("{setting} is not copied"),
        );
    }
    let records = check_records(link, &all, &mut notes).await;
    let groups = positions::read(link, selection, false, &mut notes).await?.0.len();
    let [acls, quotas] =
        security::read(scan, &mut notes).await?.map(|it| it.map_or(0, |it| it.len()));
    check_users(scan, &mut notes).await?;
    Ok(MirrorCheck {
        source_cluster_id,
        topics: all.len(),
        partitions: all.iter().map(|it| it.partitions.len()).sum(),
        records,
        groups,
        acls,
        quotas,
        errors: shortened(notes.problems),
        warnings: shortened(notes.warnings),
    })
}

/// Counts offsets, and reads the oldest batch of one partition of each topic.
async fn check_records(link: &Rc<Link>, topics: &[&Topic], notes: &mut Notes) -> u64 {
    let wanted = topics.iter().flat_map(|it| {
        let (topic_id, count) = (topics::source_id(it), it.partitions.len() as u32);
        (0..count).map(move |partition| Wanted {
            topic: it.name.clone(),
            topic_id,
            partition,
            epoch: None,
        })
    });
    let wanted: Vec<_> = wanted.collect();
    let (mut records, mut samples, mut faults) = (0u64, BTreeMap::new(), BTreeMap::new());
    for (it, outcome) in wanted.iter().zip(Locator::new(link.clone()).locate(&wanted).await) {
        match outcome {
            Ok((_, located)) => {
                let count = located.high_watermark.saturating_sub(located.start);
                records = records.saturating_add(count);
                if count > 0 || !samples.contains_key(&it.topic) {
                    samples.insert(&it.topic, (it, located.start..located.high_watermark));
                }
            }
            Err(fault) => drop(faults.insert(&it.topic, fault)),
        }
    }
    let read = stream::iter(samples).map(async |(topic, (it, log))| {
        read_first(link, it, log).await.err().map(|fault| (topic, fault))
    });
    faults.extend(read.buffered(CONCURRENCY).collect::<Vec<_>>().await.into_iter().flatten());
    faults
        .into_iter()
        .for_each(|(topic, it)| notes.problem(format!("topic {}", shown(topic)), it.reason));
    records
}

async fn read_first(link: &Link, wanted: &Wanted, log: Range<u64>) -> Result<(), Fault> {
    let (offset, max_wait_ms) = (log.start, if log.is_empty() { 0 } else { BACKLOG_WAIT_MS });
    let (admin, partition) = (link.admin().await?, wanted.partition.cast_signed());
    let leader = admin.cluster().metadata().leader(&wanted.topic, partition).unwrap_or(-1);
    let partitions = vec![FetchPartition {
        partition,
        fetch_offset: offset.cast_signed(),
        partition_max_bytes: 1,
        ..FetchPartition::default()
    }];
    let topics =
        vec![FetchTopic { topic: (*wanted.topic).into(), partitions, ..FetchTopic::default() }];
    let request = FetchRequest {
        replica_id: -1,
        min_bytes: 1,
        max_bytes: 1,
        max_wait_ms,
        topics,
        ..FetchRequest::default()
    };
    let response = async { admin.cluster().broker(leader).await?.send(&request).await };
    let mut has_records = false;
    for data in response.await.map_err(fault)?.responses.into_iter().flat_map(|it| it.partitions) {
        crate::reader::check(data.error_code)?;
        has_records |= !parse(data.records.into_bytes(), offset)?.is_empty();
    }
    // A source may omit a partition whose records it cannot return yet.
    if !has_records && !log.is_empty() {
        return Err(Fault::lasting(format!(
            "the source has not returned its oldest records within {max_wait_ms} ms"
        )));
    }
    Ok(())
}

async fn check_users(scan: &Scan<'_>, notes: &mut Notes) -> Result<(), Fault> {
    let admin = scan.link.admin().await?;
    match admin.users().await {
        Ok(mut users) => {
            users.retain(|it| !scan.image.security().users.contains_key(it.name.as_str()));
            for user in users {
                let reason = "its password is not copied; run `synod mirror import-users`";
                notes.warn(format!("user {}", shown(&user.name)), reason);
            }
        }
        Err(Error::Unsupported { .. }) => {}
        Err(error) => notes.warn("users", format!("cannot list them: {error}")),
    }
    let Some(broker) = scan.source.brokers().next() else { return Ok(()) };
    let resource = synod_client::admin::ConfigResource::Broker(broker.id);
    let settings = admin.describe_config(&resource).await.unwrap_or_default();
    let value =
        |name| settings.iter().find(|it| it.name == name).and_then(|it| it.value.as_deref());
    let has_sasl = value("listeners").zip(value("sasl.enabled.mechanisms"));
    if has_sasl.is_some_and(|(listeners, it)| listeners.contains("SASL") && it.contains("GSSAPI")) {
        notes.warn("logins", "the source offers Kerberos (GSSAPI), which Synod does not");
    }
    Ok(())
}
