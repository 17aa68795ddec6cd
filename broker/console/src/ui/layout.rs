//! The layout shared by all pages.

use std::time::Duration;

use maud::{DOCTYPE, Html, html};

use super::{Tone, back, badge, live, notice, problem, text};
use crate::assets;
use crate::request::Request;
use crate::response::Problem;

/// The parameter that asks for the updates of a page instead of the page.
pub(crate) const LIVE: &str = "live_updates";

/// The wait before a page that failed is tried again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// A link of the sidebar: its target, its label, the key that follows `g`, and its icon's path.
type Entry = (&'static str, &'static str, char, &'static str);

const SECTIONS: [(&str, &[Entry]); 5] = [
    ("", &[("./", "Overview", 'o', "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z")]),
    (
        "Data",
        &[
            ("topics", "Topics", 't', "M2 4h12M2 8h12M2 12h8"),
            (
                "schemas",
                "Schemas",
                'h',
                "M6 2C3 2 6 8 2 8c4 0 1 6 4 6M10 2c3 0 0 6 4 6-4 0-1 6-4 6",
            ),
            ("groups", "Consumer groups", 'g', "M2 8h5M7 8l4-5h3M7 8h7M7 8l4 5h3"),
            ("queues", "Queues", 'q', "M2 4v8M5 4v8M8 8h6M11.5 5.5L14 8l-2.5 2.5"),
            ("schedules", "Scheduled records", 's', "M8 2a6 6 0 100 12A6 6 0 008 2zM8 5v3l2 2"),
            ("keys", "KV store", 'k', "M2 3h12v10H2zM6 3v10M2 8h12"),
            ("locks", "Locks", 'l', "M3 7h10v7H3zM5 7V5a3 3 0 016 0v2"),
        ],
    ),
    (
        "Operations",
        &[
            ("brokers", "Brokers", 'b', "M2 2h12v5H2zM2 9h12v5H2zM5 4.5h.1M5 11.5h.1"),
            ("settings", "Settings", 'e', "M2 5h12M2 11h12M5 3v4M11 9v4"),
            ("reassignments", "Reassignments", 'r', "M2 5h11l-3-3M14 11H3l3 3"),
            ("mirrors", "Mirrors", 'm', "M8 2v12M5.5 4L2 8l3.5 4zM10.5 4L14 8l-3.5 4z"),
            ("backups", "Backups", 'z', "M2 3h12v3H2zM3 6v7h10V6M6.5 9h3"),
            ("transactions", "Transactions", 'x', "M5 2H2v12h3M11 2h3v12h-3M5.5 8l2 2 3-4"),
            ("connections", "Connections", 'c', "M6 2v3M10 2v3M4 5h8v2a4 4 0 01-8 0zM8 11v3"),
        ],
    ),
    (
        "Security",
        &[
            ("users", "Users", 'u', "M8 2a3 3 0 100 6 3 3 0 000-6zM2 14c1-5 11-5 12 0"),
            ("acls", "ACLs", 'a', "M8 2l5 2v4c0 3-2 5-5 6-3-1-5-3-5-6V4z"),
            ("quotas", "Quotas", 'w', "M3 13a6 6 0 1110 0M8 10l3-4"),
        ],
    ),
    ("Develop", &[("api", "HTTP API", 'i', "M5 4L1.5 8 5 12M11 4l3.5 4-3.5 4")]),
];

/// A page without its frame.
pub(crate) struct Page {
    section: &'static str,
    title: String,
    parent: Option<(String, String)>,
    tools: Html,
    body: Html,
    pub(crate) interval: Option<Duration>,
    reloads: bool,
}

impl Page {
    /// `section` is the link of the sidebar that the page belongs to.
    pub(crate) fn new(section: &'static str, title: impl Into<String>, body: Html) -> Self {
        let title = title.into();
        let tools = Html::default();
        Self { section, title, parent: None, tools, body, interval: None, reloads: false }
    }

    /// Adds a link to the page above this one.
    pub(crate) fn parent(mut self, label: impl Into<String>, link: impl Into<String>) -> Self {
        self.parent = Some((label.into(), link.into()));
        self
    }

    /// Sets the buttons beside the title.
    pub(crate) fn tools(mut self, tools: Html) -> Self {
        self.tools = tools;
        self
    }

    /// Has the page's [`live`] regions rendered again at this interval while it is visible.
    pub(crate) fn live(mut self, seconds: u64) -> Self {
        self.interval = Some(Duration::from_secs(seconds));
        self
    }

    /// The markup from which the script takes the new live regions.
    pub(crate) fn update(&self) -> Html {
        html! { (live("update-problem", html! {})) (self.tools) (self.body) }
    }

    pub(crate) fn render(&self, request: &Request) -> Html {
        let root = request.root();
        let asset = |name| format!("{root}{}", assets::link(name));
        let is_admitted = request.client().is_ok();
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    @if self.reloads { meta http-equiv="refresh" content=(RETRY_INTERVAL.as_secs()); }
                    title { (text(&self.title)) " · Synod" }
                    link rel="icon" href=(asset("icon.svg"));
                    link rel="stylesheet" href=(asset("console.css"));
                    script src=(asset("console.js")) {}
                }
                body .plain[!is_admitted] {
                    a .skip href="#main" { "Skip to the content" }
                    nav .sidebar aria-label="Sections" {
                        a .brand href={ (root) "./" } { img src=(asset("icon.svg")) alt=""; "Synod" }
                        @if is_admitted { (self.sections(&root)) (account(request, &root)) }
                    }
                    (self.main(request))
                    @if is_admitted { (shortcuts()) }
                }
            }
        }
    }

    fn sections(&self, root: &str) -> Html {
        html! {
            button .button type="button" data-menu aria-expanded="false" { "Menu" }
            @for (heading, entries) in SECTIONS {
                @if !heading.is_empty() { h2 { (heading) } }
                @for (link, label, key, icon) in entries {
                    @let current = (*link == self.section).then_some("page");
                    a href={ (root) (link) } data-key=(key) aria-current=[current] {
                        svg viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
                        (label)
                    }
                }
            }
        }
    }

    fn main(&self, request: &Request) -> Html {
        let result = request.query().get("notice").and_then(|id| request.app().notices.take(id));
        let updates = self.interval.filter(|_| request.method() == "GET");
        html! {
            main #main data-stream=[updates.map(|_| request.link_with(&[(LIVE, "1")]))] {
                header {
                    div {
                        @if let Some((label, link)) = &self.parent {
                            a .parent href=(link) { (text(label)) }
                        }
                        h1 { (text(&self.title)) }
                    }
                    .row.tools { (self.tools) }
                }
                #offline hidden {
                    (notice(Tone::Warning, html! { "This broker does not respond. Reconnecting…" }))
                }
                (live("update-problem", html! {}))
                (result.unwrap_or_default())
                (self.body)
            }
        }
    }
}

