//! The connections of Kafka clients.

use maud::html;
use synod_cli::CommandLine;
use synod_cli::reports::Connections;

use super::view::{View, duration_cell, signed};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table};

const COLUMNS: [&str; 8] = [
    "Client",
    "Principal and address",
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
        let address = format!("{}{}", it.address, if it.tls { ", TLS" } else { "" });
        vec![
            two_lines(&it.client_id, it.software.as_deref().unwrap_or_default()),
            two_lines(&it.principal, &address),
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

fn two_lines(name: &Option<String>, detail: &str) -> Cell {
    let name = name.as_deref().unwrap_or("–");
    let markup = html! { .name { (ui::text(name)) } small .name.muted { (ui::text(detail)) } };
    Cell::markup(markup).sorted_as(&format!("{name} {detail}"))
}
