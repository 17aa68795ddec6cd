//! The list of topics, and creating and deleting one.

use maud::{Markup, html};
use synod_client::cli::CommandLine;
use synod_client::cli::reports::ListedTopic;
use synod_client::cluster::Metadata;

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
    let topics = report_of::<Vec<ListedTopic>>(&request.run(&command).await?)?;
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
        (ui::live("topics", table.rows(topics.iter().map(|it| row(it, &metadata)).collect())))
    };
    let tools = ui::dialog(&request, "Create topic", create_form(&request));
    Ok(Page::new("topics", "Topics", body).tools(tools).live(5).into())
}

fn row(topic: &ListedTopic, metadata: &Metadata) -> Vec<Cell> {
    let name = &topic.name;
    let status = metadata.topic(name).map(|topic| health(&topic.partitions));
    vec![
        Cell::link(name, topic_link("topic", name)),
        status.map_or(Cell::text(""), |(tone, label)| Cell::badge(tone, label)),
        Cell::number(signed(topic.partitions)),
        Cell::number(signed(topic.replicas)),
        Cell::bytes(topic.size.and_then(signed)),
    ]
}

fn create_form(request: &Request) -> Markup {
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
        .destructive(format!(
            "The topic {name} and all its records are deleted. It can be restored only while it \
             is listed under Deleted topics: by default for a day, unless a disk runs low."
        ))
        .run(&request, "topics".into())
        .await
}

pub(crate) async fn empty(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    Action::new("Empty topic", CommandLine::new("topic trim").arg(name).option("offset", "end"))
        .destructive("All records are deleted permanently. The topic and its settings are kept.")
        .run(&request, topic_link("topic", name))
        .await
}
