//! The connections of Kafka clients.

use maud::html;
use synod_client::cli::CommandLine;

use super::view::{Fields, View, duration_cell};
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
    let view = View::load(&request, CommandLine::new("cluster connections")).await?;
    let rows = view.json.items("connections").iter().map(|it| {
        let address = html! {
            (it.text("address")) @if it.is("tls") { " " (ui::badge(Tone::Good, "TLS")) }
        };
        vec![
            it.text_cell("client_id"),
            it.text_cell("principal"),
            Cell::markup(address).sorted_as(it.text("address")),
            it.text_cell("software"),
            it.number_cell("broker"),
            duration_cell(it.int("age_ms")),
            duration_cell(it.int("idle_ms")),
            it.number_cell("requests"),
            Cell::bytes(it.int("received_bytes")),
            Cell::bytes(it.int("sent_bytes")),
        ]
    });
    let table = Table::new(&request, &COLUMNS);
    let body = html! {
        (table.filter("Filter by client, user or address"))
        (ui::live("connections", html! { (view.warnings()) (table.rows(rows.collect())) }))
        (view.command())
    };
    Ok(Page::new("connections", "Connections", body).live(5).into())
}
