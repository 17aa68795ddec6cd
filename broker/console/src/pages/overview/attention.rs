//! The findings about consumer groups and queues, which need attention even in a healthy cluster.

use std::collections::BTreeMap;

use maud::{Html, html};
use synod_cli::findings::{Finding, Status, client_findings};
use synod_client::admin::Admin;
use synod_client::wire::security::Escaped;

use super::activity::Activities;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Page, Tone};

/// Most findings of each kind.
const SHOWN: usize = 5;

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let admin = request.background_admin().await?;
    let mut by_check = BTreeMap::<_, Vec<_>>::new();
    for finding in stalled_disks(&admin).await.into_iter().chain(client_findings(&admin).await) {
        by_check.entry(finding.check).or_default().push(finding);
    }
    let list = html! {
        ul .findings {
            @for (check, findings) in &by_check {
                @for finding in findings.iter().take(SHOWN) {
                    li { (ui::badge(Tone::Warning, label(check))) p .sentence { (sentence(finding)) } }
                }
                @if findings.len() > SHOWN { li .muted { "and " (findings.len() - SHOWN) " more" } }
            }
        }
    };
    let card = (!by_check.is_empty()).then(|| ui::card("Needs attention", list));
    Ok(Page::new("./", "Overview", html! { #attention .region { (card.unwrap_or_default()) } })
        .into())
}

/// A finding, with a link to the page of its subject.
pub(super) fn sentence(finding: &Finding) -> Html {
    let Some((kind, name)) = finding.subject.split_once(' ') else {
        return html! { (Escaped(&finding.detail)) };
    };
    let page = if matches!(finding.check, "dead-letters" | "schedule") && kind != "broker" {
        finding.check
    } else {
        kind
    };
    let parameter = if matches!(kind, "mirror" | "topic") { "name" } else { "id" };
    let target = link(page, &[(parameter, name)]);
    html! { a href=(target) { (ui::text(&finding.subject)) } ": " (Escaped(&finding.detail)) }
}

fn label(check: &str) -> &str {
    match check {
        "dead-letters" => "Dead letters",
        "disk" => "Disk",
        "lag" => "Lag",
        "queue" => "Queue",
        other => other,
    }
}

/// `synod doctor` reads these from the brokers' HTTP ports, for which the console has no token.
async fn stalled_disks(admin: &Admin) -> Vec<Finding> {
    let brokers = admin.registered_brokers().await.unwrap_or_default();
    let activities = Activities::request(admin.cluster(), &brokers).await.0;
    let findings = activities.into_iter().filter_map(|(id, activity)| {
        let subject = format!("broker {id}");
        Some(Finding {
            check: "disk",
            subject,
            status: Status::Problem,
            detail: activity.disk_fault?,
        })
    });
    findings.collect()
}
