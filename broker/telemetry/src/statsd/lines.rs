//! Encodes metrics as `StatsD` lines and packs them into datagrams.

use core::fmt::Write as _;
use std::collections::BTreeMap;

use broker_control::metrics::{Family, Kind, Sample, SampleValue};

/// Datagram size that avoids IP fragmentation on common networks. A longer line is sent alone.
const DATAGRAM_BYTES_MAX: usize = 1432;

/// The format of `StatsD` lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatsdFormat {
    /// The prefix of every metric name.
    pub prefix: String,
    /// Tags added to every metric. With `None`, labels become part of the name instead of tags.
    pub tags: Option<BTreeMap<String, String>>,
}

/// Counter values, keyed by name and tags.
pub(super) type Totals = BTreeMap<String, f64>;

/// Encodes gauges as values, and counters as increments since the last commit.
#[derive(Debug)]
pub(super) struct Encoder {
    form: StatsdFormat,
    before: Totals,
}

impl Encoder {
    pub(super) const fn new(form: StatsdFormat) -> Self {
        Self {
            form,
            before: Totals::new(),
        }
    }

    /// Returns the datagrams, and the totals to pass to [`Self::commit`] once they are sent.
    pub(super) fn encode(&self, families: &[Family]) -> (Vec<String>, Totals) {
        let (mut datagrams, mut totals) = (Vec::new(), Totals::new());
        for family in families {
            for sample in &family.samples {
                self.sample(family, sample, &mut datagrams, &mut totals);
            }
        }
        (datagrams, totals)
    }

    /// Sets the baseline for the next increments.
    pub(super) fn commit(&mut self, totals: Totals) {
        self.before = totals;
    }

    fn sample(&self, family: &Family, sample: &Sample, to: &mut Vec<String>, totals: &mut Totals) {
        let name = family.name.strip_suffix("_total").unwrap_or(&family.name);
        let mut count = |part: &str, value: f64| {
            let (name, tags) = self.name_and_tags(&format!("{name}{part}"), sample);
            let key = format!("{name}{tags}");
            let increment = value - self.before.get(&key).unwrap_or(&0.0);
            totals.insert(key, value);
            if increment > 0.0 {
                add(to, &format!("{name}:{increment}|c{tags}"));
            }
        };
        match (&sample.value, family.kind) {
            (SampleValue::Distribution(histogram), _) => {
                count("_count", to_f64(histogram.count));
                count("_sum", histogram.sum);
            }
            (SampleValue::Integer(value), Kind::Counter) => count("", to_f64(*value)),
            (SampleValue::Real(value), Kind::Counter) => count("", *value),
            (SampleValue::Integer(value), _) => {
                let (name, tags) = self.name_and_tags(name, sample);
                add(to, &format!("{name}:{value}|g{tags}"));
            }
            (SampleValue::Real(value), _) => {
                let (name, tags) = self.name_and_tags(name, sample);
                add(to, &format!("{name}:{value}|g{tags}"));
            }
        }
    }

    /// The full metric name and the tag suffix of a sample.
    fn name_and_tags(&self, name: &str, sample: &Sample) -> (String, String) {
        let mut name = format!("{}{name}", self.form.prefix);
        let Some(tags) = &self.form.tags else {
            for (_, value) in &sample.labels {
                name.push('.');
                name += &sanitize(value, "_-");
            }
            return (name, String::new());
        };
        let common = tags.iter().map(|(name, value)| (name.as_str(), value));
        let own = sample.labels.iter().map(|(name, value)| (*name, value));
        let mut text = String::new();
        for (name, value) in common.chain(own) {
            let before = if text.is_empty() { "|#" } else { "," };
            // Tags allow more characters than names, but no separators.
            let (name, value) = (sanitize(name, "_-./"), sanitize(value, "_-./:@"));
            // Writing to a `String` cannot fail.
            _ = write!(text, "{before}{name}:{value}");
        }
        (name, text)
    }
}

