//! Figures as lines that `StatsD` reads, many in a datagram.

use core::fmt::Write as _;
use std::collections::BTreeMap;

use broker_control::metrics::{Family, Kind, Sample, SampleValue};

/// Bytes of a datagram that every network passes on whole. A line that is longer goes alone.
const DATAGRAM_BYTES_MAX: usize = 1432;

/// How figures are written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatsdForm {
    /// What stands before each name.
    pub prefix: String,
    /// Tags of all figures besides their own labels. None: labels become parts of the names.
    pub tags: Option<BTreeMap<String, String>>,
}

/// Where counters stand, by what stands before the value in their lines.
pub(super) type Stand = BTreeMap<String, f64>;

/// Tells counters as what has come since the last time.
#[derive(Debug)]
pub(super) struct Teller {
    form: StatsdForm,
    before: Stand,
}

impl Teller {
    pub(super) const fn new(form: StatsdForm) -> Self {
        Self {
            form,
            before: Stand::new(),
        }
    }

    /// All figures as datagrams, and what to give to [`Self::told`] once they are sent.
    pub(super) fn tell(&self, families: &[Family]) -> (Vec<String>, Stand) {
        let (mut datagrams, mut stand) = (Vec::new(), Stand::new());
        for family in families {
            for sample in &family.samples {
                self.sample(family, sample, &mut datagrams, &mut stand);
            }
        }
        (datagrams, stand)
    }

    /// Counters are told from here on the next time.
    pub(super) fn told(&mut self, stand: Stand) {
        self.before = stand;
    }

    fn sample(&self, family: &Family, sample: &Sample, to: &mut Vec<String>, stand: &mut Stand) {
        let name = family.name.strip_suffix("_total").unwrap_or(&family.name);
        let mut count = |part: &str, value: f64| {
            let (name, tags) = self.named(&format!("{name}{part}"), sample);
            let key = format!("{name}{tags}");
            // It begins at zero with each process.
            let more = value - self.before.get(&key).unwrap_or(&0.0);
            stand.insert(key, value);
            if more > 0.0 {
                add(to, &format!("{name}:{more}|c{tags}"));
            }
        };
        match (&sample.value, family.kind) {
            (SampleValue::Distribution(spread), _) => {
                count("_count", real(spread.count));
                count("_sum", spread.sum);
            }
            (SampleValue::Integer(value), Kind::Counter) => count("", real(*value)),
            (SampleValue::Real(value), Kind::Counter) => count("", *value),
            (SampleValue::Integer(value), _) => {
                let (name, tags) = self.named(name, sample);
                add(to, &format!("{name}:{value}|g{tags}"));
            }
            (SampleValue::Real(value), _) => {
                let (name, tags) = self.named(name, sample);
                add(to, &format!("{name}:{value}|g{tags}"));
            }
        }
    }

    /// What stands before a value and behind it.
    fn named(&self, name: &str, sample: &Sample) -> (String, String) {
        let mut name = format!("{}{name}", self.form.prefix);
        let Some(tags) = &self.form.tags else {
            for (_, value) in &sample.labels {
                name.push('.');
                name += &plain(value, "_-");
            }
            return (name, String::new());
        };
        let common = tags.iter().map(|(name, value)| (name.as_str(), value));
        let own = sample.labels.iter().map(|(name, value)| (*name, value));
        let mut text = String::new();
        for (name, value) in common.chain(own) {
            let before = if text.is_empty() { "|#" } else { "," };
            // A tag may have more characters than a name, and none that ends it.
            let (name, value) = (plain(name, "_-./"), plain(value, "_-./:@"));
            // A String takes everything.
            _ = write!(text, "{before}{name}:{value}");
        }
        (name, text)
    }
}

/// Text with nothing in it but letters, digits and these.
fn plain(text: &str, others: &str) -> String {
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
    reason = "a server that reads this counts in the same way"
)]
const fn real(value: u64) -> f64 {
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
        let spread = Distribution {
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
                SampleValue::Distribution(spread),
            ),
        ]
    }

    #[test]
    fn counters_are_told_as_what_has_come_since_they_were_taken() {
        let tags = BTreeMap::from([("env".to_owned(), "a,b".to_owned())]);
        let mut teller = Teller::new(StatsdForm {
            prefix: "x.".to_owned(),
            tags: Some(tags),
        });
        let (datagrams, _) = teller.tell(&families(5));
        let first = "x.mqtt_messages_received:5|c|#env:a_b\n\
                     x.skein_listener_connections:7|g|#env:a_b,listener:tcp:a_b\n\
                     x.took_seconds_count:5|c|#env:a_b\n\
                     x.took_seconds_sum:0.25|c|#env:a_b";
        assert_eq!(datagrams, [first]);
        // Nobody took them.
        let (datagrams, stand) = teller.tell(&families(5));
        assert_eq!(datagrams, [first]);
        teller.told(stand);
        let (datagrams, _) = teller.tell(&families(8));
        assert!(datagrams[0].starts_with("x.mqtt_messages_received:3|c|"));
        assert!(!datagrams[0].contains("_sum"), "{datagrams:?}");
    }

    #[test]
    fn without_tags_labels_are_parts_of_names() {
        let teller = Teller::new(StatsdForm::default());
        let (datagrams, _) = teller.tell(&families(0));
        assert_eq!(
            datagrams,
            ["skein_listener_connections.tcp_a_b:7|g\ntook_seconds_sum:0.25|c"]
        );
    }

    #[test]
    fn datagrams_pass_every_network() {
        let teller = Teller::new(StatsdForm::default());
        let many: Vec<_> = (0..500).flat_map(|_| families(1)).collect();
        let (datagrams, _) = teller.tell(&many);
        assert!(datagrams.len() > 20);
        assert!(datagrams.iter().all(|it| it.len() <= DATAGRAM_BYTES_MAX));
        let lines = datagrams.iter().flat_map(|it| it.lines());
        assert_eq!(lines.count(), 2000);
    }
}
