//! Charts of ratios by commit.

use super::{Axis, Chart, Line, Stroke, points};
use crate::units::Unit;

/// One line per named series, with a gap where a commit has no value; `None` without any value.
pub(crate) fn chart(
    id: String,
    title: String,
    series: impl Iterator<Item = (String, Vec<Option<f64>>)>,
) -> Option<Chart> {
    let lines = series.enumerate().map(|(colour, (name, values))| {
        let values = values.into_iter().map(|it| it.unwrap_or(f64::NAN));
        let points = (1_u32..).map(f64::from).zip(values).collect();
        Line {
            name,
            colour,
            stroke: Stroke::Marked,
            points,
        }
    });
    let lines: Vec<_> = lines.collect();
    points(&lines).find(|it| it.1.is_finite())?;
    Some(Chart {
        id,
        title,
        x: Axis::linear("commit, as numbered in the tables below", Unit::Count),
        y: Axis::fitting("ratio", Unit::Ratio, points(&lines).map(|it| it.1)),
        lines,
        columns: Vec::new(),
        bands: Vec::new(),
    })
}
