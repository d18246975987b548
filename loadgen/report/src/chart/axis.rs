//! Axis scaling and tick generation.

use crate::limits;
use crate::units::Unit;

/// The mapping from values to positions.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scale {
    /// A linear scale.
    Linear,
    /// A logarithmic scale; values that are not positive are drawn at the low end.
    Logarithmic,
    /// Quantiles from 0 to 0.99999, with equal space for each additional nine.
    Percentile,
}

/// The label, unit and scale of an axis.
#[derive(Debug)]
pub(crate) struct Axis {
    pub label: &'static str,
    pub unit: Unit,
    pub scale: Scale,
}

/// An axis laid out for the values it must show.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    scale: Scale,
    unit: Unit,
    low: f64,
    high: f64,
}

/// An axis tick.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tick {
    /// Position from 0 to 1.
    pub position: f64,
    /// The label; `None` for a minor tick.
    pub text: Option<String>,
}

/// The percentile scale ends at five nines.
const NINES: f64 = 5.0;

impl Axis {
    pub(crate) fn linear(label: &'static str, unit: Unit) -> Self {
        let scale = Scale::Linear;
        Self { label, unit, scale }
    }

    /// An axis that is logarithmic if the positive `values` differ by more than a factor of 20.
    pub(crate) fn fitting(
        label: &'static str,
        unit: Unit,
        values: impl Iterator<Item = f64>,
    ) -> Self {
        let (low, high) = extent(values.filter(|value| *value > 0.0));
        let mut axis = Self::linear(label, unit);
        if low * 20.0 < high {
            axis.scale = Scale::Logarithmic;
        }
        axis
    }

    /// The axis of a latency by percentile.
    pub(crate) fn percentile() -> Self {
        Self {
            label: "percentile",
            unit: Unit::Share,
            scale: Scale::Percentile,
        }
    }

    /// Fits the axis to the finite `values`. A linear axis ends exactly at them if `tight`;
    /// otherwise it includes zero and ends at round numbers.
    pub(crate) fn layout(&self, values: impl Iterator<Item = f64>, tight: bool) -> Layout {
        let logarithmic = self.scale == Scale::Logarithmic;
        let (mut low, mut high) = extent(values.filter(|value| !logarithmic || *value > 0.0));
        match self.scale {
            Scale::Percentile => (low, high) = (0.0, NINES),
            Scale::Logarithmic => {
                (low, high) = (round_down(low), round_up(high));
                if low >= high {
                    high = low * 10.0;
                }
            }
            Scale::Linear if tight => {
                if low >= high {
                    high = low + 1.0;
                }
            }
            Scale::Linear => {
                low = low.min(0.0);
                high = if high > low { high } else { low + 1.0 };
                let step = step(high - low, self.unit);
                high = (high / step - 1e-9).ceil() * step;
                low = (low / step + 1e-9).floor() * step;
            }
        }
        Layout {
            scale: self.scale,
            unit: self.unit,
            low,
            high,
        }
    }
}

impl Layout {
    /// The position of `value`, clamped to the range from 0 to 1.
    pub(crate) fn position(&self, value: f64) -> f64 {
        let between = |value: f64| (value - self.low) / (self.high - self.low);
        let position = match self.scale {
            Scale::Linear => between(value),
            Scale::Logarithmic if value <= self.low => 0.0,
            Scale::Logarithmic => (value / self.low).ln() / (self.high / self.low).ln(),
            Scale::Percentile => between(-(1.0 - value).max(1e-12).log10()),
        };
        position.clamp(0.0, 1.0)
    }

    /// The ticks in ascending order.
    pub(crate) fn ticks(&self) -> Vec<Tick> {
        match self.scale {
            Scale::Linear => self.linear_ticks(),
            Scale::Logarithmic => self.logarithmic_ticks(),
            Scale::Percentile => self.percentile_ticks(),
        }
    }

    fn linear_ticks(&self) -> Vec<Tick> {
        let step = step(self.high - self.low, self.unit);
        let mut ticks = Vec::new();
        let mut value = (self.low / step - 1e-9).ceil() * step;
        while value <= self.high + step * 1e-9 && ticks.len() < limits::TICKS {
            let exact = if value.abs() < step * 1e-9 {
                0.0
            } else {
                value
            };
            ticks.push(Tick {
                position: self.position(exact),
                text: Some(self.unit.tick(exact)),
            });
            value += step;
        }
        ticks
    }

    fn logarithmic_ticks(&self) -> Vec<Tick> {
        let decades = (self.high / self.low).log10();
        let mut ticks = Vec::new();
        let mut decade = 10_f64.powf(self.low.log10().floor());
        while decade <= self.high * 1.000_001 && ticks.len() < limits::TICKS {
            for digit in 1..=9_u8 {
                let value = decade * f64::from(digit);
                if value < self.low * 0.999_999 || value > self.high * 1.000_001 {
                    continue;
                }
                let named = digit == 1 || (matches!(digit, 2 | 5) && decades <= 2.1);
                let drawn = named || decades <= 5.1;
                let text = named.then(|| self.unit.tick(value));
                if drawn {
                    ticks.push(Tick {
                        position: self.position(value),
                        text,
                    });
                }
            }
            decade *= 10.0;
        }
        ticks
    }