fn account(request: &Request, root: &str) -> Html {
    html! {
        footer {
            @if request.settings().read_only { (badge(Tone::Warning, "Read-only")) }
            @if let Some(user) = request.user() {
                form .account method="post" action={ (root) "logout" } {
                    a href={ (root) "account" } title="Your principal and groups" {
                        strong { (text(&user.display_name)) }
                    }
                    button { "Log out" }
                }
            }
            .row {
                button type="button" data-theme-switch { "Theme" }
                button type="button" popovertarget="shortcuts" { "Shortcuts" }
                span .muted { (env!("CARGO_PKG_VERSION")) }
            }
        }
    }
}

fn shortcuts() -> Html {
    let general = [
        ("/", "Filter or search"),
        ("j", "Next row"),
        ("k", "Previous row"),
        ("n", "Next page"),
        ("p", "Previous page"),
        ("t", "Light or dark"),
        ("?", "This list"),
    ];
    html! {
        #shortcuts .dialog popover {
            h2 { "Keyboard shortcuts" }
            ul {
                @for (key, effect) in general { li { span { kbd { (key) } } (effect) } }
                @for (_, label, key, _) in SECTIONS.iter().flat_map(|section| section.1) {
                    li { span { kbd { "g" } " " kbd { (key) } } (label) }
                }
            }
        }
    }
}

/// The update of a live page whose handler failed. The page keeps its old content.
pub(crate) fn failed_update(error: &Problem) -> Html {
    let message = html! { strong { "This page is out of date: " } (error.message) };
    live("update-problem", notice(Tone::Warning, message))
}

pub(crate) fn error_page(error: &Problem, request: &Request) -> Page {
    let (title, advice) = match error.status {
        403 => ("Not allowed", ""),
        404 => {
            ("Not found", "It may have been deleted, or your user may not be allowed to see it.")
        }
        502..=504 => ("The cluster does not respond", "The overview shows which brokers are down."),
        409 => ("The request failed", ""),
        400..500 => ("Invalid request", ""),
        _ => ("Internal error", ""),
    };
    let reloads = matches!(error.status, 503 | 504) && request.method() == "GET";
    let body = html! {
        (problem(error))
        p .muted { (advice) @if reloads { " This page reloads by itself." } }
        .row { (back("Go back")) a .button href={ (request.root()) "./" } { "Overview" } }
    };
    Page { reloads, ..Page::new("", title, body) }
}

#[test]
fn each_shortcut_has_one_meaning() {
    let keys = Vec::from_iter(SECTIONS.iter().flat_map(|section| section.1).map(|entry| entry.2));
    assert_eq!(std::collections::BTreeSet::from_iter(&keys).len(), keys.len());
}
