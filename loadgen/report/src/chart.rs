//! SVG line charts with axes, a legend and tooltips. Colours come from the page's style sheet.

mod axis;
mod downsample;
pub(crate) mod percentiles;
pub(crate) mod ratios;
mod svg;
pub(crate) mod throughput;
pub(crate) mod time_series;

use std::fmt::Write as _;

use crate::limits;
use axis::{Axis, Scale};

/// Size of the style sheet's palette.
pub(crate) const COLOURS: usize = 6;

/// Lines over a common x axis.
#[derive(Debug)]
pub(crate) struct Chart {
    /// Unique within a page.
    id: String,
    title: String,
    x: Axis,
    y: Axis,
    lines: Vec<Line>,
    /// Ranges of x with a tooltip for their midpoint. If empty, each point has a tooltip.
    columns: Vec<(f64, f64)>,
    bands: Vec<Band>,
}

/// One data series.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    name: String,
    /// Palette index. Repeated colours are dashed.
    colour: usize,
    stroke: Stroke,
    /// Sorted by x. A y of NaN is a gap, and two points at one x are a step.
    points: Vec<(f64, f64)>,
}

/// Line styles in drawing order, which keeps overlapping lines visible.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stroke {
    Wide,
    Solid,
    /// Solid, with a dot at each point.
    Marked,
    Dashed,
}

/// A labelled range of the x axis.
#[derive(Debug)]
struct Band {
    name: String,
    from: f64,
    to: f64,
    is_shaded: bool,
}

impl Chart {
    /// Renames the chart, for a page with several of its kind.
    pub(crate) fn with_id(self, id: String) -> Self {
        Self { id, ..self }
    }

    /// The tooltip areas as start, sampled x and end.
    fn tooltip_ranges(&self) -> Vec<(f64, f64, f64)> {
        let step = |count: usize| count.div_ceil(limits::TOOLTIPS).max(1);
        if !self.columns.is_empty() {
            let columns = self.columns.iter().step_by(step(self.columns.len()));
            return columns.map(|&(a, b)| (a, a.midpoint(b), b)).collect();
        }
        let mut xs: Vec<_> = points(&self.lines).map(|point| point.0).collect();
        xs.sort_by(f64::total_cmp);
        xs.dedup_by(|a, b| (*a - *b).abs() < 1e-12);
        let xs: Vec<_> = xs.iter().copied().step_by(step(xs.len())).collect();
        let range = |index: usize| {
            let (previous, x) = (xs[index.saturating_sub(1)], xs[index]);
            let next = xs.get(index + 1).copied().unwrap_or(f64::INFINITY);
            (x.midpoint(previous), x, x.midpoint(next))
        };
        (0..xs.len()).map(range).collect()
    }

    fn tooltip(&self, x: f64) -> String {
        let mut text = match self.x.scale {
            Scale::Percentile => format!("{} %", (x * 1e6).round() / 1e4),
            Scale::Linear | Scale::Logarithmic => self.x.unit.format(x),
        };
        for line in &self.lines {
            if let Some(value) = line.at(x) {
                _ = write!(text, "\n{}: {}", line.name, self.y.unit.format(value));
            }
        }
        text
    }
}

impl Line {
    /// Interpolates linearly at `x`; `None` outside the line or in a gap.
    fn at(&self, x: f64) -> Option<f64> {
        let after = self.points.partition_point(|point| point.0 < x - 1e-12);
        let right = self.points.get(after)?;
        if (right.0 - x).abs() <= 1e-12 {
            return Some(right.1).filter(|value| !value.is_nan());
        }
        let left = self.points.get(after.checked_sub(1)?)?;
        let value = left.1 + (right.1 - left.1) * (x - left.0) / (right.0 - left.0);
        Some(value).filter(|value| !value.is_nan())
    }
}

fn points(lines: &[Line]) -> impl Iterator<Item = (f64, f64)> {
    lines.iter().flat_map(|line| line.points.iter().copied())
}

#[cfg(test)]
mod tests;
