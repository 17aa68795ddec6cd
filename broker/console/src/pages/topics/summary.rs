//! The figures above a topic's tabs. The script loads them, so that they delay no page.

use maud::{Html, html};
use synod_cli::reports::ListedTopic;
use synod_cli::{CommandLine, TopicFeatures};
use synod_client::admin::{Admin, ConfigEntry, ConfigResource};
use synod_client::cluster::{Isolation, OffsetSpec, Topic, TopicPartition};

use super::{health, topic_link};
use crate::pages::view::{View, count, now_ms, signed};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Page, Tone, format};

const LABELS: [&str; 4] = ["Size", "Records", "In the last minute", "Retention"];

pub(super) fn placeholder(name: &str) -> Html {
    let content = html! {
        .row { (ui::badge(Tone::Neutral, "Loading…")) }
        (ui::stats(&LABELS.map(|it| (it, count(None)))))
    };
    ui::deferred("topic-summary", &topic_link("topic-summary", name), 5, content)
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let (name, admin) = (request.query().required("name")?, request.background_admin().await?);
    let (topic, resource) = (admin.topic(name).await?, ConfigResource::Topic(name.into()));
    let (listed, counts, configs, features) = tokio::join!(
        View::<Vec<ListedTopic>>::load(&request, CommandLine::new("topic list").arg(name)),
        counts(&admin, &topic),
        admin.describe_config(&resource),
        TopicFeatures::load(&admin),
    );
    // The user may lack the permission for any of them.
    let size = listed.ok().and_then(|it| signed(it.report.first()?.total_size?));
    let (configs, (all, recent)) = (configs.unwrap_or_default(), counts.unzip());
    let (features, (tone, state)) = (features.of(name, &configs), health(&topic.partitions));
    let values = [
        html! { (size.map_or("–".into(), format::bytes)) },
        html! { @if features.contains(&"compacted") { "≤ " } (count(all)) },
        html! {
            (count(recent))
            @if let Some(recent @ 60..) = recent { span .muted { " (" (format::count(recent / 60)) "/s)" } }
        },
        html! { (retention(&configs).unwrap_or("–".into())) },
    ];
    let body = html! {
        #topic-summary .region {
            .row {
                (ui::badge(tone, state))
                (ui::badge(Tone::Neutral, format::counted(topic.partitions.len() as i64, "partition")))
                @for feature in features { span .badge.feature { (feature) } }
            }
            (ui::stats(&Vec::from_iter(LABELS.into_iter().zip(values))))
        }
    };
    Ok(Page::new("topics", name, body).into())
}

/// The number of all offsets, and of those with a timestamp in the last minute.
async fn counts(admin: &Admin, topic: &Topic) -> Option<(i64, i64)> {
    let key = |index| TopicPartition::new(topic.name.clone(), index);
    let keys: Vec<_> = topic
        .partitions
        .iter()
        .map(|it| it.leader.and(Some(key(it.index))))
        .collect::<Option<_>>()?;
    let list = |spec| admin.cluster().list_offsets(keys.clone(), spec, Isolation::ReadUncommitted);
    let starts = list(OffsetSpec::Beginning).await;
    let recent = list(OffsetSpec::Timestamp(now_ms() - 60_000)).await;
    let ends = list(OffsetSpec::End).await;
    keys.iter().try_fold((0, 0), |sum, key| {
        let [start, recent, end] =
            [&starts, &recent, &ends].map(|it| Some(it.get(key)?.clone().ok()??.offset));
        Some((sum.0 + end? - start?, sum.1 + end? - recent.or(end)?))
    })
}

fn retention(configs: &[ConfigEntry]) -> Option<String> {
    let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let limit = |name| value(name)?.parse().ok().filter(|it| (0..i64::MAX).contains(it));
    let size = limit("retention.bytes").map(|it| format::bytes(it) + " per partition");
    let limits = limit("retention.ms").map(format::duration).into_iter().chain(size);
    Some(match value("cleanup.policy")? {
        "compact" => "Last of each key".into(),
        _ => limits.reduce(|time, size| format!("{time} or {size}")).unwrap_or("Unlimited".into()),
    })
}
