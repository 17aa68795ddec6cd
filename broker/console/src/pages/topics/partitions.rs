//! A topic's partitions, and adding more.

use std::time::Duration;

use maud::html;
use synod_cli::CommandLine;
use synod_client::cluster::{Isolation, OffsetSpec, Partition, TopicPartition};
use tokio::time::timeout;

use super::{health, topic_link, topic_page};
use crate::action::Action;
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table};

/// After this the page is shown without offsets.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(2);

const COLUMNS: [&str; 8] = [
    "Partition",
    "Status",
    "Leader",
    "Replicas",
    "In sync",
    "#Leader epoch",
    "#Start offset",
    "#End offset",
];

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    let admin = request.admin().await?;
    let topic = admin.topic(name).await?;
    let table = Table::new(&request, &COLUMNS);
    let visible = &topic.partitions[table.range(topic.partitions.len())];
    let key = |partition: &Partition| TopicPartition::new(name, partition.index);
    let offsets = async |spec| {
        let led = visible.iter().filter(|it| it.leader.is_some()).map(key);
        let listed = admin.cluster().list_offsets(led, spec, Isolation::ReadUncommitted);
        timeout(OFFSETS_TIMEOUT, listed).await.unwrap_or_default()
    };
    let (starts, ends) = tokio::join!(offsets(OffsetSpec::Beginning), offsets(OffsetSpec::End));
    let row = |partition: &Partition| {
        let [start, end] = [&starts, &ends].map(|it| it.get(&key(partition))?.clone().ok()?);
        let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
        let (index, (tone, label)) = (partition.index, health(std::slice::from_ref(partition)));
        vec![
            Cell::link(
                index.to_string(),
                format!("{}&partition={index}", topic_link("topic", name)),
            ),
            Cell::badge(tone, label),
            Cell::text(ids(partition.leader.as_slice())),
            Cell::text(ids(&partition.replicas)),
            Cell::text(ids(&partition.in_sync)),
            Cell::number(i64::from(partition.leader_epoch)),
            Cell::number(start.map(|found| found.offset)),
            Cell::number(end.map(|found| found.offset)),
        ]
    };
    let count = topic.partitions.len();
    let body = ui::live("partitions", table.page(visible.iter().map(row).collect(), count));
    let fields = html! {
        (Field::new("total", "New number of partitions").value((count + 1).to_string())
            .hint(&format!("The topic has {count} now.")).required().number())
    };
    let form = ui::form(&request, topic_link("topic-partitions", name), "Add", fields);
    let tools = ui::dialog(&request, "Add partitions", form);
    Ok(topic_page(name, "topic-partitions", body).tools(tools).live(2).into())
}

pub(crate) async fn add(request: Request) -> Result<Response, Problem> {
    let (name, total) = (request.params().required("name")?, request.params().required("total")?);
    let command = CommandLine::new("topic add-partitions").arg(name).option("to", total);
    Action::new("Add partitions", command)
        .destructive(
            "Partitions cannot be removed, and existing keys will map to other partitions.",
        )
        .run(&request, topic_link("topic-partitions", name))
        .await
}
