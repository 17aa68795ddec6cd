//! One broker: its state, its disk, its replicas and its settings.

use maud::html;
use synod_cli::CommandLine;
use synod_cli::reports::ListedBroker;

use super::view::{View, count, signed, topic_cell};
use super::{brokers, settings};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, format};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let (id, admin) = (request.query().required("id")?, request.admin().await?);
    let view =
        View::<Vec<ListedBroker>>::load(&request, CommandLine::new("cluster brokers")).await?;
    let listed = view.report.iter().find(|it| it.status.id.to_string() == id);
    let listed = listed.ok_or_else(|| Problem::not_found(format!("there is no broker {id}")))?;
    let broker = &listed.status;
    let has_settings = request.query().flag("settings");
    let is_up = !broker.lost && listed.error.is_none();
    let directory = if is_up { admin.log_dirs(broker.id).await?.pop() } else { None };
    let mut replicas = Vec::from_iter(directory.iter().flat_map(|it| &it.replicas));
    replicas.sort_by_key(|it| std::cmp::Reverse(it.size));
    let size =
        |size: Option<u64>| html! { (size.and_then(signed).map_or("–".into(), format::bytes)) };
    let text = |text: Option<&String>| ui::text(text.map_or("–", String::as_str));
    let rows = replicas.iter().map(|it| {
        let (topic, index) = (&it.partition.topic, it.partition.partition);
        vec![topic_cell(topic), Cell::number(signed(index)), Cell::bytes(signed(it.size))]
    });
    let table = Table::new(&request, &["Topic", "#Partition", "#Size"]);
    let tab = |flag| link("broker", &[("id", id), ("settings", flag)]);
    let body = html! {
        (brokers::state(listed))
        (ui::stats(&[
            ("Leaders", count(signed(listed.leads))),
            ("Replicas", count(signed(listed.replicas))),
            ("Data", size(is_up.then(|| replicas.iter().map(|it| it.size).sum()))),
            ("Free disk space", size(directory.as_ref().and_then(|it| it.usable_size))),
        ]))
        (ui::card("", ui::facts(&[
            ("Kafka address", ui::text(&broker.kafka)),
            ("Peer address", text(broker.peer.as_ref())),
            ("HTTP address", text(broker.http.as_ref())),
            ("Rack", text(broker.rack.as_ref())),
            ("Data directory", text(directory.as_ref().map(|it| &it.path))),
        ])))
        @if is_up {
            (ui::tabs(&[("Replicas", tab(""), !has_settings), ("Settings", tab("true"), has_settings)]))
            @if has_settings { (settings::table(&request, admin.broker_settings(broker.id).await?, None)) }
            @else { (table.filter("Filter replicas")) (table.rows(rows.collect())) }
        }
    };
    let page = Page::new("brokers", format!("Broker {id}"), body).parent("Brokers", "brokers");
    Ok(page.tools(brokers::buttons(&request, listed)).into())
}
