//! Forms and their fields. A read-only console shows no form that changes something.

use maud::{Html, html};

use super::Tone;
use crate::request::Request;

/// A form that posts its fields to a relative link.
pub(crate) fn form(request: &Request, action: impl AsRef<str>, submit: &str, fields: Html) -> Html {
    html! {
        @if !request.settings().read_only {
            form .fields method="post" action=(action.as_ref()) {
                (fields)
                .row { button .button.primary { (submit) } }
            }
        }
    }
}

/// A button that posts to a relative link.
pub(crate) fn button(request: &Request, action: impl AsRef<str>, label: &str, tone: Tone) -> Html {
    html! {
        @if !request.settings().read_only {
            form .single method="post" action=(action.as_ref()) {
                button .button .danger[tone == Tone::Bad] .primary[tone == Tone::Good] { (label) }
            }
        }
    }
}

/// A button that opens a panel with a form. Its title must be unique on the page.
pub(crate) fn dialog(request: &Request, title: &str, content: Html) -> Html {
    let id = format!("dialog-{}", title.replace(|c: char| !c.is_ascii_alphanumeric(), "-"));
    html! {
        @if !request.settings().read_only {
            button .button.primary type="button" popovertarget=(id) { (title) }
            .dialog id=(id) popover {
                button .close type="button" popovertarget=(id) aria-label="Close" { "×" }
                h2 { (title) }
                (content)
            }
        }
    }
}

pub(crate) fn hidden(name: &str, value: impl AsRef<str>) -> Html {
    html! { input type="hidden" name=(name) value=(value.as_ref()); }
}

/// A labelled input. The last call chooses its kind.
#[derive(Default)]
pub(crate) struct Field {
    name: String,
    label: String,
    value: String,
    hint: Option<String>,
    placeholder: Option<String>,
    required: bool,
}

impl Field {
    pub(crate) fn new(name: &str, label: &str) -> Self {
        Self { name: name.into(), label: label.into(), ..Self::default() }
    }

    pub(crate) fn value(self, value: impl Into<String>) -> Self {
        Self { value: value.into(), ..self }
    }

    pub(crate) fn hint(self, hint: &str) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    pub(crate) fn placeholder(self, placeholder: &str) -> Self {
        Self { placeholder: Some(placeholder.into()), ..self }
    }

    pub(crate) fn required(self) -> Self {
        Self { required: true, ..self }
    }

    pub(crate) fn text(self) -> Html {
        self.input("text")
    }

    pub(crate) fn number(self) -> Html {
        self.input("number")
    }

    pub(crate) fn password(self) -> Html {
        self.input("password")
    }

    pub(crate) fn area(self) -> Html {
        // Browsers drop the first line break of a text area.
        self.labelled(html! {
            textarea name=(self.name) rows="5" spellcheck="false" placeholder=[&self.placeholder]
                required[self.required] { "\n" (self.value) }
        })
    }

    /// A choice of values, each with its label.
    pub(crate) fn select(self, options: &[(&str, &str)]) -> Html {
        self.labelled(html! {
            select name=(self.name) {
                @for (value, label) in options {
                    option value=(value) selected[*value == self.value] { (label) }
                }
            }
        })
    }

    /// Checked if it has a value.
    pub(crate) fn checkbox(self) -> Html {
        html! {
            label .check title=[&self.hint] {
                input type="checkbox" name=(self.name) value="true" checked[!self.value.is_empty()];
                (self.label)
            }
        }
    }

    fn input(&self, kind: &str) -> Html {
        self.labelled(html! {
            input type=(kind) name=(self.name) value=(self.value) placeholder=[&self.placeholder]
                required[self.required] spellcheck="false" autocapitalize="off";
        })
    }

    fn labelled(&self, input: Html) -> Html {
        html! {
            label .field {
                span { (self.label) }
                (input)
                @if let Some(hint) = &self.hint { small { (hint) } }
            }
        }
    }
}
