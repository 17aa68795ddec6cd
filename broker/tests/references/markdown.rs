//! Writes Markdown.

const WIDTH: usize = 100;

/// A table and the empty line after it. Columns that are empty in every row are left out.
pub(crate) fn table<const N: usize>(
    titles: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows: Vec<_> = rows.into_iter().collect();
    if rows.is_empty() {
        return String::new();
    }
    let columns: Vec<_> = (0..N).filter(|&at| rows.iter().any(|row| !row[at].is_empty())).collect();
    let line = |row: &[String; N]| {
        let cells: Vec<_> = columns.iter().map(|&at| row[at].replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let rule = "|---".repeat(columns.len());
    let body: String = rows.iter().map(line).collect();
    format!("{}{rule}|\n{body}\n", line(&titles.map(String::from)))
}

/// A wrapped paragraph and the empty line after it.
pub(crate) fn paragraph(text: &str) -> String {
    wrap(text, WIDTH).join("\n") + "\n\n"
}

/// A list of terms with their descriptions, and the empty line after it.
pub(crate) fn definitions(rows: impl IntoIterator<Item = [String; 2]>) -> String {
    let item = |[term, description]: [String; 2]| {
        format!("* {}\n", wrap(&format!("{term}: {description}"), WIDTH - 2).join("\n  "))
    };
    let items: String = rows.into_iter().map(item).collect();
    if items.is_empty() { items } else { items + "\n" }
}

fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                *line += &format!(" {word}");
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Plain text as one line that Markdown shows literally. Words with markup characters become code.
pub(crate) fn prose(text: &str) -> String {
    let word = |word: &str| {
        let inner = word.trim_start_matches('(').trim_end_matches(['.', ',', ';', ':', ')']);
        let is_markup = inner.contains(['_', '*', '<', '\\']) || inner.starts_with("--");
        if is_markup && !word.contains('`') {
            word.replacen(inner, &code(inner), 1)
        } else {
            word.to_owned()
        }
    };
    text.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

pub(crate) fn code(text: &str) -> String {
    format!("`{text}`")
}

/// The items as code, separated by commas.
pub(crate) fn codes(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    items.into_iter().map(|item| code(item.as_ref())).collect::<Vec<_>>().join(", ")
}
