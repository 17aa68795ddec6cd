//! Uses the console's pages through their own links and forms, without running their script.

use super::http::{Http, Reply, encoded};

/// A name that is markup, a path and a query, unless it is escaped.
pub(crate) const HOSTILE: &str = "../<img src=x>'\"&a=#";
pub(crate) const ESCAPED: &str = "../&lt;img src=x&gt;'&quot;&amp;a=#";

pub(crate) struct Browser(pub(crate) Http);

/// The HTML of a page.
pub(crate) struct Page(pub(crate) String);

impl Browser {
    #[track_caller]
    pub(crate) fn open(&self, link: &str) -> Page {
        Page::of(self.0.get(&format!("/console/{link}")))
    }

    /// Submits the first form of a page whose action starts with `action`.
    #[track_caller]
    pub(crate) fn post(&self, page: &Page, action: &str, fields: &[(&str, &str)]) -> Reply {
        let fields = fields.iter().map(|(name, value)| format!("{name}={}", encoded(value)));
        let http = self.0.with("content-type", "application/x-www-form-urlencoded");
        let target = format!("/console/{}", page.attribute("action", action));
        http.send("POST", &target, &Vec::from_iter(fields).join("&"))
    }

    /// Submits a form that must take effect at once, and returns the page that it leads to.
    #[track_caller]
    pub(crate) fn submit(&self, page: &Page, action: &str, fields: &[(&str, &str)]) -> Page {
        let reply = self.post(page, action, fields);
        assert_eq!(reply.status, 303, "{}", reply.body);
        self.open(reply.header("location").expect("a location"))
    }

    /// Submits a form that must ask first, with a page that has `question`, and confirms it.
    #[track_caller]
    pub(crate) fn confirm(
        &self,
        page: &Page,
        action: &str,
        fields: &[(&str, &str)],
        question: &str,
    ) -> Page {
        let confirmation = Page::of(self.post(page, action, fields));
        confirmation.has(&[question]);
        self.submit(&confirmation, "confirm?", &[])
    }
}

impl Page {
    #[track_caller]
    pub(crate) fn of(reply: Reply) -> Page {
        assert_eq!(reply.status, 200, "{}", reply.body);
        assert!(!reply.body.contains("<img src=x"), "a name became markup: {}", reply.body);
        Page(reply.body)
    }

    #[track_caller]
    pub(crate) fn attribute(&self, name: &str, start: &str) -> String {
        let found = self.0.split_once(&format!(" {name}=\"{start}"));
        let (_, rest) = found.unwrap_or_else(|| panic!("no {name} {start} in {}", self.0));
        format!("{start}{}", rest.split('"').next().expect("a value")).replace("&amp;", "&")
    }

    /// Whether the text of the page, with one space for the tags between two texts, has `text`.
    pub(crate) fn shows(&self, text: &str) -> bool {
        let texts = self.0.split('<').filter_map(|it| Some(it.split_once('>')?.1.trim()));
        Vec::from_iter(texts.filter(|it| !it.is_empty())).join(" ").contains(text)
    }

    #[track_caller]
    pub(crate) fn has(&self, texts: &[&str]) -> &Page {
        for text in texts {
            assert!(self.shows(text), "{text} is not in {}", self.0);
        }
        self
    }
}
