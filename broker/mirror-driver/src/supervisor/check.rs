//! Dry run of a new mirror: reports what it would and would not copy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use futures_util::{StreamExt, stream};
use synod_client::Error;
use synod_client::cluster::Topic;
use synod_cluster::metadata::mirror::Mirror;
use synod_cluster::text::shown;
use synod_mirror::{Fault, parse};
use synod_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use synod_wire::mirror::MirrorCheck;

use super::{
    Notes, Scan, Selection, positions, reverse_mirrors, schemas, security, settings, shortened,
    topics,
};
use crate::host::Host;
use crate::link::{Link, fault};
use crate::reader::BACKLOG_WAIT_MS;
use crate::reader::locate::{Locator, Wanted};

/// Topics whose first batch is fetched at the same time.
const CONCURRENCY: usize = 8;

pub(crate) async fn check(host: &Host, link: &Rc<Link>) -> Result<MirrorCheck, Fault> {
    let image = &*host.image();
    let source = link.topics().await?;
    let source_cluster_id = source.cluster_id().unwrap_or_default().to_owned();
    if image.cluster_id().is_some_and(|own| **own == source_cluster_id) {
        return Err(Fault::lasting("the source is this cluster itself"));
    }
    let mirror = &Mirror { id: u64::MAX, settings: link.settings.clone(), ..Mirror::default() };
    let selection = &Selection::new(&mirror.settings).map_err(Fault::lasting)?;
    let reverse = reverse_mirrors(link, image).await?;
    let copies_validation = schemas::would_copy_validation(link).await;
    let scan = &Scan { host, link, image, mirror, selection, source, reverse, copies_validation };
    let mut notes = Notes::default();
    let plan = topics::plan(scan, &mut notes);
    let all: Vec<&Topic> =
        plan.new.iter().copied().chain(plan.reversed.iter().map(|(topic, ..)| *topic)).collect();
    if all.is_empty() && notes.problems.is_empty() {
        notes.warn("topics", "none is selected, or the mirror's user may not describe any");
    }
    for topic in scan.source.topics().filter(|topic| selection.skips_by_default(topic)) {
        notes.warn(
            format!("topic {}", shown(&topic.name)),
            "it begins with __, so it is copied only if --topics names it",
        );
    }
    if all.iter().any(|topic| topic.id.0 == [0; 16]) {
        notes.warn(
            "topics",
            "the source has no topic ids, so a topic that is created again may go unnoticed",
        );
    }
    let mut left_out = BTreeMap::<_, Vec<_>>::new();
    for (topic, described) in settings::describe(scan, &all, &mut notes).await? {
        for setting in described.left_out {
            left_out.entry(setting).or_default().push(topic);
        }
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
    let (groups, _) = positions::read(link, selection, &Default::default(), &mut notes).await?;
    let security::Source { acls, quotas } = security::read(scan, &mut notes).await?;
    check_users(scan, &mut notes).await?;
    Ok(MirrorCheck {
        source_cluster_id,
        topics: all.len(),
        partitions: all.iter().map(|topic| topic.partitions.len()).sum(),
        records,
        groups: groups.len(),
        acls: acls.unwrap_or_default().len(),
        quotas: quotas.unwrap_or_default().len(),
        errors: shortened(notes.problems),
        warnings: shortened(notes.warnings),
    })
}

/// Counts offsets, and reads the oldest batch of one partition of each topic.
async fn check_records(link: &Rc<Link>, topics: &[&Topic], notes: &mut Notes) -> u64 {
    let wanted = topics.iter().flat_map(|topic| {
        let topic_id = topics::source_id(topic);
        let count = topic.partitions.len() as u32;
        (0..count).map(move |partition| Wanted {
            topic: topic.name.clone(),
            topic_id,
            partition,
            epoch: None,
        })
    });
    let wanted: Vec<_> = wanted.collect();
    let mut records = 0u64;
    let mut samples = BTreeMap::new();
    let mut faults = BTreeMap::new();
    let outcomes = Locator::new(link.clone()).locate(&wanted).await;
    for (partition, outcome) in wanted.iter().zip(outcomes) {
        match outcome {
            Ok((_, located)) => {
                let count = located.high_watermark.saturating_sub(located.start);
                records = records.saturating_add(count);
                if count > 0 || !samples.contains_key(&partition.topic) {
                    samples.insert(
                        &partition.topic,
                        (partition, located.start..located.high_watermark),
                    );
                }
            }
            Err(fault) => drop(faults.insert(&partition.topic, fault)),
        }
    }
    let read = stream::iter(samples).map(async |(topic, (wanted, log))| {
        read_first(link, wanted, log).await.err().map(|fault| (topic, fault))
    });
    faults.extend(read.buffered(CONCURRENCY).collect::<Vec<_>>().await.into_iter().flatten());
    for (topic, fault) in faults {
        notes.problem(format!("topic {}", shown(topic)), fault.reason);
    }
    records
}

async fn read_first(link: &Link, wanted: &Wanted, log: Range<u64>) -> Result<(), Fault> {
    let offset = log.start;
    let max_wait_ms = if log.is_empty() { 0 } else { BACKLOG_WAIT_MS };
    let admin = link.admin().await?;
    let partition = wanted.partition.cast_signed();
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
    for data in
        response.await.map_err(fault)?.responses.into_iter().flat_map(|topic| topic.partitions)
    {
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
            users.retain(|user| !scan.image.security().users.contains_key(user.name.as_str()));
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
    let value = |name| {
        settings
            .iter()
            .find(|setting| setting.name == name)
            .and_then(|setting| setting.value.as_deref())
    };
    let has_sasl = value("listeners").zip(value("sasl.enabled.mechanisms"));
    if has_sasl.is_some_and(|(listeners, mechanisms)| {
        listeners.contains("SASL") && mechanisms.contains("GSSAPI")
    }) {
        notes.warn("logins", "the source offers Kerberos (GSSAPI), which Synod does not");
    }
    Ok(())
}
