//! The correction of a duration that has no unit.

use std::time::Duration;

use synod_wire::duration::{lacks_unit, parse_duration};

use super::settings::Setting;
use super::values::Value;
use super::{Config, Problem, Source};

const UNITS: [(&str, &str); 5] =
    [("ms", "milliseconds"), ("s", "seconds"), ("m", "minutes"), ("h", "hours"), ("d", "days")];

/// Stands in for a default of zero, which says nothing about a setting's usual values.
const USUAL_DURATION: Duration = Duration::from_secs(6 * 3600);

/// The problem of a value that `setting` would take with a unit. `file` is the configuration file.
pub(super) fn problem(
    setting: &Setting,
    key: &str,
    value: &str,
    at: &Source,
    file: &str,
) -> Option<Problem> {
    let (unit, corrected) = likely_meaning(setting, value.trim())?;
    let line = match at {
        Source::Env(name) => format!("{name}={corrected}"),
        Source::File { line, .. } => format!("{} = \"{corrected}\"", written_key(key, file, *line)),
        Source::Flag(_) | Source::Default => format!("--set {key}={corrected}"),
    };
    let key = key.to_owned();
    let value = value.trim().to_owned();
    Some(Problem::MissingUnit { at: at.clone(), key, value, unit, line })
}

/// The name of the unit, and the value with it. Earlier releases read milliseconds, so that is the
/// choice unless it gives less than a hundredth of the default.
fn likely_meaning(setting: &Setting, number: &str) -> Option<(&'static str, String)> {
    if !lacks_unit(number) {
        return None;
    }
    let default = (setting.show)(&Config::default());
    let default = default.and_then(|shown| Duration::read(shown.as_str()?).ok());
    let usual = default.filter(|default| !default.is_zero()).unwrap_or(USUAL_DURATION);
    let accepted = UNITS.into_iter().filter_map(|(unit, name)| {
        let text = format!("{number}{unit}");
        let mut config = Config::default();
        (setting.set)(&mut config, &text).ok()?;
        let ratio = parse_duration(&text, Duration::ZERO)?.div_duration_f64(usual);
        let distance = if unit == "ms" && ratio > 0.01 { 0.0 } else { ratio.ln().abs() };
        Some((distance, name, (setting.show)(&config)?.as_str()?.to_owned()))
    });
    accepted.min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, name, shown)| (name, shown))
}

/// The part of the key that its line has: the rest is in a section's heading or an inline table.
fn written_key<'a>(key: &'a str, file: &'a str, line: usize) -> &'a str {
    let assignment = file.lines().nth(line - 1).and_then(|line| line.split_once('='));
    let written = assignment.map(|(name, _)| name.trim()).filter(|name| key.ends_with(name));
    written.or(key.rsplit('.').next()).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::super::{Layers, settings};
    use super::*;

    fn file(text: &str) -> Layers {
        Layers { file: Some(("synod.toml".into(), text.into())), ..Layers::default() }
    }

    fn error(layers: &Layers) -> String {
        layers.load().expect_err("a problem").to_string()
    }

    #[test]
    fn error_has_the_corrected_line_in_the_form_of_its_source() {
        assert_eq!(
            error(&file("[backup]\nretention = 30")),
            "synod.toml:2: backup.retention = 30 needs a unit (ms, s, m, h, d or w); if you mean \
             days, write: retention = \"30d\""
        );
        let env = vec![("SYNOD_GROUPS_OFFSETS_RETENTION".into(), "86400".into())];
        let flags = vec![("--set".into(), "limits.idle_timeout".into(), "600000".into())];
        for (layers, end) in [
            (
                file("backup.retention = 86_400_000"),
                "milliseconds, write: backup.retention = \"1d\"",
            ),
            (file("backup = { interval = \"6\" }"), "hours, write: interval = \"6h\""),
            (
                Layers { env, ..Layers::default() },
                "seconds, write: SYNOD_GROUPS_OFFSETS_RETENTION=1d",
            ),
            (Layers { flags, ..Layers::default() }, "write: --set limits.idle_timeout=10m"),
        ] {
            assert!(error(&layers).ends_with(end), "{}", error(&layers));
        }
    }

    #[test]
    fn no_duration_takes_a_number_without_a_unit() {
        let durations =
            settings::all().filter(|it| (it.expected)().starts_with(Duration::EXPECTED));
        let errors = Vec::from_iter(durations.map(|it| error(&file(&format!("{} = 30", it.key)))));
        assert!(errors.len() > 20 && errors.iter().all(|it| it.contains("needs a unit")));
    }

    #[test]
    fn zero_and_names_that_have_a_unit_need_none() {
        let text = "upgrade_delay = 0\ntopic_defaults.retention.ms = 30\nnum_partitions = 30\n\
                    connections.max.idle.ms = 30000\noffsets.retention.minutes = 30\n\
                    connections.max.reauth.ms = 30000";
        let loaded = file(text).load().expect("no problem");
        assert_eq!(loaded.config.groups.offsets_retention, Duration::from_secs(1800));
        assert!(!error(&file("shards = 3000")).contains("unit"));
    }
}
