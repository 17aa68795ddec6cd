//! A JSON path with an optional comparison, such as `$.items[*].price >= 10`.

use std::cmp::Ordering;

use super::json_text::{children, valid};

/// Most steps of a path.
const MAX_STEPS: usize = 32;

/// Each operator with the orderings that satisfy it. `None`: the values have different types.
const OPERATORS: [(&str, &[Option<Ordering>]); 7] = {
    use Ordering::{Equal, Greater, Less};
    [
        ("==", &[Some(Equal)]),
        ("!=", &[Some(Less), Some(Greater), None]),
        ("<=", &[Some(Less), Some(Equal)]),
        (">=", &[Some(Greater), Some(Equal)]),
        ("=", &[Some(Equal)]),
        ("<", &[Some(Less)]),
        (">", &[Some(Greater)]),
    ]
};

#[derive(Debug, Clone)]
pub(super) struct JsonPath {
    steps: Vec<Step>,
    /// The orderings that match, and the JSON to compare with.
    comparison: Option<(&'static [Option<Ordering>], String)>,
}

#[derive(Debug, Clone)]
enum Step {
    Key(String),
    Index(usize),
    Any,
}

impl JsonPath {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        Self::try_parse(text.trim()).ok_or_else(|| {
            format!(
                "'{text}' is not a valid JSON path: expected a form such as $.user.id, \
                 $.items[0].price > 10 or $.items[*][\"a b\"] == \"text\""
            )
        })
    }

    fn try_parse(text: &str) -> Option<Self> {
        let mut rest = text.strip_prefix('$')?;
        let mut steps = Vec::new();
        while rest.starts_with(['.', '[']) && steps.len() < MAX_STEPS {
            steps.push(take_step(&mut rest)?);
        }
        let rest = rest.trim_start();
        if rest.is_empty() {
            return Some(Self { steps, comparison: None });
        }
        let (operator, orderings) = OPERATORS.iter().find(|(it, _)| rest.starts_with(it))?;
        let operand = valid(&rest.as_bytes()[operator.len()..]);
        let operand = operand.filter(|it| !it.starts_with(['{', '[']))?;
        Some(Self { steps, comparison: Some((orderings, operand.into())) })
    }

    /// Whether the bytes are JSON in which the path leads to a value that passes the comparison.
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        valid(bytes).is_some_and(|json| self.matches_at(&self.steps, json))
    }

    fn matches_at(&self, steps: &[Step], json: &str) -> bool {
        let Some((step, steps)) = steps.split_first() else {
            let mut comparison = self.comparison.iter();
            return comparison.all(|(wanted, operand)| wanted.contains(&compare(json, operand)));
        };
        children(json).enumerate().any(|(index, (key, value))| {
            let is_selected = match step {
                Step::Key(name) => key.and_then(string).as_ref() == Some(name),
                Step::Index(wanted) => key.is_none() && index == *wanted,
                Step::Any => true,
            };
            is_selected && self.matches_at(steps, value)
        })
    }
}

fn take_step(rest: &mut &str) -> Option<Step> {
    if let Some(text) = rest.strip_prefix('.') {
        let name;
        (name, *rest) = text.split_at(text.find(|c| ".[ =!<>".contains(c)).unwrap_or(text.len()));
        return (!name.is_empty())
            .then(|| if name == "*" { Step::Any } else { Step::Key(name.into()) });
    }
    for quote in ['"', '\''] {
        if let Some(text) = rest.strip_prefix(&format!("[{quote}")) {
            let name;
            (name, *rest) = text.split_once(&format!("{quote}]"))?;
            return Some(Step::Key(name.into()));
        }
    }
    let index;
    (index, *rest) = rest.strip_prefix('[')?.split_once(']')?;
    if index == "*" { Some(Step::Any) } else { index.parse().ok().map(Step::Index) }
}

fn string(json: &str) -> Option<String> {
    serde_json::from_str(json).ok()
}

/// Integers are compared exactly, because ids often exceed the precision of a float.
fn compare(a: &str, b: &str) -> Option<Ordering> {
    if a == b {
        Some(Ordering::Equal)
    } else if b.starts_with('"') {
        Some(string(a)?.cmp(&string(b)?))
    } else if let (Ok(a), Ok(b)) = (a.parse::<i128>(), b.parse::<i128>()) {
        Some(a.cmp(&b))
    } else {
        a.parse::<f64>().ok()?.partial_cmp(&b.parse().ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_select_values_and_compare_them() {
        let json = br#"{"id": 9007199254740993, "a b": null, "e": {}, "n": "\u0041,",
            "items": [{"price": 2.50}, {"price": 12, "tags": ["x", true]}]}"#;
        for (path, expected) in [
            ("$", true),
            ("$.id == 9007199254740993", true),
            ("$.id == 9007199254740992", false),
            ("$.id != \"9007199254740993\"", true),
            ("$['a b']==null", true),
            ("$[\"a b\"].x", false),
            ("$.n = \"A,\"", true),
            ("$.n.*", false),
            ("$.e.*", false),
            ("$.items[0].price == 2.5", true),
            ("$.items[0].price > 10", false),
            ("$.items[*].price >= 12", true),
            ("$.*[1].tags[1] == true", true),
            ("$.items[2]", false),
            ("$[0]", false),
            ("$.missing != 1", false),
        ] {
            assert_eq!(JsonPath::parse(path).unwrap().matches(json), expected, "{path}");
        }
        assert!(!JsonPath::parse("$").unwrap().matches(b"{"));
    }

    #[test]
    fn malformed_paths_are_errors() {
        let long = format!("${}", ".a".repeat(MAX_STEPS + 1));
        for path in
            ["", "id", "$..a", "$[", "$[-1]", "$['a]", "$.a ==", "$.a == x", "$.a ~ 1", &long]
        {
            assert!(JsonPath::parse(path).is_err(), "{path}");
        }
    }
}
