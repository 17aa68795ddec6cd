//! Actions: forms that run a `synod` command line, and show it before or after they do.

use std::cell::RefCell;
use std::collections::VecDeque;

use futures_util::future::LocalBoxFuture;
use maud::{Markup, html};
use synod_cli::{CommandLine, CommandOutput, Effect};

use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::sessions::random_token;
use crate::ui::{self, Page, Tone};

/// The field that the confirmation page adds to a form.
const CONFIRMED: &str = "confirmed";

/// Most notices that wait for the browser to follow its redirect.
const NOTICES: usize = 64;

/// A change that a user asked for.
pub(crate) struct Action {
    title: String,
    command: CommandLine,
    warning: Option<String>,
    preview: Option<Markup>,
}

impl Action {
    /// The title is imperative, as on a button: "Delete topic".
    pub(crate) fn new(title: impl Into<String>, command: CommandLine) -> Self {
        Self { title: title.into(), command, warning: None, preview: None }
    }

    /// Asks first, with this description of the consequences.
    pub(crate) fn destructive(mut self, warning: impl Into<String>) -> Self {
        self.warning = Some(warning.into());
        self
    }

    /// Asks first, and shows what will change.
    pub(crate) fn preview(mut self, preview: Markup) -> Self {
        self.preview = Some(preview);
        self
    }

    /// Asks for confirmation if that is needed. Otherwise runs the command and goes to `next`.
    ///
    /// It also asks whatever the command would ask on a terminal.
    pub(crate) async fn run(self, request: &Request, next: String) -> Result<Response, Problem> {
        if self.asks_first(request) {
            return Ok(self.confirmation(request).into());
        }
        let mut command = self.command.clone();
        if !Self::is_confirmed(request) {
            command = command.unconfirmed();
        }
        let result = match request.execute(&command).await {
            Ok(Err(error)) if error.needs_confirmation => {
                let warnings =
                    html! { @for line in &error.output.warnings { p { strong { (line) } } } };
                let action = self.destructive(error.message).preview(warnings);
                return Ok(action.confirmation(request).into());
            }
            result => result.and_then(|it| it.map_err(Problem::from)),
        };
        self.conclude(request, next, result)
    }

    /// Whether the user has seen the confirmation page, so that no preview is needed.
    pub(crate) fn is_confirmed(request: &Request) -> bool {
        request.params().flag(CONFIRMED)
    }

    /// As [`Action::run`], where `work` does what the command would, because it cannot be embedded.
    pub(crate) async fn run_with(
        self,
        request: &Request,
        next: String,
        work: LocalBoxFuture<'_, Result<CommandOutput, Problem>>,
    ) -> Result<Response, Problem> {
        if self.asks_first(request) {
            return Ok(self.confirmation(request).into());
        }
        self.conclude(request, next, work.await)
    }

    fn is_destructive(&self) -> bool {
        self.warning.is_some() || self.command.effect() == Effect::Destructive
    }

    fn asks_first(&self, request: &Request) -> bool {
        (self.is_destructive() || self.preview.is_some()) && !Self::is_confirmed(request)
    }

    fn conclude(
        self,
        request: &Request,
        next: String,
        result: Result<CommandOutput, Problem>,
    ) -> Result<Response, Problem> {
        let command = ui::command(&request.shown(&self.command));
        let output = match result {
            Ok(output) => output,
            Err(problem) if problem.status == 401 => return Err(problem),
            Err(problem) => {
                let body = html! { (ui::problem(&problem)) (command) p { (ui::back("Go back")) } };
                let page = Page::new("", format!("{} failed", self.title), body);
                return Ok(Response::from(page).status(problem.status));
            }
        };
        let notice = html! {
            p { strong { (self.title) ": done." } " The same on the command line:" }
            (command)
            @for warning in &output.warnings { p { (ui::badge(Tone::Warning, "Note")) " " (warning) } }
        };
        request.app().notices.redirect(next, ui::notice(Tone::Good, notice))
    }

    fn confirmation(self, request: &Request) -> Page {
        let is_destructive = self.is_destructive();
        let warning = self.warning.as_deref().unwrap_or("This cannot be undone.");
        let body = html! {
            @if is_destructive { (ui::notice(Tone::Warning, html! { (warning) })) }
            @if let Some(preview) = &self.preview { (preview) }
            (ui::card("The same on the command line", ui::command(&request.shown(&self.command))))
            form .row method="post" action=(request.link_with(&[])) {
                // The query's parameters come last, and stay in the link.
                @let fields = request.params().0.len() - request.query().0.len();
                @for (name, value) in request.params().iter().take(fields) { (ui::hidden(name, value)) }
                (ui::hidden(CONFIRMED, "true"))
                button .button .danger[is_destructive] .primary[!is_destructive] { (self.title) }
                (ui::back("Cancel"))
            }
        };
        Page::new("", format!("{}?", self.title), body)
    }
}

/// Results of actions, each of which is shown once on the page that its action leads to. A link has
/// only a random id, so no link can make the console say something.
#[derive(Default)]
pub(crate) struct Notices(RefCell<VecDeque<(String, Markup)>>);

impl Notices {
    /// Sends the browser to `next`, which shows the notice.
    pub(crate) fn redirect(&self, next: String, notice: Markup) -> Result<Response, Problem> {
        let id = random_token()?;
        let target = match next.contains('?') {
            true => format!("{next}&notice={id}"),
            false => link(&next, &[("notice", &id)]),
        };
        let mut notices = self.0.borrow_mut();
        notices.truncate(NOTICES - 1);
        notices.push_front((id, notice));
        Ok(Response::redirect(target))
    }

    pub(crate) fn take(&self, id: &str) -> Option<Markup> {
        let mut notices = self.0.borrow_mut();
        let index = notices.iter().position(|notice| notice.0 == id)?;
        notices.remove(index).map(|notice| notice.1)
    }
}
