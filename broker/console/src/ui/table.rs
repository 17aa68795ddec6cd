//! Tables that are filtered, sorted and paged on the server, by parameters of the page's link.

use std::ops::Range;

use maud::{Html, html};

use super::{LIVE, Tone, badge, empty, format, hidden, text};
use crate::request::Request;

/// Rows of one page, unless the table says otherwise.
const PAGE_SIZE: usize = 50;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    None,
    Number(i64),
    Text(String),
}

/// A cell is rendered only if its row is on the page.
enum Content {
    Text,
    Link(String),
    Badge(Tone),
    Number(fn(i64) -> String),
    Html(Html),
}

pub(crate) struct Cell {
    key: Key,
    content: Content,
}

impl Cell {
    pub(crate) fn text(text: impl Into<String>) -> Self {
        Self { key: Key::Text(text.into()), content: Content::Text }
    }

    pub(crate) fn link(text: impl Into<String>, link: impl Into<String>) -> Self {
        Self { key: Key::Text(text.into()), content: Content::Link(link.into()) }
    }

    pub(crate) fn badge(tone: Tone, label: impl Into<String>) -> Self {
        Self { key: Key::Text(label.into()), content: Content::Badge(tone) }
    }

    pub(crate) fn number(number: impl Into<Option<i64>>) -> Self {
        Self::formatted(number.into(), format::count)
    }

    pub(crate) fn bytes(bytes: impl Into<Option<i64>>) -> Self {
        Self::formatted(bytes.into(), format::bytes)
    }

    pub(crate) fn formatted(number: Option<i64>, format: fn(i64) -> String) -> Self {
        Self { key: number.map_or(Key::None, Key::Number), content: Content::Number(format) }
    }

    pub(crate) fn markup(markup: Html) -> Self {
        Self { key: Key::None, content: Content::Html(markup) }
    }

    /// Sorts by a number instead of the content.
    pub(crate) fn sorted_by(self, number: i64) -> Self {
        Self { content: Content::Html(self.render()), key: Key::Number(number) }
    }

    /// Sorts and filters by a text instead of the content.
    pub(crate) fn sorted_as(self, text: &str) -> Self {
        Self { content: Content::Html(self.render()), key: Key::Text(text.into()) }
    }

    fn render(&self) -> Html {
        match (&self.content, &self.key) {
            (Content::Html(markup), _) => markup.clone(),
            (Content::Link(link), Key::Text(label)) => html! { a href=(link) { (text(label)) } },
            (Content::Badge(tone), Key::Text(label)) => badge(*tone, label),
            (Content::Number(format), Key::Number(number)) => html! { (format(*number)) },
            (_, Key::Text(content)) if !content.is_empty() => text(content),
            _ => html! { span .muted { "–" } },
        }
    }
}

pub(crate) struct Table<'a> {
    request: &'a Request,
    /// The titles. A column of numbers has `#` before its title.
    columns: &'a [&'a str],
    /// Begins the names of the table's parameters.
    prefix: String,
    empty: Option<Html>,
    /// The filter, in lower case.
    needle: String,
    page_size: usize,
}

impl<'a> Table<'a> {
    pub(crate) fn new(request: &'a Request, columns: &'a [&'a str]) -> Self {
        let (prefix, needle) = Default::default();
        Self { request, columns, prefix, empty: None, needle, page_size: PAGE_SIZE }.named("")
    }

    /// Gives the table parameters of its own, on a page that has several.
    pub(crate) fn named(mut self, name: &str) -> Self {
        self.prefix = if name.is_empty() { String::new() } else { format!("{name}_") };
        self.needle = self.param("q").unwrap_or_default().trim().to_lowercase();
        self
    }

    pub(crate) fn page_size(self, page_size: usize) -> Self {
        Self { page_size, ..self }
    }

    /// Sets what is shown instead of a table without rows.
    pub(crate) fn empty(self, empty: Html) -> Self {
        Self { empty: Some(empty), ..self }
    }

    /// Whether a text passes the filter.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.needle.is_empty() || text.to_lowercase().contains(&self.needle)
    }

    /// The rows of the current page. A page beyond the end is the last one.
    pub(crate) fn range(&self, total: usize) -> Range<usize> {
        let page = self.param("page").and_then(|page| page.parse::<usize>().ok()).unwrap_or(1);
        let start = (page.clamp(1, total.div_ceil(self.page_size).max(1)) - 1) * self.page_size;
        start..total.min(start + self.page_size)
    }

