//! The result of `synod cluster health`. It examines every replica, which is too slow for a page
//! of a large cluster. So it runs in the background for as long as a user watches.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use maud::{Markup, html};
use synod_client::admin::Admin;
use synod_client::cli::reports::Health;
use synod_client::cli::{CommandLine, CommandOutput};
use synod_client::{ClientConfig, Cluster};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::pages::view::report_of;
use crate::request::Request;
use crate::sessions::User;
use crate::ui::{self, Tone, format};

/// How long a page waits for the first result.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// The shortest time between two checks.
const INTERVAL: Duration = Duration::from_millis(500);

/// A check that takes longer than this no longer shows the previous result. The command itself
/// gives new topics and leaders five seconds to settle.
const SLOW: Duration = Duration::from_secs(7);

/// The checks end when no page has shown them for this long.
const IDLE: Duration = Duration::from_secs(5);

/// The running checks, by user: the result names only topics that the user may see.
#[derive(Default)]
pub(super) struct Checks(RefCell<HashMap<Option<User>, Weak<Check>>>);

pub(super) struct Check {
    banner: watch::Sender<Option<Markup>>,
    shown: Cell<Instant>,
}

impl Checks {
    pub(super) fn follow(&self, request: &Request) -> Rc<Check> {
        let mut checks = self.0.borrow_mut();
        checks.retain(|_, check| check.strong_count() > 0);
        let known = checks.entry(request.user().cloned()).or_default();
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
    pub(super) async fn banner(&self) -> Markup {
        self.shown.set(Instant::now());
        let _ = timeout(FIRST_WAIT, self.banner.subscribe().wait_for(Option::is_some)).await;
        let waiting = || banner(Tone::Neutral, "Checking the cluster's health…", "", &[]);
        self.banner.borrow().clone().unwrap_or_else(waiting)
    }

    /// Uses connections of its own, on which its large responses delay no page.
    async fn repeat(self: Rc<Self>, config: ClientConfig) {
        let admin = match Cluster::connect(config).await {
            Ok(cluster) => Admin::new(cluster),
            Err(error) => return drop(self.banner.send_replace(Some(failed(error.to_string())))),
        };
        let command = CommandLine::new("cluster health");
        while self.shown.get().elapsed() < IDLE {
            let started = Instant::now();
            let mut run = std::pin::pin!(command.run(&admin));
            let result = match timeout(SLOW, &mut run).await {
                Ok(result) => result,
                Err(_) => {
                    self.banner.send_replace(None);
                    run.await
                }
            };
            self.banner.send_replace(Some(match result {
                Ok(output) => verdict(&output),
                Err(error) if error.output.text.is_empty() => failed(error.message),
                Err(error) => verdict(&error.output),
            }));
            sleep((4 * started.elapsed()).clamp(INTERVAL, IDLE)).await;
        }
    }
}

fn verdict(output: &CommandOutput) -> Markup {
    let health = match report_of::<Health>(output) {
        Ok(health) => health,
        Err(problem) => return failed(problem.message),
    };
    let count = |count: usize, noun| format::counted(count as i64, noun);
    let Health { problems, warnings, .. } = &*health;
    match problems.split_first() {
        Some((first, rest)) => banner(Tone::Bad, "Unhealthy:", first, &[rest, warnings].concat()),
        None => {
            let (brokers, partitions) =
                (count(health.brokers, "broker"), count(health.partitions, "partition"));
            let tone = if warnings.is_empty() { Tone::Good } else { Tone::Warning };
            banner(tone, "Healthy:", &format!("{brokers} and {partitions}, all in sync"), warnings)
        }
    }
}

fn failed(reason: String) -> Markup {
    banner(Tone::Bad, "Health is unknown.", &reason, &[])
}

fn banner(tone: Tone, state: &str, sentence: &str, details: &[String]) -> Markup {
    let content = html! {
        p .health { strong { (state) } " " (sentence) }
        @if !details.is_empty() { ul { @for detail in details { li .sentence { (detail) } } } }
    };
    ui::notice(tone, content)
}
