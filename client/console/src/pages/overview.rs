//! The first page.

use maud::html;

use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let metadata = request.cluster().await?.refresh_metadata().await?;
    let rows = metadata.brokers();
    let rows = rows.map(|it| vec![Cell::number(i64::from(it.id)), Cell::text(it.address())]);
    let table = Table::new(&request, &["#Broker", "Address"]).rows(rows.collect());
    let body = html! { (ui::live("brokers", ui::card("Brokers", table))) };
    Ok(Page::new("./", "Overview", body).live(2).into())
}
