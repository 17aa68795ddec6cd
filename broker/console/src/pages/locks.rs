//! Locks, with their holders and waiters.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{Contender, DescribedLease, Lock};

use super::keys;
use super::view::View;
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

/// Most waiters of a lock, or keys of a lease, that are listed.
const LISTED: usize = 10;

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let prefix = request.params().get("prefix");
    let line = prefix.into_iter().fold(CommandLine::new("kv locks"), CommandLine::arg);
    let view = match View::<Vec<Lock>>::load(&request, line).await {
        Ok(view) => view,
        Err(problem) => return keys::unavailable(&request, ("locks", "Locks"), problem),
    };
    let rows = view.report.iter().map(|lock| {
        let (holder, waiters) = (&lock.holder, &lock.waiters);
        let queue = html! {
            @if waiters.is_empty() { span .muted { "None" } }
            ol .waiters { @for waiter in waiters.iter().take(LISTED) { li { (contender(waiter)) } } }
            @if waiters.len() > LISTED { span .muted { "and " (waiters.len() - LISTED) " more" } }
        };
        let release = link("lock-release", &[("lease", &holder.lease)]);
        let release = ui::button(&request, release, "Release", Tone::Bad);
        vec![
            Cell::text(&lock.name),
            Cell::markup(contender(holder)).sorted_as(&holder.value),
            Cell::number(holder.token),
            Cell::markup(queue).sorted_by(waiters.len() as i64),
            Cell::markup(html! { .actions { (release) } }),
        ]
    });
    let empty = html! {
        p { "Locks and elections of etcd clients appear here while they are held. For example:" }
        (ui::example(&request, "synod lock backup -- ./backup.sh"))
    };
    let table = Table::new(&request, &["Lock", "Holder", "#Fencing token", "Waiters", ""])
        .empty(ui::empty("No lock is held", empty));
    let body = html! {
        (keys::prefix_form(&request))
        (ui::live("locks", table.rows(rows.collect())))
        (view.command(&request))
    };
    Ok(Page::new("locks", "Locks", body).live(5).into())
}

fn contender(it: &Contender) -> Html {
    html! { (ui::text(&it.value)) " " span .muted.mono { "lease " (it.lease) } }
}

pub(crate) async fn release(request: Request) -> Result<Response, Problem> {
    let id = request.params().required("lease")?;
    let lease = View::<DescribedLease>::load(&request, CommandLine::new("lease describe").arg(id))
        .await?
        .report;
    let keys = &lease.keys;
    let preview = html! {
        p { "Keys that are deleted with the lease: " (keys.len()) }
        ul { @for key in keys.iter().take(LISTED) { li .mono { (ui::text(key)) } } }
    };
    let action = Action::new("Release lock", CommandLine::new("lease revoke").arg(id)).destructive(
        "The holder's lease is revoked, and the first waiter gets the lock. The holder may \
         continue to work until it notices.",
    );
    action.preview(preview).run(&request, link("locks", &[])).await
}
