//! Brokers: drain, maintenance, decommissioning and rebalancing.

use std::collections::BTreeSet;
use std::time::Duration;

use maud::{Html, html};
use synod_cli::findings::RoundTrips;
use synod_cli::reports::ListedBroker;
use synod_cli::{CommandLine, CommandOutput, OperationPlan};
use synod_client::admin::RegisteredBroker;

use super::view::{View, count, ids_cell, optional_cell, signed};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone, format};

/// The page does not wait longer for one broker's round trips.
const ROUND_TRIPS_TIMEOUT: Duration = Duration::from_secs(1);

/// Most planned reassignments that a preview lists.
const PREVIEW_ROWS: usize = 20;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view =
        View::<Vec<ListedBroker>>::load(&request, CommandLine::new("cluster brokers")).await?;
    let rows = view.report.iter().map(|broker| {
        let RegisteredBroker { id, kafka, rack, .. } = &broker.status;
        vec![
            Cell::link(format!("Broker {id}"), format!("broker?id={id}")).sorted_by(i64::from(*id)),
            Cell::markup(state(broker)),
            Cell::text(kafka),
            optional_cell(rack),
            Cell::number(signed(broker.replicas)),
            Cell::number(signed(broker.leads)),
            Cell::markup(buttons(&request, broker)),
        ]
    });
    let columns = ["Broker", "State", "Address", "Rack", "#Replicas", "#Leaders", ""];
    let responding = view.report.iter().filter(|it| !it.status.lost && it.error.is_none());
    let admin = request.admin().await?;
    let ids = responding.map(|broker| broker.status.id).collect();
    let round_trips = RoundTrips::request(&admin, ids, ROUND_TRIPS_TIMEOUT).await;
    let body = html! {
        (ui::live("brokers", Table::new(&request, &columns).rows(rows.collect())))
        (ui::live("round-trips", round_trips_card(&request, &round_trips)))
        (ui::card("Taking a broker out of service", ui::facts(&[
            ("Maintenance", html! { "Moves leadership away and keeps the replicas, for a restart." }),
            ("Drain", html! { "Reassigns all replicas to other brokers." }),
            ("Decommission", html! { "Removes a drained broker from the cluster permanently." }),
        ])))
        (view.command(&request))
    };
    let rebalance = link("broker-operate", &[("operation", "rebalance")]);
    let tools = ui::button(&request, rebalance, "Rebalance", Tone::Neutral);
    Ok(Page::new("brokers", "Brokers", body).tools(tools).live(3).into())
}

/// A row for each broker that has measured, and a column for each that was measured.
fn round_trips_card(request: &Request, RoundTrips(all): &RoundTrips) -> Html {
    let others = BTreeSet::from_iter(all.values().flat_map(|times| times.keys().copied()));
    if others.is_empty() {
        return Html::default();
    }
    let titles = Vec::from_iter(others.iter().map(|id| format!("#To broker {id}")));
    let columns = Vec::from_iter(["From"].into_iter().chain(titles.iter().map(String::as_str)));
    let rows = all.iter().map(|(id, times)| {
        let time = |other| optional_cell(&times.get(other).copied().map(RoundTrips::format));
        [Cell::text(format!("Broker {id}"))].into_iter().chain(others.iter().map(time)).collect()
    });
    let table = Table::new(request, &columns).named("trips").page_size(all.len());
    ui::card("Round trips", table.page(rows.collect(), all.len()))
}

pub(super) fn state(broker: &ListedBroker) -> Html {
    html! {
        span .row title=[broker.error.as_deref()] {
            @if broker.status.lost { (ui::badge(Tone::Bad, "Offline")) }
            @else if broker.error.is_some() { (ui::badge(Tone::Bad, "Not responding")) }
            @else { (ui::badge(Tone::Good, "Up")) }
            @if broker.controller { (ui::badge(Tone::Neutral, "Controller")) }
            @if broker.status.maintenance { (ui::badge(Tone::Warning, "Maintenance")) }
            @if broker.status.drained {
                (ui::badge(Tone::Warning, if broker.replicas == 0 { "Drained" } else { "Draining" }))
            }
        }
    }
}

pub(super) fn buttons(request: &Request, broker: &ListedBroker) -> Html {
    let id = broker.status.id.to_string();
    let button = |operation, label, tone| {
        let action = link("broker-operate", &[("operation", operation), ("broker", &id)]);
        ui::button(request, action, label, tone)
    };
    html! {
        .actions {
            @if broker.status.maintenance { (button("end-maintenance", "End maintenance", Tone::Neutral)) }
            @else { (button("maintenance", "Maintenance", Tone::Neutral)) }
            @if broker.status.drained {
                (button("undrain", "Undrain", Tone::Neutral))
                @if broker.replicas == 0 { (button("decommission", "Decommission", Tone::Bad)) }
            } @else { (button("drain", "Drain", Tone::Neutral)) }
        }
    }
}

pub(crate) async fn operate(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let on_broker = |title, name| {
        let id = form.required("broker")?;
        Ok::<_, Problem>(Action::new(format!("{title} {id}"), CommandLine::new(name).arg(id)))
    };
    let action = match form.required("operation")? {
        "rebalance" => Action::new("Rebalance the cluster", CommandLine::new("cluster rebalance"))
            .show_plan(preview)
            .continuing(),
        "drain" => on_broker("Drain broker", "cluster drain")?.show_plan(preview).continuing(),
        "decommission" => {
            on_broker("Decommission broker", "cluster decommission")?.show_plan(preview)
        }
        "undrain" => on_broker("Undrain broker", "cluster undrain")?,
        "maintenance" => on_broker("Begin maintenance of broker", "cluster maintenance")?
            .destructive(
                "The broker hands over its leaderships. Its replicas are not replaced while it is \
                 down.",
            )
            .continuing(),
        "end-maintenance" => {
            let mut action = on_broker("End maintenance of broker", "cluster maintenance")?;
            action.command = action.command.flag("end");
            action
        }
        other => return Err(Problem::bad_request(format!("there is no operation '{other}'"))),
    };
    action.run(&request, link("brokers", &[])).await
}

fn preview(request: &Request, output: &CommandOutput) -> Html {
    let Some(plan) = output.report::<OperationPlan>() else { return html! {} };
    let plan = &plan.outlook;
    let rows = plan.moves.iter().take(PREVIEW_ROWS).map(|it| {
        vec![
            Cell::text(format!("{}-{}", it.topic, it.partition)),
            ids_cell(&it.from),
            ids_cell(&it.to),
            Cell::bytes(signed(it.bytes)),
            optional_cell(&it.stuck),
        ]
    });
    let shown = rows.len();
    let columns = ["Partition", "From brokers", "To brokers", "#Size", "Blocked by"];
    html! {
        (ui::stats(&[
            ("Partitions to reassign", count(signed(plan.move_count))),
            ("Data to copy", html! { (format::bytes(signed(plan.bytes).unwrap_or(0))) }),
            ("Blocked", count(signed(plan.stuck_count))),
        ]))
        @if shown > 0 {
            (Table::new(request, &columns).page(rows.collect(), shown))
            p .muted { "The controller may choose other targets when sizes change." }
        }
    }
}