/// Replaces everything except ASCII letters, digits and `others` with `_`.
fn sanitize(text: &str, others: &str) -> String {
    let fits = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
    text.chars()
        .map(|c| if fits(c) { c } else { '_' })
        .collect()
}

/// Puts a line into the last datagram, or into a new one if it does not fit.
fn add(datagrams: &mut Vec<String>, line: &str) {
    match datagrams.last_mut() {
        Some(last) if last.len() + 1 + line.len() <= DATAGRAM_BYTES_MAX => {
            last.push('\n');
            last.push_str(line);
        }
        _ => datagrams.push(line.to_owned()),
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "StatsD servers also count in floating point"
)]
const fn to_f64(value: u64) -> f64 {
    value as f64
}

#[cfg(test)]
mod tests {
    use broker_control::metrics::Distribution;
    use shard_engine::Histogram;

    use super::*;

    fn family(
        name: &str,
        kind: Kind,
        labels: &[(&'static str, &str)],
        value: SampleValue,
    ) -> Family {
        let labels = labels
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()));
        Family {
            name: name.to_owned(),
            kind,
            help: String::new(),
            samples: vec![Sample {
                labels: labels.collect(),
                value,
            }],
        }
    }

    fn families(received: u64) -> [Family; 3] {
        let histogram = Distribution {
            up_to: vec![(0.5, received)],
            count: received,
            sum: 0.25,
            steps: Histogram::default(),
        };
        [
            family(
                "mqtt_messages_received_total",
                Kind::Counter,
                &[],
                SampleValue::Integer(received),
            ),
            family(
                "skein_listener_connections",
                Kind::Gauge,
                &[("listener", "tcp:a|b")],
                SampleValue::Integer(7),
            ),
            family(
                "took_seconds",
                Kind::Histogram,
                &[],
                SampleValue::Distribution(histogram),
            ),
        ]
    }

    #[test]
    fn counters_are_sent_as_increments_since_the_last_commit() {
        let tags = BTreeMap::from([("env".to_owned(), "a,b".to_owned())]);
        let mut encoder = Encoder::new(StatsdFormat {
            prefix: "x.".to_owned(),
            tags: Some(tags),
        });
        let (datagrams, _) = encoder.encode(&families(5));
        let first = "x.mqtt_messages_received:5|c|#env:a_b\n\
                     x.skein_listener_connections:7|g|#env:a_b,listener:tcp:a_b\n\
                     x.took_seconds_count:5|c|#env:a_b\n\
                     x.took_seconds_sum:0.25|c|#env:a_b";
        assert_eq!(datagrams, [first]);
        // Without a commit, the same increments are sent again.
        let (datagrams, totals) = encoder.encode(&families(5));
        assert_eq!(datagrams, [first]);
        encoder.commit(totals);
        let (datagrams, _) = encoder.encode(&families(8));
        assert!(datagrams[0].starts_with("x.mqtt_messages_received:3|c|"));
        assert!(!datagrams[0].contains("_sum"), "{datagrams:?}");
    }

    #[test]
    fn without_tags_labels_are_parts_of_names() {
        let encoder = Encoder::new(StatsdFormat::default());
        let (datagrams, _) = encoder.encode(&families(0));
        assert_eq!(
            datagrams,
            ["skein_listener_connections.tcp_a_b:7|g\ntook_seconds_sum:0.25|c"]
        );
    }

    #[test]
    fn datagrams_respect_the_size_limit() {
        let encoder = Encoder::new(StatsdFormat::default());
        let many: Vec<_> = (0..500).flat_map(|_| families(1)).collect();
        let (datagrams, _) = encoder.encode(&many);
        assert!(datagrams.len() > 20);
        assert!(datagrams.iter().all(|it| it.len() <= DATAGRAM_BYTES_MAX));
        let lines = datagrams.iter().flat_map(|it| it.lines());
        assert_eq!(lines.count(), 2000);
    }
}
