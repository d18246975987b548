//! The data model of metrics, shared by all exporters, and its Prometheus text format.

use core::fmt::{self, Write as _};
use core::time::Duration;

use shard_engine::Histogram;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only grows while the process runs.
    Counter,
    /// A value that can rise and fall.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

/// A metric family: samples that share a name and differ in their labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    /// The Prometheus name: letters, digits and `_`, including the unit. A counter's ends in `_total`.
    pub name: String,
    /// The metric type.
    pub kind: Kind,
    /// The help text: one sentence without a full stop.
    pub help: String,
    /// The samples, each with distinct labels.
    pub samples: Vec<Sample>,
}

/// One sample of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The label names and values.
    pub labels: Vec<(&'static str, String)>,
    /// The current value.
    pub value: SampleValue,
}

/// The value of a sample.
#[derive(Clone, Debug, PartialEq)]
pub enum SampleValue {
    /// A count or a size.
    Integer(u64),
    /// A fractional value, such as seconds.
    Real(f64),
    /// A distribution.
    Distribution(Distribution),
}

/// A histogram of durations in seconds.
#[derive(Clone, Debug, PartialEq)]
pub struct Distribution {
    /// Cumulative buckets: ascending upper bounds with their counts.
    pub up_to: Vec<(f64, u64)>,
    /// The number of observations.
    pub count: u64,
    /// The sum of all observations.
    pub sum: f64,
    /// The finer buckets of the native histogram; all zero if they are not recorded.
    pub steps: Histogram,
}

impl Distribution {
    /// Converts durations to seconds. `up_to` holds the cumulative buckets.
    pub(super) fn of(
        up_to: &[(Duration, u64)],
        count: u64,
        sum: Duration,
        steps: &Histogram,
    ) -> Self {
        let bounds = up_to.iter();
        Self {
            up_to: bounds
                .map(|(bound, count)| (bound.as_secs_f64(), *count))
                .collect(),
            count,
            sum: sum.as_secs_f64(),
            steps: steps.clone(),
        }
    }
}

/// A builder for metric families, in output order.
#[derive(Debug, Default)]
pub(super) struct Families(pub(super) Vec<Family>);

impl Families {
    /// Begins a family, to which the next samples belong.
    pub(super) fn family(&mut self, name: impl Into<String>, kind: Kind, help: impl Into<String>) {
        self.0.push(Family {
            name: name.into(),
            kind,
            help: help.into(),
            samples: Vec::new(),
        });
    }

    /// Adds a sample to the last family.
    ///
    /// # Panics
    ///
    /// If no family has been started.
    pub(super) fn sample(
        &mut self,
        labels: &[(&'static str, &str)],
        value: impl Into<SampleValue>,
    ) {
        let family = self.0.last_mut();
        let family = family.expect("a family is begun before its first sample");
        let labels = labels
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()));
        family.samples.push(Sample {
            labels: labels.collect(),
            value: value.into(),
        });
    }

    /// Adds a family with one unlabelled sample.
    pub(super) fn single(
        &mut self,
        name: &str,
        kind: Kind,
        help: &str,
        value: impl Into<SampleValue>,
    ) {
        self.family(name, kind, help);
        self.sample(&[], value);
    }
}

impl From<u64> for SampleValue {
    fn from(value: u64) -> Self {
        Self::Integer(value)
    }
}

impl From<bool> for SampleValue {
    fn from(value: bool) -> Self {
        Self::Integer(value.into())
    }
}

impl From<f64> for SampleValue {
    fn from(value: f64) -> Self {
        Self::Real(value)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        })
    }
}

/// The Prometheus text format 0.0.4.
impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            kind,
            help,
            samples,
        } = self;
        writeln!(f, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
        for Sample { labels, value } in samples {
            let labels: Vec<_> = labels
                .iter()
                .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)))
                .collect();
            match value {
                SampleValue::Integer(value) => writeln!(f, "{name}{} {value}", braced(&labels))?,
                SampleValue::Real(value) => writeln!(f, "{name}{} {value}", braced(&labels))?,
                SampleValue::Distribution(distribution) => {
                    let bounds = distribution.up_to.iter();
                    let bounds = bounds.map(|(bound, count)| (bound.to_string(), *count));
                    for (bound, count) in bounds.chain([("+Inf".to_owned(), distribution.count)]) {
                        let mut labels = labels.clone();
                        labels.push(format!("le=\"{bound}\""));
                        writeln!(f, "{name}_bucket{} {count}", braced(&labels))?;
                    }
                    let labels = braced(&labels);
                    writeln!(f, "{name}_sum{labels} {}", distribution.sum)?;
                    writeln!(f, "{name}_count{labels} {}", distribution.count)?;
                }
            }
        }
        Ok(())
    }
}

fn braced(labels: &[String]) -> String {
    let mut text = String::new();
    if !labels.is_empty() {
        // Writing to a `String` cannot fail.
        _ = write!(text, "{{{}}}", labels.join(","));
    }
    text
}

/// Escapes a label value.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}
