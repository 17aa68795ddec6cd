//! The findings of `synod doctor` about the cluster. They cover every replica, which is too slow
//! for a page of a large cluster. So they are collected in the background while a user watches.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use maud::{Html, html};
use synod_cli::findings::{ClusterFindings, Finding, Status, object_store_problems};
use synod_client::admin::Admin;
use synod_client::{ClientConfig, Cluster};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::attention::sentence;
use crate::request::{Request, Viewer};
use crate::ui::{self, Tone, format};

/// How long a page waits for the first result.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// The shortest time between two checks.
const INTERVAL: Duration = Duration::from_millis(500);

/// A check that takes longer than this no longer shows the previous result. The check itself
/// gives new topics and leaders five seconds to settle.
const SLOW: Duration = Duration::from_secs(7);

/// The checks end when no page has shown them for this long.
const IDLE: Duration = Duration::from_secs(5);

/// The time between two checks of the object store, each of which costs requests.
const STORE_INTERVAL: Duration = Duration::from_secs(30);

/// Most findings that are listed below the first line.
const SHOWN: usize = 10;

/// The running checks, by user: the result names only topics that the user may see.
#[derive(Default)]
pub(super) struct Checks(RefCell<HashMap<Viewer, Weak<Check>>>);

pub(super) struct Check {
    banner: watch::Sender<Option<Html>>,
    shown: Cell<Instant>,
}

impl Checks {
    pub(super) fn follow(&self, request: &Request) -> Rc<Check> {
        let mut checks = self.0.borrow_mut();
        checks.retain(|_, check| check.strong_count() > 0);
        let known = checks.entry(request.viewer()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let check = Check { banner: watch::Sender::new(None), shown: Instant::now().into() };
            let check = Rc::new(check);
            *known = Rc::downgrade(&check);
            tokio::task::spawn_local(check.clone().repeat(request.client_config()));
            check
        })
    }
}

impl Check {
    pub(super) async fn banner(&self) -> Html {
        self.shown.set(Instant::now());
        let _ = timeout(FIRST_WAIT, self.banner.subscribe().wait_for(Option::is_some)).await;
        let waiting = || banner(Tone::Neutral, "Checking the cluster's health…", html! {}, &[]);
        self.banner.borrow().clone().unwrap_or_else(waiting)
    }

    /// Uses connections of its own, on which its large responses delay no page.
    async fn repeat(self: Rc<Self>, config: ClientConfig) {
        let admin = match Cluster::connect(config).await {
            Ok(cluster) => Admin::new(cluster),
            Err(error) => return drop(self.banner.send_replace(Some(failed(error.to_string())))),
        };
        let store = RefCell::default();
        let check_store = async {
            loop {
                let problems = object_store_problems(&admin).await;
                store.replace(problems);
                sleep(STORE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.check_while_shown(&admin, &store) => {}
            () = check_store => {}
        }
    }

    async fn check_while_shown(&self, admin: &Admin, store: &RefCell<Vec<Finding>>) {
        while self.shown.get().elapsed() < IDLE {
            let started = Instant::now();
            let mut run = std::pin::pin!(collect(admin.clone()));
            let result = match timeout(SLOW, &mut run).await {
                Ok(result) => result,
                Err(_) => {
                    self.banner.send_replace(None);
                    run.await
                }
            };
            self.banner
                .send_replace(Some(result.map_or_else(failed, |it| verdict(&it, &store.borrow()))));
            sleep((4 * started.elapsed()).clamp(INTERVAL, IDLE)).await;
        }
    }
}

/// Runs on another thread, because decoding the reports of many replicas would delay the pages.
async fn collect(admin: Admin) -> Result<ClusterFindings, String> {
    let runtime = Handle::current();
    let (_waiting, dropped) = oneshot::channel::<()>();
    let task = tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = dropped => Err("the console is stopping".to_owned()),
                found = ClusterFindings::collect(&admin) => found.map_err(|it| it.to_string()),
            }
        })
    });
    task.await.map_err(|error| error.to_string())?
}

fn verdict(findings: &ClusterFindings, store: &[Finding]) -> Html {
    let all =
        findings.causes.iter().chain(&findings.others).chain(store).filter(|it| !it.is_denied());
    let mut listed = Vec::new();
    for status in [Status::Problem, Status::Unknown, Status::Warning] {
        listed.extend(all.clone().filter(|it| it.status == status));
    }
    match listed.split_first() {
        Some((first, rest)) if first.status == Status::Problem => {
            banner(Tone::Bad, "Unhealthy:", sentence(first), rest)
        }
        Some((first, rest)) if first.status == Status::Unknown => {
            banner(Tone::Warning, "Health is unknown:", sentence(first), rest)
        }
        _ => {
            let brokers = format::counted(findings.brokers as i64, "broker");
            let partitions = format::counted(findings.partitions as i64, "partition");
            let tone = match findings.note {
                _ if !listed.is_empty() => Tone::Warning,
                Some(_) => Tone::Neutral,
                None => Tone::Good,
            };
            let state = findings.note.as_deref().unwrap_or("all in sync");
            let summary = html! { (brokers) " and " (partitions) ", " (state) };
            banner(tone, "Healthy:", summary, &listed)
        }
    }
}

fn failed(reason: String) -> Html {
    banner(Tone::Bad, "Health is unknown.", html! { (reason) }, &[])
}

fn banner(tone: Tone, state: &str, summary: Html, others: &[&Finding]) -> Html {
    let content = html! {
        p .health { strong { (state) } " " (summary) }
        @if !others.is_empty() {
            ul {
                @for finding in others.iter().take(SHOWN) { li .sentence { (sentence(finding)) } }
                @if others.len() > SHOWN {
                    li { code { "synod doctor" } " lists " (others.len() - SHOWN) " more" }
                }
            }
        }
    };
    ui::notice(tone, content)
}
