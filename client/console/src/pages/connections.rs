//! The connections of Kafka clients.

use maud::html;
use synod_client::cli::CommandLine;
use synod_client::cli::reports::Connections;

use super::view::{View, duration_cell, optional_cell, signed};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

const COLUMNS: [&str; 10] = [
    "Client id",
    "Principal",
    "Address",
    "Software",
    "#Broker",
    "#Age",
    "#Idle",
    "#Requests",
    "#Received",
    "#Sent",
];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<Connections>::load(&request, CommandLine::new("cluster connections")).await?;
    let rows = view.report.connections.iter().map(|it| {
        let address = html! {
            (it.address) @if it.tls { " " (ui::badge(Tone::Good, "TLS")) }
        };
        vec![
            optional_cell(&it.client_id),
            optional_cell(&it.principal),
            Cell::markup(address).sorted_as(&it.address.to_string()),
            optional_cell(&it.software),
            Cell::number(signed(it.broker)),
            duration_cell(signed(it.age_ms)),
            duration_cell(signed(it.idle_ms)),
            Cell::number(signed(it.requests)),
            Cell::bytes(signed(it.received_bytes)),
            Cell::bytes(signed(it.sent_bytes)),
        ]
    });
    let table = Table::new(&request, &COLUMNS);
    let body = html! {
        (table.filter("Filter by client, user or address"))
        (ui::live("connections", html! { (view.warnings()) (table.rows(rows.collect())) }))
        (view.command(&request))
    };
    Ok(Page::new("connections", "Connections", body).live(5).into())
}
