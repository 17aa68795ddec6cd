//! Summarizes any response in one line: its errors and the information that it discloses.
//!
//! The summary is parsed from the response's `Debug` output, so that a new API needs no code here.
//! Lists are sorted: the oracle responds in the order of its hash tables. Uninformative fields are
//! omitted.

use std::fmt::Debug;
use std::str::Lines;

use crate::differential::run::error;

/// Fields whose values speak for themselves.
const NAMES: &str = "name topic topic_name group_id transactional_id resource_name key user \
    principal entity_type entity_name group_state transaction_state mechanisms";

/// Fields that are shown with their values.
const VALUES: &str = "base_offset last_stable_offset low_watermark offset end_offset committed_offset \
    log_start_offset node_id leader_id num_partitions generation_id resource_type pattern_type host \
    operation permission_type mechanism iterations value";

/// Fields whose values differ between brokers: only that they are filled is shown.
const FILLED: &str = "topic_id producer_id records configs log_dir current_voters nodes brokers \
    api_keys active_producers config_resources member_id cluster_id session_lifetime_ms";

/// Values that stand for none.
const EMPTY: [&str; 8] = [
    "",
    "[]",
    "None",
    "-1",
    "-2147483648",
    "\"\"",
    "b\"\"",
    "00000000-0000-0000-0000-000000000000",
];

pub(super) fn digest(response: &impl Debug) -> String {
    let text = format!("{response:#?}");
    parts(&mut text.lines(), "").concat()
}

/// What is shown of the lines up to the end of the present bracket, which belongs to `outer`.
fn parts<'a>(lines: &mut Lines<'a>, outer: &'a str) -> Vec<String> {
    let mut shown = Vec::new();
    while let Some(line) = lines.next() {
        let line = line.trim().trim_end_matches(',');
        if matches!(line, "}" | "]" | ")") {
            break;
        }
        let named = line.split_once(": ").filter(|(field, _)| !field.contains('"'));
        let (field, value) = named.unwrap_or((outer, line));
        let part = match value.chars().last() {
            Some('(') => parts(lines, field).concat(),
            Some('{') => match parts(lines, field).join(" ") {
                inner if inner.is_empty() && named.is_some() => inner,
                inner => format!("({inner})"),
            },
            Some('[') => {
                let mut items = parts(lines, field);
                items.sort();
                format!("[{}]", items.join(" "))
            }
            _ => scalar(field, value),
        };
        if !EMPTY.contains(&part.as_str()) {
            shown.push(if is_among(FILLED, field) { format!("+{field}") } else { part });
        }
    }
    shown
}

fn scalar(field: &str, value: &str) -> String {
    match (field, value) {
        ("topic_config_error_code" | "session_lifetime_ms", "0") => String::new(),
        ("topic_config_error_code", _) => format!("{field}={value}"),
        _ if field.ends_with("error_code") => error(value.parse().expect("an error code")),
        _ if EMPTY.contains(&value) => String::new(),
        _ if field.ends_with("authorized_operations") => format!("operations={value}"),
        _ if is_among(VALUES, field) => format!("{field}={}", value.trim_matches('"')),
        _ if is_among(NAMES, field) || is_among(FILLED, field) => value.replace('"', ""),
        _ => String::new(),
    }
}

fn is_among(fields: &str, field: &str) -> bool {
    fields.split(' ').any(|it| it == field)
}
