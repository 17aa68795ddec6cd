//! The pages of topics and their records.

pub(crate) mod consumers;
mod content;
pub(crate) mod deleted;
pub(crate) mod list;
pub(crate) mod partitions;
pub(crate) mod produce;
pub(crate) mod record;
pub(crate) mod records;
pub(crate) mod settings;
pub(crate) mod summary;
mod tail;

use maud::{Html, html};
use synod_client::cluster::Partition;

use crate::request::encoded;
use crate::ui::{self, Page, Tone};

/// One of a topic's tabs. `page` is the name of its route.
pub(super) fn topic_page(name: &str, page: &str, body: Html) -> Page {
    let tabs = [
        ("Records", "topic"),
        ("Partitions", "topic-partitions"),
        ("Consumers", "topic-consumers"),
        ("ACLs", "topic-acls"),
        ("Settings", "topic-settings"),
    ];
    let tabs = tabs.map(|(label, it)| (label, topic_link(it, name), it == page));
    let summary = summary::placeholder(name);
    Page::new("topics", name, html! { (summary) (ui::tabs(&tabs)) (body) })
        .parent("Topics", "topics")
}

fn topic_link(page: &str, name: &str) -> String {
    format!("{page}?name={}", encoded(name))
}

fn record_link(page: &str, name: &str, partition: i32, offset: i64) -> String {
    format!("{}&partition={partition}&offset={offset}", topic_link(page, name))
}

/// The state of the worst of these partitions.
fn health(partitions: &[Partition]) -> (Tone, &'static str) {
    if partitions.iter().any(|it| it.leader.is_none()) {
        (Tone::Bad, "No leader")
    } else if partitions.iter().any(|it| it.in_sync.len() < it.replicas.len()) {
        (Tone::Warning, "Under-replicated")
    } else {
        (Tone::Good, "In sync")
    }
}

/// The lines of a text area that are not blank.
fn lines(text: Option<&str>) -> impl Iterator<Item = &str> {
    text.unwrap_or_default().lines().filter(|line| !line.trim().is_empty())
}
