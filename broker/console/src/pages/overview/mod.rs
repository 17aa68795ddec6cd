//! The first page: health, charts, the grid of partitions, the timeline and the brokers.

mod activity;
pub(crate) mod attention;
mod grid;
mod health;
mod timeline;

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join3;
use maud::{Html, html};
use synod_client::admin::RegisteredBroker;
use synod_client::cluster::Metadata;

use self::activity::{Activities, Activity, History};
use self::grid::Grid;
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone, format};

/// How long the page waits for one broker. A stalled broker must not hide the others.
const BROKER_TIMEOUT: Duration = Duration::from_millis(700);

/// What the page remembers between requests.
#[derive(Default)]
pub(crate) struct State {
    health: health::Checks,
    history: RefCell<History>,
    timelines: RefCell<timeline::Timelines>,
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let (admin, state) = (request.admin().await?, &request.app().overview);
    let cluster = admin.cluster();
    let check = state.health.follow(&request);
    let (metadata, brokers) = tokio::join!(cluster.all_topics(), admin.registered_brokers());
    // Only users with Describe on the cluster get the registered brokers, and what follows.
    let (metadata, brokers) = (metadata?, brokers.unwrap_or_default());
    let grid = Grid::new(&request, &metadata);
    let (health, activities, grid_rows) = join3(
        check.banner(),
        Activities::request(cluster, &brokers),
        grid.render(cluster, &brokers),
    )
    .await;
    let grid = html! {
        section .card {
            .heading { h2 { "Partitions" } (grid.filter()) }
            (ui::live("grid", grid_rows))
        }
    };
    let timeline = || state.timelines.borrow_mut().render(request.viewer(), &activities);
    let body = html! {
        (ui::live("health", health))
        (ui::deferred("attention", "attention", 10, html! {}))
        @if brokers.is_empty() {
            (grid)
            p .muted { "Charts, ballots and the timeline need the permission Describe on the cluster." }
        } @else {
            (ui::live("charts", state.history.borrow_mut().charts(&activities)))
            .split {
                (grid)
                (ui::card("Timeline", ui::live("timeline", timeline())))
            }
            (ui::card("Brokers", ui::live("brokers", broker_table(&request, &brokers, &metadata, &activities))))
        }
    };
    let id = html! { span .muted { "Cluster " code { (metadata.cluster_id().unwrap_or("–")) } } };
    Ok(Page::new("./", "Overview", body).tools(id).live(1).into())
}

fn broker_table(
    request: &Request,
    brokers: &[RegisteredBroker],
    metadata: &Metadata,
    activities: &Activities,
) -> Html {
    let unknown = Activity::default();
    let row = |broker: &RegisteredBroker| {
        let activity = activities.0.get(&broker.id).unwrap_or(&unknown);
        let state = html! {
            @if broker.lost { (ui::badge(Tone::Bad, "down")) } @else {
                (ui::badge(Tone::Good, "up"))
                @if metadata.controller() == Some(broker.id) { " " (ui::badge(Tone::Neutral, "controller")) }
            }
        };
        let disk = match activity.disk_bytes.zip(activity.disk_free_bytes) {
            Some((total, free)) => Cell::markup(html! {
                (ui::meter((total - free) as f64, total as f64)) " " (format::bytes(free)) " free"
            })
            .sorted_by(free),
            None => Cell::text(""),
        };
        vec![
            Cell::link(format!("Broker {}", broker.id), format!("broker?id={}", broker.id))
                .sorted_by(broker.id.into()),
            Cell::markup(state).sorted_by(broker.lost.into()),
            Cell::text(&broker.kafka),
            Cell::text(broker.rack.clone().unwrap_or_default()),
            Cell::number(activity.leaders),
            Cell::number(activity.replicas),
            Cell::number(activity.connections),
            Cell::bytes(activity.stored_bytes),
            disk,
        ]
    };
    let columns = [
        "Broker",
        "State",
        "Address",
        "Rack",
        "#Leaders",
        "#Replicas",
        "#Connections",
        "#Data",
        "Disk",
    ];
    Table::new(request, &columns).named("brokers").rows(brokers.iter().map(row).collect())
}
