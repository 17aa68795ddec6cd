//! Line charts as inline SVG. The labels are HTML, so that only the lines stretch with the page.

use maud::{Html, html};

use super::format::time_of_day;
use super::text;

/// Colors in the style sheet.
const COLORS: usize = 6;

/// The shortest time that a chart covers, in milliseconds.
const MIN_SPAN: i64 = 60_000;

/// A line: values by milliseconds since 1970, the oldest first. A NaN interrupts the line.
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) points: Vec<(i64, f64)>,
}

pub(crate) fn chart(series: &[Series], format: fn(f64) -> String) -> Html {
    let points = || series.iter().flat_map(|line| &line.points);
    let end = points().map(|point| point.0).max();
    let start = points().map(|point| point.0).min().zip(end).map(|it| it.0.min(it.1 - MIN_SPAN));
    let top = axis_top(points().map(|point| point.1).fold(0.0, f64::max));
    let (from, span) = start.zip(end).map_or((0, 1), |(start, end)| (start, end - start));
    let place = |&(time, value): &(i64, f64)| ((time - from) as f64 / span as f64, value / top);
    html! {
        figure .chart {
            figcaption {
                @for (index, line) in series.iter().enumerate() {
                    span .{ "series-" (index % COLORS) } {
                        (text(&line.name)) " "
                        @let last = line.points.last().filter(|point| point.1.is_finite());
                        strong { (last.map_or("–".into(), |point| format(point.1))) }
                    }
                }
            }
            .values { span { (format(top)) } span { (format(top / 2.0)) } span { "0" } }
            svg viewBox="0 0 1000 100" preserveAspectRatio="none" aria-hidden="true" {
                path .rules d="M0 0H1000M0 50H1000M0 100H1000" {}
                @for (index, line) in series.iter().enumerate() {
                    path .{ "series-" (index % COLORS) } d=(path(line.points.iter().map(place))) {}
                }
            }
            .times {
                span { (start.map(time_of_day).unwrap_or_default()) }
                span { (end.map_or("Waiting for data".into(), |end| time_of_day(end) + " UTC")) }
            }
        }
    }
}

/// A small line without axes.
pub(crate) fn sparkline(values: &[f64]) -> Html {
    let top = values.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
    let last = values.len().saturating_sub(1).max(1) as f64;
    let points = values.iter().enumerate().map(|(index, value)| (index as f64 / last, value / top));
    html! {
        svg .sparkline viewBox="0 0 1000 100" preserveAspectRatio="none" aria-hidden="true" {
            path .series-0 d=(path(points)) {}
        }
    }
}

/// The smallest round number that is at least `max`.
fn axis_top(max: f64) -> f64 {
    if !max.is_normal() {
        return 2.0;
    }
    let unit = 10_f64.powf(max.log10().floor());
    [1.0, 2.0, 4.0, 6.0, 8.0].into_iter().find(|step| step * unit >= max).unwrap_or(10.0) * unit
}

/// The SVG path through points whose coordinates are between 0 and 1.
fn path(points: impl Iterator<Item = (f64, f64)>) -> String {
    let mut path = String::new();
    let mut is_drawing = false;
    for (x, y) in points {
        if y.is_finite() {
            // The empty `h0` gives a single point a dot.
            let (command, dot) = if is_drawing { ('L', "") } else { ('M', "h0") };
            path.push_str(&format!("{command}{:.0} {:.1}{dot}", 1000.0 * x, 100.0 - 100.0 * y));
        }
        is_drawing = y.is_finite();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_value_interrupts_the_line() {
        let points = [(0.0, 0.0), (0.1, 1.0), (0.2, f64::NAN), (1.0, 0.5)];
        assert_eq!(path(points.into_iter()), "M0 100.0h0L100 0.0M1000 50.0h0");
    }

    #[test]
    fn axis_ends_at_a_round_number_above_the_data() {
        assert_eq!([0.0, 1.0, 130.0, 801.0].map(axis_top), [2.0, 1.0, 200.0, 1000.0]);
    }
}
