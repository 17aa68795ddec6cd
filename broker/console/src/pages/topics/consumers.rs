//! The consumer groups and queues that read a topic. Finding them takes a request for each group.

use futures_util::{StreamExt, stream};
use maud::html;
use synod_client::Error;
use synod_client::admin::{Admin, ListedGroup};

use super::topic_page;
use crate::pages::groups;
use crate::pages::view::{duration_cell, warnings};
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Table};

/// Groups that are examined at once.
const CONCURRENCY: usize = 16;

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    request.admin().await?.topic(name).await?;
    if !request.query().flag("loaded") {
        let waiting = html! { p .muted { "Searching the groups…" } };
        let body = ui::deferred("consumers", &request.link_with(&[("loaded", "1")]), 5, waiting);
        return Ok(topic_page(name, "topic-consumers", body).into());
    }
    let admin = request.background_admin().await?;
    let found = admin.reachable_groups().await;
    let (mut rows, mut problems) = (Vec::new(), groups::missing(&found));
    let mut results =
        stream::iter(&found.groups).map(|it| row(&admin, name, it)).buffered(CONCURRENCY);
    while let Some(result) = results.next().await {
        match result {
            Ok(row) => rows.extend(row),
            Err(error) => problems.push(error.to_string()),
        }
    }
    let empty = html! { p { "A group appears here when it commits an offset of this topic." } };
    let table = Table::new(&request, &["Group", "Type", "State", "#Record lag", "#Time lag"]);
    let table = table.empty(ui::empty("No consumers", empty)).rows(rows);
    let body = html! { #consumers .region { (warnings(&problems)) (table) } };
    Ok(topic_page(name, "topic-consumers", body).into())
}

async fn row(admin: &Admin, topic: &str, group: &ListedGroup) -> Result<Option<Vec<Cell>>, Error> {
    let (page, kind, totals) = if group.protocol_type == "share" {
        let mut offsets = admin.share_group_offsets(&group.id).await?;
        offsets.retain(|at, _| *at.topic == *topic);
        let lag = offsets.values().map(|it| it.as_ref().ok()?.lag).sum();
        ("queue", "Queue", (!offsets.is_empty()).then_some((lag, None)))
    } else {
        let mut offsets = admin.group_offsets_now(&group.id).await?;
        offsets.retain(|at, _| *at.topic == *topic);
        let lags = admin.lags(offsets.keys().cloned().collect(), &offsets, 1).await;
        ("group", "Consumer group", (!offsets.is_empty()).then(|| groups::totals(&lags)))
    };
    Ok(totals.map(|(records, ms)| {
        vec![
            Cell::link(&group.id, link(page, &[("id", &group.id)])),
            Cell::text(kind),
            Cell::markup(groups::state(&group.state, "No members")).sorted_as(&group.state),
            Cell::number(records),
            duration_cell(ms),
        ]
    }))
}
