//! Cards, badges, notices and other small parts.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_client::wire::security::Escaped;

use crate::request::Request;
use crate::response::Problem;

/// Most characters of a name that a page shows.
const NAME_LENGTH: usize = 200;

/// Most characters of an error message that a page shows. It may quote the input.
const MESSAGE_LENGTH: usize = 2000;

/// The color of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Warning,
    Bad,
    Neutral,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
            Self::Neutral => "neutral",
        }
    }
}

/// A name that a client chose. Control characters are made visible, and a long name is cut.
pub(crate) fn text(name: &str) -> Html {
    cut(name, NAME_LENGTH)
}

fn cut(text: &str, length: usize) -> Html {
    let end = text.char_indices().nth(length).map_or(text.len(), |(at, _)| at);
    html! { (Escaped(&text[..end])) @if end < text.len() { "…" } }
}

/// A region that a live page updates. The id must be unique on the page.
pub(crate) fn live(id: &str, content: Html) -> Html {
    html! { div id=(id) data-live { (content) } }
}

pub(crate) fn card(title: &str, content: Html) -> Html {
    html! { section .card { @if !title.is_empty() { h2 { (text(title)) } } (content) } }
}

/// A row of large figures.
pub(crate) fn stats(figures: &[(&str, Html)]) -> Html {
    html! { dl .stats { @for (label, value) in figures { div { dt { (label) } dd { (value) } } } } }
}

/// A list of labels with their values.
pub(crate) fn facts(facts: &[(&str, Html)]) -> Html {
    html! { dl .facts { @for (label, value) in facts { dt { (label) } dd { (value) } } } }
}

/// Links to the views of one subject: label, link, and whether it is the current one.
pub(crate) fn tabs(tabs: &[(&str, String, bool)]) -> Html {
    html! {
        nav .tabs {
            @for (label, link, is_current) in tabs {
                a href=(link) aria-current=[is_current.then_some("page")] { (label) }
            }
        }
    }
}

pub(crate) fn badge(tone: Tone, label: impl AsRef<str>) -> Html {
    html! { span .badge.(tone.class()) { (text(label.as_ref())) } }
}

pub(crate) fn notice(tone: Tone, content: Html) -> Html {
    let role = if tone == Tone::Bad { "alert" } else { "status" };
    html! { .notice.(tone.class()) role=(role) { (content) } }
}

pub(crate) fn problem(problem: &Problem) -> Html {
    notice(Tone::Bad, html! { p { (cut(&problem.message, MESSAGE_LENGTH)) } })
}

/// Stands in for a list that has no entries, and says what to do next.
pub(crate) fn empty(title: &str, advice: Html) -> Html {
    html! { .empty { h3 { (title) } (advice) } }
}

/// A shell command with a button that copies it.
pub(crate) fn command(line: &str) -> Html {
    html! { .command { code { (line) } button type="button" data-copy { "Copy" } } }
}

/// A [`command`] that has no quoted words, for this cluster.
pub(crate) fn example(request: &Request, line: &str) -> Html {
    let (start, program) = line.split_at(line.find(" -- ").unwrap_or(line.len()));
    let flags = request.shown(&CommandLine::new("example"));
    command(&format!("{start}{}{program}", flags.trim_start_matches("synod example")))
}

/// A region that the script fills from the same region of a slower page, and then again at this
/// interval.
pub(crate) fn deferred(id: &str, link: &str, seconds: u64, placeholder: Html) -> Html {
    html! { div id=(id) .region data-load=(link) data-seconds=(seconds) { (placeholder) } }
}

/// A button that returns to the previous page, with what was typed there.
pub(crate) fn back(label: &str) -> Html {
    html! { button .button type="button" data-back { (label) } }
}

pub(crate) fn meter(done: f64, total: f64) -> Html {
    let share = if total > 0.0 { (done / total).clamp(0.0, 1.0) } else { 0.0 };
    html! { progress value=(format!("{share:.3}")) title=(format!("{:.0}%", 100.0 * share)) {} }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_and_long_ones_are_truncated() {
        assert_eq!(
            text("<b x=\"1\">\u{202e}\n").into_string(),
            "&lt;b x=&quot;1&quot;&gt;\\u{202e}\\n"
        );
        assert_eq!(text(&"é".repeat(NAME_LENGTH + 1)).into_string(), "é".repeat(NAME_LENGTH) + "…");
    }
}
