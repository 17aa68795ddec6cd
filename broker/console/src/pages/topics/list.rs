//! The list of topics, and creating and deleting one.

use std::collections::BTreeSet;

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::ListedTopic;
use synod_client::cluster::Metadata;
use synod_client::wire::queues::TopicRole;

use super::{health, lines, topic_link};
use crate::action::Action;
use crate::pages::view::{report_of, signed};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let has_internal = request.query().flag("internal");
    let command = CommandLine::new("topic list");
    let command = if has_internal { command.flag("internal") } else { command };
    let cluster = request.cluster().await?;
    let report = request.run(&command).await?;
    let all = report_of::<Vec<ListedTopic>>(&report)?;
    let helpers = if has_internal { BTreeSet::new() } else { helper_topics(&request).await? };
    let topics = Vec::from_iter(all.iter().filter(|it| !helpers.contains(&it.name)));
    // The command has just refreshed it.
    let metadata = cluster.metadata();
    let advice = html! {
        p { "Create one with the button above, or produce a first record:" }
        (ui::example(&request, "echo hello | synod produce greetings"))
    };
    let table = Table::new(&request, &["Name", "Status", "#Partitions", "#Replicas", "#Size"])
        .empty(ui::empty("No topics yet", advice));
    let (switch, label) = if has_internal { ("", "Hide") } else { ("true", "Show") };
    let body = html! {
        .row {
            (table.filter("Filter topics"))
            a .button href=(request.link_with(&[("internal", switch)])) { (label) " internal topics" }
            a .button href="deleted-topics" { "Deleted topics" }
        }
        (ui::live("topics", html! {
            (table.rows(topics.iter().map(|it| row(it, &metadata)).collect()))
            @if topics.len() < all.len() {
                p {
                    "The topics for delayed jobs and dead letters are on the pages of their "
                    a href="queues" { "queues" } "."
                }
            }
        }))
    };
    let tools = ui::dialog(&request, "Create topic", create_form(&request));
    Ok(Page::new("topics", "Topics", body).tools(tools).live(5).into())
}

/// The topics for delayed jobs, and those that queues have created for their dead letters.
async fn helper_topics(request: &Request) -> Result<BTreeSet<String>, Problem> {
    let queues = request.admin().await?.queue_definitions(None).await.unwrap_or_default();
    let topics = queues.into_values().flat_map(|it| it.topics);
    let helpers = topics.filter(|it| {
        it.role == TopicRole::Delayed || (it.role == TopicRole::DeadLetters && it.owned)
    });
    Ok(helpers.map(|it| it.name).collect())
}

fn row(topic: &ListedTopic, metadata: &Metadata) -> Vec<Cell> {
    let name = &topic.name;
    let status = metadata.topic(name).map(|topic| health(&topic.partitions));
    vec![
        Cell::link(name, topic_link("topic", name)),
        status.map_or(Cell::text(""), |(tone, label)| Cell::badge(tone, label)),
        Cell::number(signed(topic.partitions)),
        Cell::number(signed(topic.replicas)),
        Cell::bytes(topic.total_size.and_then(signed)),
    ]
}

fn create_form(request: &Request) -> Html {
    let fields = html! {
        (Field::new("name", "Name").placeholder("orders").required().text())
        .row {
            (Field::new("partitions", "Partitions").placeholder("default").number())
            (Field::new("replicas", "Replication factor").placeholder("default").number())
        }
        (Field::new("settings", "Settings").placeholder("retention.ms=7d")
            .hint("One NAME=VALUE on each line.").area())
    };
    ui::form(request, "topic-create", "Create", fields)
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let params = request.params();
    let name = params.required("name")?.trim();
    let mut command = CommandLine::new("topic create").arg(name);
    for (field, flag) in [("partitions", "partitions"), ("replicas", "replication-factor")] {
        if let Some(count) = params.get(field) {
            command = command.option(flag, count);
        }
    }
    for setting in lines(params.get("settings")) {
        command = command.option("config", setting.trim());
    }
    Action::new("Create topic", command).run(&request, topic_link("topic", name)).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    Action::new("Delete topic", CommandLine::new("topic delete").arg(name))
        .show_plan(|_, _| {
            html! {
                p {
                    "It can be restored only while it is listed under Deleted topics: by default \
                     for a day, unless a disk runs low."
                }
            }
        })
        .run(&request, "topics".into())
        .await
}

pub(crate) async fn empty(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    Action::new("Empty topic", CommandLine::new("topic trim").arg(name).option("offset", "end"))
        .run(&request, topic_link("topic", name))
        .await
}