    fn percentile_ticks(&self) -> Vec<Tick> {
        let ticks = [
            (0.0, "0"),
            (0.5, "50"),
            (0.9, "90"),
            (0.99, "99"),
            (0.999, "99.9"),
            (0.9999, "99.99"),
            (0.99999, "99.999 %"),
        ];
        let tick = |(quantile, text): (f64, &str)| Tick {
            position: self.position(quantile),
            text: Some(text.to_owned()),
        };
        ticks.into_iter().map(tick).collect()
    }
}

/// The minimum and maximum of the finite values; 1 and 10 if there are none.
fn extent(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let ranges = values.filter(|it| it.is_finite()).map(|it| (it, it));
    let extent = ranges.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    extent.unwrap_or((1.0, 10.0))
}

/// The largest of 1, 2 and 5 times a power of ten that is at most `value`.
fn round_down(value: f64) -> f64 {
    let decade = 10_f64.powf(value.log10().floor());
    let fits = |digit: &&f64| *digit * decade <= value * 1.000_001;
    decade * [5.0, 2.0, 1.0].iter().find(fits).unwrap_or(&1.0)
}

/// The smallest of 1, 2, 5 and 10 times a power of ten that is at least `value`.
fn round_up(value: f64) -> f64 {
    let decade = 10_f64.powf(value.log10().floor());
    let fits = |digit: &&f64| *digit * decade >= value * 0.999_999;
    decade * [1.0, 2.0, 5.0].iter().find(fits).unwrap_or(&10.0)
}

/// A round step that divides `range` into about five parts.
fn step(range: f64, unit: Unit) -> f64 {
    // A count has no fractions.
    let least = if unit == Unit::Count { 1.0 } else { 0.0 };
    let rough = (range / 5.0).max(least);
    let base = unit.base();
    // Round down to a power of the base. Base 1,024 needs more candidate multipliers.
    let power = base.powf(rough.log(base).floor());
    let digits: &[f64] = if base > 10.0 {
        &[1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0, 1024.0]
    } else {
        &[1.0, 2.0, 5.0, 10.0]
    };
    let fits = |digit: &&f64| *digit * power >= rough * 0.999;
    power * digits.iter().find(fits).unwrap_or(&base)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(layout: &Layout) -> Vec<String> {
        layout
            .ticks()
            .into_iter()
            .filter_map(|tick| tick.text)
            .collect()
    }

    #[test]
    fn a_linear_axis_starts_at_zero_and_has_round_ticks() {
        let layout = Axis::linear("rate", Unit::PerSecond).layout([9_876.0].into_iter(), false);
        assert_eq!(
            texts(&layout),
            ["0/s", "2,000/s", "4,000/s", "6,000/s", "8,000/s", "10 k/s"]
        );
        assert!((layout.position(5_000.0) - 0.5).abs() < 1e-9);
    }

    #[test]
    fn memory_has_ticks_in_powers_of_1024() {
        let layout =
            Axis::linear("memory", Unit::Bytes).layout([9.5 * 1_048_576.0].into_iter(), false);
        assert_eq!(
            texts(&layout),
            ["0 B", "2 MiB", "4 MiB", "6 MiB", "8 MiB", "10 MiB"]
        );
    }

    #[test]
    fn a_logarithmic_axis_spans_the_values_between_round_numbers() {
        let axis = Axis::fitting("latency", Unit::Nanoseconds, [1.0, 21.0].into_iter());
        let layout = axis.layout([43_000.0, 1.1e9, f64::NAN, 0.0].into_iter(), false);
        assert_eq!(texts(&layout), ["100 µs", "1 ms", "10 ms", "100 ms", "1 s"]);
        assert!((layout.low - 20_000.0).abs() < 1e-6 && (layout.high - 2e9).abs() < 1.0);
        assert!(layout.position(0.0) <= 0.0 && layout.position(1e12) >= 1.0);
        let narrow = axis.layout([110.0, 900.0].into_iter(), false);
        assert_eq!(texts(&narrow), ["100 ns", "200 ns", "500 ns", "1 µs"]);
    }

    #[test]
    fn each_nine_takes_a_fifth_of_the_percentile_axis() {
        let layout = Axis::percentile().layout(std::iter::empty(), true);
        for (quantile, position) in [
            (0.0, 0.0),
            (0.9, 0.2),
            (0.999, 0.6),
            (0.99999, 1.0),
            (1.0, 1.0),
        ] {
            assert!(
                (layout.position(quantile) - position).abs() < 1e-6,
                "{quantile}"
            );
        }
    }

    #[test]
    fn degenerate_ranges_have_valid_ticks() {
        for scale in [Scale::Linear, Scale::Logarithmic] {
            for values in [
                &[][..],
                &[0.0],
                &[5.0],
                &[-3.0, 3.0],
                &[1e-9, 1e18],
                &[f64::INFINITY],
            ] {
                for tight in [false, true] {
                    let axis = Axis {
                        label: "",
                        unit: Unit::Count,
                        scale,
                    };
                    let layout = axis.layout(values.iter().copied(), tight);
                    let ticks = layout.ticks();
                    assert!(
                        !ticks.is_empty() && ticks.len() < 200,
                        "{scale:?} {values:?}"
                    );
                    assert!(
                        ticks
                            .iter()
                            .all(|tick| (0.0..=1.0).contains(&tick.position))
                    );
                }
            }
        }
    }
}
