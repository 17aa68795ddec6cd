//! The parameters that select records. Pages and the API take the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use synod_cli::records::{Decoder, Decoding, Filter, Registry, parse_position};
use synod_client::Cluster;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, Topic, TopicPartition};
use synod_client::consumer::Start;
use tokio::time::timeout;

use super::{Cursor, Ranges};
use crate::request::Request;
use crate::response::Problem;

/// Longest wait for the leaders to report their offsets.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Most conditions of each kind.
const MAX_CONDITIONS: usize = 8;

#[derive(Clone)]
pub(crate) struct Query {
    pub(crate) cluster: Cluster,
    pub(crate) topic: Arc<Topic>,
    pub(crate) partitions: BTreeSet<i32>,
    pub(crate) offset: Option<Start>,
    pub(crate) until: Option<Start>,
    pub(crate) cursor: Option<Cursor>,
    pub(crate) follow: bool,
    /// Lowers the limit of the bytes that a search examines.
    pub(crate) max_bytes: Option<NonZeroU64>,
    pub(crate) isolation: Isolation,
    pub(crate) filter: Arc<Filter>,
    pub(crate) decoding: Decoding,
}

impl Query {
    /// The parameters besides those of [`Filter::KINDS`].
    pub(crate) const PARAMETERS: [&str; 10] = [
        "partition",
        "offset",
        "until",
        "cursor",
        "follow",
        "isolation",
        "decode",
        "key_decoder",
        "value_decoder",
        "max_bytes",
    ];

    /// Pages decode records unless told otherwise, and the API only on request.
    pub(crate) async fn new(request: &Request, topic: &str) -> Result<Self, Problem> {
        let params = request.query();
        let position = |name| params.get(name).map(|text| parse_position(text.trim())).transpose();
        let offset = position("offset").map_err(Problem::bad_request)?;
        let until = position("until").map_err(Problem::bad_request)?;
        let follow = params.flag("follow");
        if follow && until.is_some() {
            return Err(Problem::bad_request("'follow' and 'until' cannot be combined"));
        }
        let max_bytes = params.number("max_bytes")?.filter(|_| !follow);
        let cursor = request.last_event_id().or(params.get("cursor")).map(Cursor::parse);
        let isolation = match params.get("isolation") {
            None | Some("read-committed") => Isolation::ReadCommitted,
            Some("read-uncommitted") => Isolation::ReadUncommitted,
            Some(_) => {
                let message = "'isolation' must be read-committed or read-uncommitted";
                return Err(Problem::bad_request(message));
            }
        };
        let (cursor, filter) = (cursor.transpose()?, Arc::new(filter(request)?));
        let decoder =
            |name| Decoder::named(params.get(name).unwrap_or("auto")).map_err(Problem::bad_request);
        let decoders = [decoder("key_decoder")?, decoder("value_decoder")?];
        let admin = request.admin().await?;
        let registry = registry(request, &admin, decoders.contains(&Decoder::Schema))?;
        let decoding = Decoding::new(registry, decoders).map_err(Problem::bad_request)?;
        let topic = match request.cached_topic(admin.cluster(), topic) {
            Some(topic) => topic,
            None => admin.topic(topic).await?,
        };
        let partitions = partitions(request, &topic)?;
        let cluster = admin.cluster().clone();
        Ok(Self {
            cluster,
            topic,
            partitions,
            offset,
            until,
            cursor,
            follow,
            max_bytes,
            isolation,
            filter,
            decoding,
        })
    }

    /// Drops the partitions that cannot be read now, and returns their number.
    pub(crate) fn skip_leaderless(&mut self) -> usize {
        let leaderless = self.topic.partitions.iter().filter(|it| it.leader.is_none());
        leaderless.filter(|it| self.partitions.remove(&it.index)).count()
    }

