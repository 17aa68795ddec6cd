//! Actions: forms that run a `synod` command line, and show it before or after they do.

use std::cell::RefCell;
use std::collections::VecDeque;

use maud::{Html, html};
use synod_cli::{CommandError, CommandLine, CommandOutput, Effect};

use crate::request::{Params, Request, link};
use crate::response::{Problem, Response};
use crate::sessions::random_token;
use crate::ui::{self, Page, Tone};

/// Most notices that wait for the browser to follow its redirect.
const NOTICES: usize = 64;

/// Most lines of a command's output that a notice shows.
const RESULT_LINES: usize = 12;

/// A change that a user asked for.
pub(crate) struct Action {
    title: String,
    pub(crate) command: CommandLine,
    warning: Option<String>,
    preview: Option<Html>,
    show_plan: Option<fn(&Request, &CommandOutput) -> Html>,
    /// Whether the cluster goes on working after the command has returned.
    continues: bool,
}

impl Action {
    /// The title is imperative, as on a button: "Delete topic".
    pub(crate) fn new(title: impl Into<String>, command: CommandLine) -> Self {
        let (title, command) = (title.into(), command.plain());
        Self { title, command, warning: None, preview: None, show_plan: None, continues: false }
    }

    /// Asks first, with this description of the consequences.
    pub(crate) fn destructive(mut self, warning: impl Into<String>) -> Self {
        self.warning = Some(warning.into());
        self
    }

    /// Asks first, and shows what will change.
    pub(crate) fn preview(mut self, preview: Html) -> Self {
        self.preview = Some(preview);
        self
    }

    /// Shows the details of the command's plan, which is its report.
    pub(crate) fn show_plan(mut self, show: fn(&Request, &CommandOutput) -> Html) -> Self {
        self.show_plan = Some(show);
        self
    }

    /// Reports that the work has started, and not that it is done.
    pub(crate) fn continuing(mut self) -> Self {
        self.continues = true;
        self
    }

    /// Asks for confirmation if that is needed. Otherwise runs the command and goes to `next`.
    ///
    /// It also asks whatever the command would ask on a terminal.
    pub(crate) async fn run(self, request: &Request, next: String) -> Result<Response, Problem> {
        let is_grave = self.warning.is_some() || self.command.effect() == Effect::Destructive;
        if (is_grave || self.preview.is_some()) && !self.command.has_plan() {
            return self.ask(request, next);
        }
        let result = match request.execute(&self.command.clone().unconfirmed()).await {
            Ok(Err(stopped)) if stopped.needs_confirmation => {
                return self.with_plan(request, &stopped).ask(request, next);
            }
            result => result.and_then(|it| it.map_err(Problem::from)),
        };
        self.conclude(request, next, result)
    }

    fn with_plan(self, request: &Request, stopped: &CommandError) -> Self {
        let preview = html! {
            @for line in &stopped.output.warnings { p { strong { (line) } } }
            @if let Some(show) = self.show_plan { (show(request, &stopped.output)) }
        };
        let action = Self { command: self.command.confirming(stopped), ..self };
        action.destructive(&stopped.message).preview(preview)
    }

    fn ask(mut self, request: &Request, next: String) -> Result<Response, Problem> {
        let (title, command) = (self.title.clone(), request.shown(&self.command));
        let warning = self.warning.take().unwrap_or_else(|| "This cannot be undone.".into());
        let preview = self.preview.take().unwrap_or_default();
        let id = request.app().confirmations.add(request, self, next)?;
        let body = html! {
            (ui::notice(Tone::Warning, html! { (warning) }))
            (preview)
            (ui::card("The same on the command line", ui::command(&command)))
            form .row method="post" action=(link("confirm", &[("id", &id)])) {
                button .button.danger { (title) }
                (ui::back("Go back"))
            }
        };
        Ok(Page::new("", format!("{title}?"), body).into())
    }

    pub(crate) fn conclude(
        &self,
        request: &Request,
        next: String,
        result: Result<CommandOutput, Problem>,
    ) -> Result<Response, Problem> {
        let command = ui::command(&request.shown(&self.command));
        let output = match result {
            Ok(output) => output,
            Err(problem) if problem.status == 401 => return Err(problem),
            Err(problem) => {
                let message = in_words_of_form(&problem.message, request.params());
                let problem = Problem { message, ..problem };
                let body = html! { (ui::problem(&problem)) (command) p { (ui::back("Go back")) } };
                let page = Page::new("", format!("{} failed", self.title), body);
                return Ok(Response::from(page).status(problem.status));
            }
        };
        let (tone, state) =
            if self.continues { (Tone::Neutral, "started") } else { (Tone::Good, "done") };
        let mut lines = output.text.lines();
        let notice = html! {
            p { strong { (self.title) ": " (state) "." } }
            pre .result {
                @for line in lines.by_ref().take(RESULT_LINES) { (ui::text(line)) "\n" }
                @if lines.next().is_some() { "…" }
            }
            @for warning in &output.warnings { p { (ui::badge(Tone::Warning, "Note")) " " (warning) } }
            p { "The same on the command line:" }
            (command)
        };
        request.app().notices.redirect(next, ui::notice(tone, notice))
    }
}

/// Names the form's fields in place of their flags, and says where any other flag belongs.
fn in_words_of_form(message: &str, form: &Params) -> String {
    let mut words = Vec::new();
    let mut has_other_flag = false;
    let mut all = message.split(' ').peekable();
    while let Some(word) = all.next() {
        let name = word.trim_start_matches('\'').strip_prefix("--");
        let name = name.map(|name| name.trim_end_matches(|c: char| !c.is_alphanumeric()));
        match name {
            Some(name) if form.raw(name).is_some() => {
                // The parser names a flag with its value, as in '--partitions <N>'.
                let last = all.next_if(|next| next.starts_with('<')).unwrap_or(word);
                let ending = last.strip_suffix([':', ';', ',']).map_or("", |it| &last[it.len()..]);
                words.push(format!("the field '{}'{ending}", name.replace('-', " ")));
            }
            _ => {
                has_other_flag |= name.is_some();
                words.push(word.to_owned());
            }
        }
    }
    let is_in_command = message.contains("synod ");
    words.extend((has_other_flag && !is_in_command).then(|| "(on the command line)".into()));
    words.join(" ")
}

/// Results of actions, each of which is shown once on the page that its action leads to. A link has
/// only a random id, so no link can make the console say something.
#[derive(Default)]
pub(crate) struct Notices(RefCell<VecDeque<(String, Html)>>);

impl Notices {
    /// Sends the browser to `next`, which shows the notice.
    pub(crate) fn redirect(&self, next: String, notice: Html) -> Result<Response, Problem> {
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

    pub(crate) fn take(&self, id: &str) -> Option<Html> {
        let mut notices = self.0.borrow_mut();
        let index = notices.iter().position(|notice| notice.0 == id)?;
        notices.remove(index).map(|notice| notice.1)
    }
}

#[test]
fn flags_become_the_fields_of_the_form_or_are_marked_as_flags() {
    let form = Params(vec![("max-rate".into(), "x".into())]);
    for (message, expected) in [
        (
            "invalid value 'x' for '--max-rate <N>': no",
            "invalid value 'x' for the field 'max rate': no",
        ),
        ("raise --max-rate, or wait", "raise the field 'max rate', or wait"),
        ("pass --replace", "pass --replace (on the command line)"),
        ("run `synod topic list --deleted`", "run `synod topic list --deleted`"),
    ] {
        assert_eq!(in_words_of_form(message, &form), expected);
    }
}
