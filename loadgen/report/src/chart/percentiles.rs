//! Charts of latency by percentile.

use super::{Axis, Chart, Line, Stroke, points};
use crate::histogram::Histogram;
use crate::latency::Latency;
use crate::units::{self, Unit};

const STEPS_PER_NINE: i32 = 40;
const NINES: i32 = 5;

/// A chart of curves from [`line()`]; `None` if there are none.
pub(crate) fn chart(id: String, title: &str, lines: Vec<Line>) -> Option<Chart> {
    (!lines.is_empty()).then(|| {
        let y = Axis::fitting("latency", Unit::Nanoseconds, points(&lines).map(|it| it.1));
        Chart {
            id,
            title: title.to_owned(),
            x: Axis::percentile(),
            y,
            lines,
            columns: Vec::new(),
            bands: Vec::new(),
        }
    })
}

/// The curve of a latency; `None` if its histogram is invalid.
pub(crate) fn line(name: &str, colour: usize, stroke: Stroke, latency: &Latency) -> Option<Line> {
    Some(Line {
        name: name.to_owned(),
        colour,
        stroke,
        points: percentile_curve(&latency.to_histogram().ok()?),
    })
}

/// Samples `histogram` at 40 quantiles per additional nine (0.9, 0.99, ...), up to 0.99999.
///
/// With too few values to resolve the highest quantiles, the curve ends early at the maximum. An
/// empty histogram gives an empty curve.
fn percentile_curve(histogram: &Histogram) -> Vec<(f64, f64)> {
    let mut points = Vec::new();
    if histogram.is_empty() {
        return points;
    }
    let last = 1.0 - 1.0 / units::float(histogram.len());
    for step in 0..=STEPS_PER_NINE * NINES {
        let quantile = 1.0 - 10_f64.powf(-f64::from(step) / f64::from(STEPS_PER_NINE));
        if quantile >= last {
            points.push((last, units::float(histogram.max())));
            break;
        }
        points.push((
            quantile,
            units::float(histogram.value_at_quantile(quantile)),
        ));
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::Scale;
    use crate::histogram;

    #[test]
    fn the_curve_meets_the_percentiles_and_ends_at_the_largest_value() {
        let mut values = histogram::empty();
        for value in 1..=1000 {
            values.record(value * 1000).unwrap();
        }
        let curve = percentile_curve(&values);
        let at = |quantile: f64| {
            let near = |point: &&(f64, f64)| (point.0 - quantile).abs() < 1e-9;
            curve.iter().find(near).unwrap().1
        };
        assert!((at(0.9) / 900_000.0 - 1.0).abs() < 0.002);
        assert!((at(0.99) / 990_000.0 - 1.0).abs() < 0.002);
        let (quantile, value) = *curve.last().unwrap();
        assert!((quantile - 0.999).abs() < 1e-9 && (value / 1e6 - 1.0).abs() < 0.002);
        assert!(curve.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1));
    }

    #[test]
    fn no_values_and_one_value_make_curves_as_well() {
        let mut values = histogram::empty();
        assert!(percentile_curve(&values).is_empty());
        values.record(7).unwrap();
        assert_eq!(percentile_curve(&values), [(0.0, 7.0)]);
    }

    #[test]
    fn values_far_apart_make_the_axis_logarithmic() {
        let lines = |high| {
            vec![Line {
                name: String::new(),
                colour: 0,
                stroke: Stroke::Solid,
                points: vec![(0.0, 10.0), (0.5, f64::NAN), (0.9, high)],
            }]
        };
        assert_eq!(
            chart(String::new(), "", lines(150.0)).unwrap().y.scale,
            Scale::Linear
        );
        assert_eq!(
            chart(String::new(), "", lines(250.0)).unwrap().y.scale,
            Scale::Logarithmic
        );
    }
}