    /// The input of the filter. It must be outside of live regions.
    pub(crate) fn filter(&self, label: &str) -> Html {
        let replaced = [self.name("q"), self.name("page"), "notice".into(), LIVE.into()];
        html! {
            form .filter role="search" {
                @for (name, value) in self.request.query().iter() {
                    @if !replaced.iter().any(|it| it == name) { (hidden(name, value)) }
                }
                input type="search" name=(self.name("q")) value=[self.param("q")]
                    placeholder=(label) aria-label=(label) spellcheck="false";
            }
        }
    }

    /// Filters, sorts and pages all rows.
    pub(crate) fn rows(&self, mut rows: Vec<Vec<Cell>>) -> Html {
        if !self.needle.is_empty() {
            let matches = |cell: &Cell| matches!(&cell.key, Key::Text(text) if self.matches(text));
            rows.retain(|row| row.iter().any(matches));
        }
        if let Some((column, is_descending)) = self.order() {
            rows.sort_by(|a, b| {
                let order = a.get(column).map(|it| &it.key).cmp(&b.get(column).map(|it| &it.key));
                if is_descending { order.reverse() } else { order }
            });
        }
        self.render(&rows[self.range(rows.len())], rows.len(), true)
    }

    /// Shows the rows of [`Table::range`], out of `total` that pass the filter.
    pub(crate) fn page(&self, rows: Vec<Vec<Cell>>, total: usize) -> Html {
        self.render(&rows, total, false)
    }

    /// The column that the user sorts by, and whether in descending order.
    pub(crate) fn order(&self) -> Option<(usize, bool)> {
        let sort = self.param("sort")?;
        let name = sort.trim_start_matches('-');
        let column = self.columns.iter().position(|title| sort_name(title) == name)?;
        Some((column, sort.starts_with('-')))
    }

    fn name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn param(&self, name: &str) -> Option<&'a str> {
        self.request.query().get(&self.name(name))
    }

    fn render(&self, rows: &[Vec<Cell>], total: usize, is_sortable: bool) -> Html {
        if total == 0 && !self.needle.is_empty() {
            let link = self.request.link_with(&[(&self.name("q"), "")]);
            return empty("No matches", html! { a href=(link) { "Clear the filter" } });
        }
        if let Some(empty) = self.empty.as_ref().filter(|_| total == 0) {
            return empty.clone();
        }
        html! {
            .table {
                table {
                    thead { tr { @for column in 0..self.columns.len() {
                        (self.heading(column, is_sortable && total > 1))
                    } } }
                    tbody { @for row in rows { tr { @for (cell, title) in row.iter().zip(self.columns) {
                        td .number[title.starts_with('#')] data-label=(title.trim_start_matches('#')) {
                            (cell.render())
                        }
                    } } } }
                }
            }
            (self.pager(total))
        }
    }

    fn heading(&self, column: usize, is_sortable: bool) -> Html {
        let title = self.columns[column];
        let is_number = title.starts_with('#');
        let is_descending = self.order().filter(|order| order.0 == column).map(|order| order.1);
        let order = is_descending.map(|it| if it { "descending" } else { "ascending" });
        // The first click on a column of numbers puts the largest on top.
        let sign = if is_descending.map_or(is_number, |it| !it) { "-" } else { "" };
        let sort = format!("{sign}{}", sort_name(title));
        let link = self.request.link_with(&[(&self.name("sort"), &sort), (&self.name("page"), "")]);
        let title = title.trim_start_matches('#');
        html! {
            th .number[is_number] scope="col" aria-sort=[order] {
                @if is_sortable && !title.is_empty() { a href=(link) { (title) } } @else { (title) }
            }
        }
    }

    /// The links to the previous and the next page, if there is more than one.
    pub(crate) fn pager(&self, total: usize) -> Html {
        let Range { start, end } = self.range(total);
        let page = start / self.page_size + 1;
        let link = |page: usize| self.request.link_with(&[(&self.name("page"), &page.to_string())]);
        let count = |number: usize| format::count(number as i64);
        html! {
            @if total > self.page_size {
                nav .pager aria-label="Pages" {
                    span .muted { (count(start + 1)) "–" (count(end)) " of " (count(total)) }
                    a .button rel="prev" href=[(start > 0).then(|| link(page - 1))] { "Previous" }
                    a .button rel="next" href=[(end < total).then(|| link(page + 1))] { "Next" }
                }
            }
        }
    }
}

fn sort_name(title: &str) -> String {
    title.trim_start_matches('#').to_lowercase().replace(' ', "-")
}