    /// The offsets from `offset` up to `until`, limited to those that exist.
    pub(crate) async fn ranges(&self) -> Result<Ranges, Problem> {
        let time = async |position| match position {
            Some(Start::Timestamp(time)) => self.offsets(OffsetSpec::Timestamp(time)).await,
            _ => Ok(BTreeMap::new()),
        };
        let (firsts, ends, from, until) = tokio::try_join!(
            self.offsets(OffsetSpec::Beginning),
            self.offsets(OffsetSpec::End),
            time(self.offset),
            time(self.until),
        )?;
        let range = |(&partition, &end): (&i32, &i64)| {
            let first = firsts.get(&partition).map_or(0, |first| end.min(*first));
            let resolve = |position, times: &BTreeMap<i32, i64>| match position {
                Start::Beginning => first,
                Start::End => end,
                Start::Offset(offset) => offset.try_into().unwrap_or(end).clamp(first, end),
                Start::Last(count) => end.saturating_sub_unsigned(count).max(first),
                Start::Timestamp(_) => times.get(&partition).map_or(end, |it| end.min(*it)),
            };
            let default = if self.follow && self.cursor.is_none() { end } else { first };
            let start = self.offset.map_or(default, |it| resolve(it, &from));
            (partition, start..self.until.map_or(end, |it| resolve(it, &until)))
        };
        Ok(ends.iter().map(range).collect())
    }

    /// The offsets that are left to read from the oldest to the newest record.
    pub(crate) async fn remaining(&self) -> Result<Ranges, Problem> {
        let mut ranges = self.ranges().await?;
        for (partition, range) in &mut ranges {
            if let Some(offset) = self.cursor.as_ref().and_then(|it| it.0.get(partition)) {
                range.start = range.end.min(*offset);
            }
            if self.follow {
                range.end = i64::MAX;
            }
        }
        Ok(ranges)
    }

    async fn offsets(&self, spec: OffsetSpec) -> Result<BTreeMap<i32, i64>, Problem> {
        let name = &self.topic.name;
        let partitions = self.partitions.iter().map(|it| TopicPartition::new(name.clone(), *it));
        let listed = timeout(TIMEOUT, self.cluster.list_offsets(partitions, spec, self.isolation));
        let late = |_| {
            let message = format!(
                "a partition of {name} has no leader that responds; check the cluster's health, \
                 or choose another partition"
            );
            Problem::new(503, message)
        };
        let mut offsets = BTreeMap::new();
        for (partition, found) in listed.await.map_err(late)? {
            if let Some(found) = found? {
                offsets.insert(partition.partition, found.offset);
            }
        }
        Ok(offsets)
    }
}

fn filter(request: &Request) -> Result<Filter, Problem> {
    let mut filter = Filter::default();
    for kind in Filter::KINDS {
        let conditions = request.query().all(kind);
        if conditions.len() > MAX_CONDITIONS {
            return Err(Problem::bad_request(format!("'{kind}' is given too often")));
        }
        for text in conditions.into_iter().filter(|text| !text.is_empty()) {
            filter.add(kind, text).map_err(Problem::bad_request)?;
        }
    }
    Ok(filter)
}

/// The built-in registry, unless the broker's settings name another.
fn registry(
    request: &Request,
    admin: &Admin,
    is_needed: bool,
) -> Result<Option<Arc<Registry>>, Problem> {
    let params = request.query();
    let is_wanted = match params.raw("decode") {
        Some(_) => params.flag("decode"),
        None => request.path().starts_with("/console/"),
    };
    match &request.app().registry {
        _ if !is_wanted && !is_needed => Ok(None),
        Some(Ok(registry)) => Ok(Some(registry.clone())),
        Some(Err(reason)) => Err(Problem::new(500, reason)),
        None => {
            Ok(Some(Registry::built_in(admin.clone(), !is_needed && !params.flag("decode")).into()))
        }
    }
}

fn partitions(request: &Request, topic: &Topic) -> Result<BTreeSet<i32>, Problem> {
    let mut partitions = BTreeSet::new();
    let lists = request.query().all("partition");
    for text in lists.iter().flat_map(|list| list.split(',')).filter(|text| !text.is_empty()) {
        let Ok(index) = text.trim().parse() else {
            return Err(Problem::bad_request(format!("'{text}' is not valid for 'partition'")));
        };
        if topic.partition(index).is_none() {
            let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
            let message = format!("topic {name} has no partition {index}, only 0 to {last}");
            return Err(Problem::not_found(message));
        }
        partitions.insert(index);
    }
    if partitions.is_empty() {
        partitions.extend(topic.partitions.iter().map(|partition| partition.index));
    }
    Ok(partitions)
}
