//! Figures with names, labels and meanings, whoever is told of them, and their form for Prometheus.

use core::fmt::{self, Write as _};
use core::time::Duration;

use shard_engine::Histogram;

/// How a figure behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It only grows, from the start of the process on.
    Counter,
    /// It goes up and down.
    Gauge,
    /// It counts how often something took how long.
    Histogram,
}

/// Figures that have a name and a meaning in common, and differ in their labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    /// As Prometheus names it: letters, digits and `_`, its unit in it; that of a counter ends with `_total`.
    pub name: String,
    /// How they behave.
    pub kind: Kind,
    /// What they mean, in a sentence without its dot.
    pub help: String,
    /// The figures. No two have the same labels.
    pub samples: Vec<Sample>,
}

/// One figure.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Names and values.
    pub labels: Vec<(&'static str, String)>,
    /// Where it stands.
    pub figure: SampleValue,
}

/// Where a figure stands.
#[derive(Clone, Debug, PartialEq)]
pub enum SampleValue {
    /// A count or a size.
    Whole(u64),
    /// Seconds, for one.
    Real(f64),
    /// A distribution.
    Distribution(Distribution),
}

/// How often something took how long.
#[derive(Clone, Debug, PartialEq)]
pub struct Distribution {
    /// Upper bounds, growing, with how many were not above them.
    pub up_to: Vec<(f64, u64)>,
    /// How many there were.
    pub count: u64,
    /// All of them added up.
    pub sum: f64,
    /// The same as `up_to`, told apart more finely; all zero if nobody has counted that.
    pub steps: Histogram,
}

impl Distribution {
    /// `up_to` are upper bounds, growing, with how many were not above them.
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

/// All figures, in the order in which they are told.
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

    /// Adds a figure to the last family.
    ///
    /// # Panics
    ///
    /// If there is none.
    pub(super) fn sample(
        &mut self,
        labels: &[(&'static str, &str)],
        figure: impl Into<SampleValue>,
    ) {
        let family = self.0.last_mut();
        let family = family.expect("a family is begun before its first sample");
        let labels = labels
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()));
        family.samples.push(Sample {
            labels: labels.collect(),
            figure: figure.into(),
        });
    }

    /// A family of one figure without labels.
    pub(super) fn alone(
        &mut self,
        name: &str,
        kind: Kind,
        help: &str,
        figure: impl Into<SampleValue>,
    ) {
        self.family(name, kind, help);
        self.sample(&[], figure);
    }
}

impl From<u64> for SampleValue {
    fn from(value: u64) -> Self {
        Self::Whole(value)
    }
}

impl From<bool> for SampleValue {
    fn from(value: bool) -> Self {
        Self::Whole(value.into())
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

/// As Prometheus reads it: the text format 0.0.4.
impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            kind,
            help,
            samples,
        } = self;
        writeln!(f, "# HELP {name} {help}\n# TYPE {name} {kind}")?;
        for Sample { labels, figure } in samples {
            let labels: Vec<_> = labels
                .iter()
                .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)))
                .collect();
            match figure {
                SampleValue::Whole(value) => writeln!(f, "{name}{} {value}", braced(&labels))?,
                SampleValue::Real(value) => writeln!(f, "{name}{} {value}", braced(&labels))?,
                SampleValue::Distribution(spread) => {
                    let bounds = spread.up_to.iter();
                    let bounds = bounds.map(|(bound, count)| (bound.to_string(), *count));
                    for (bound, count) in bounds.chain([("+Inf".to_owned(), spread.count)]) {
                        let mut labels = labels.clone();
                        labels.push(format!("le=\"{bound}\""));
                        writeln!(f, "{name}_bucket{} {count}", braced(&labels))?;
                    }
                    let labels = braced(&labels);
                    writeln!(f, "{name}_sum{labels} {}", spread.sum)?;
                    writeln!(f, "{name}_count{labels} {}", spread.count)?;
                }
            }
        }
        Ok(())
    }
}

fn braced(labels: &[String]) -> String {
    let mut text = String::new();
    if !labels.is_empty() {
        // A String takes everything.
        _ = write!(text, "{{{}}}", labels.join(","));
    }
    text
}

/// A text between quotes.
fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}
