//! Figures in Prometheus' binary form, in which histograms are native ones, too: `io.prometheus.client`, each family behind its
//! length.

use prost::Message;
use shard_engine::Histogram as Buckets;

use super::{Distribution, Family, Kind, Sample, SampleValue};

/// The media type of [`protobuf`].
pub const PROTOBUF_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

/// Steps from a number to its double, as the power of two that there are.
const SCHEMA: i32 = Buckets::PER_DOUBLING.ilog2().cast_signed();

/// The numbers that kinds of figures have there.
const COUNTER: i32 = 0;
const GAUGE: i32 = 1;
const HISTOGRAM: i32 = 4;

#[derive(Clone, PartialEq, Message)]
struct MetricFamily {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    help: String,
    #[prost(int32, tag = "3")]
    kind: i32,
    #[prost(message, repeated, tag = "4")]
    metric: Vec<Metric>,
}

#[derive(Clone, PartialEq, Message)]
struct Metric {
    #[prost(message, repeated, tag = "1")]
    label: Vec<LabelPair>,
    #[prost(message, optional, tag = "2")]
    gauge: Option<Value>,
    #[prost(message, optional, tag = "3")]
    counter: Option<Value>,
    #[prost(message, optional, tag = "7")]
    histogram: Option<Histogram>,
}

#[derive(Clone, PartialEq, Message)]
struct LabelPair {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

/// A `Gauge` or a `Counter`.
#[derive(Clone, PartialEq, Message)]
struct Value {
    #[prost(double, tag = "1")]
    value: f64,
}

#[derive(Clone, PartialEq, Message)]
struct Histogram {
    #[prost(uint64, tag = "1")]
    sample_count: u64,
    #[prost(double, tag = "2")]
    sample_sum: f64,
    #[prost(message, repeated, tag = "3")]
    bucket: Vec<Bucket>,
    #[prost(sint32, tag = "5")]
    schema: i32,
    #[prost(double, tag = "6")]
    zero_threshold: f64,
    #[prost(uint64, tag = "7")]
    zero_count: u64,
    #[prost(message, repeated, tag = "12")]
    positive_span: Vec<BucketSpan>,
    /// How many more, or less, there are in a bucket than in the one before.
    #[prost(sint64, repeated, tag = "13")]
    positive_delta: Vec<i64>,
}

/// A bucket with a bound of its own.
#[derive(Clone, PartialEq, Message)]
struct Bucket {
    #[prost(uint64, tag = "1")]
    cumulative_count: u64,
    #[prost(double, tag = "2")]
    upper_bound: f64,
}

/// Native buckets one after the other.
#[derive(Clone, PartialEq, Message)]
struct BucketSpan {
    /// Empty ones between the last of the span before and the first of this.
    #[prost(sint32, tag = "1")]
    offset: i32,
    #[prost(uint32, tag = "2")]
    length: u32,
}

/// All figures in that form.
#[must_use]
pub fn protobuf(families: &[Family]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for family in families {
        // A vector takes everything.
        _ = MetricFamily::of(family).encode_length_delimited(&mut bytes);
    }
    bytes
}

/// Whether somebody with this `Accept` has that rather than text.
#[must_use]
pub fn wants_protobuf(accept: &str) -> bool {
    let (mut binary, mut text) = (0.0, 0.0);
    for range in accept.split(',') {
        let mut parts = range.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let parameters: Vec<_> = parts.filter_map(|part| part.split_once('=')).collect();
        let parameter = |name: &str| {
            let mut found = parameters.iter().filter(|(known, _)| *known == name);
            found.next().map(|(_, value)| value.trim_matches('"'))
        };
        let weight = parameter("q").map_or(Ok(1.0), str::parse::<f64>);
        let weight = weight.unwrap_or(0.0);
        match kind {
            "application/vnd.google.protobuf" => {
                let is_ours = parameter("proto") == Some("io.prometheus.client.MetricFamily")
                    && parameter("encoding") == Some("delimited");
                binary = if is_ours { weight } else { binary };
            }
            "text/plain" | "text/*" | "*/*" => text = weight.max(text),
            _ => {}
        }
    }
    binary > 0.0 && binary >= text
}

impl MetricFamily {
    fn of(family: &Family) -> Self {
        let kind = match family.kind {
            Kind::Counter => COUNTER,
            Kind::Gauge => GAUGE,
            Kind::Histogram => HISTOGRAM,
        };
        let samples = family.samples.iter();
        Self {
            name: family.name.clone(),
            help: family.help.clone(),
            kind,
            metric: samples.map(|it| Metric::of(family.kind, it)).collect(),
        }
    }
}

impl Metric {
    fn of(kind: Kind, sample: &Sample) -> Self {
        let label = |(name, value): &(&'static str, String)| LabelPair {
            name: (*name).to_owned(),
            value: value.clone(),
        };
        let mut metric = Self {
            label: sample.labels.iter().map(label).collect(),
            ..Self::default()
        };
        #[expect(
            clippy::cast_precision_loss,
            reason = "there are no other numbers there"
        )]
        let value = match &sample.figure {
            SampleValue::Whole(value) => *value as f64,
            SampleValue::Real(value) => *value,
            SampleValue::Distribution(spread) => {
                metric.histogram = Some(Histogram::of(spread));
                return metric;
            }
        };
        let place = match kind {
            Kind::Counter => &mut metric.counter,
            Kind::Gauge | Kind::Histogram => &mut metric.gauge,
        };
        *place = Some(Value { value });
        metric
    }
}

impl Histogram {
    fn of(spread: &Distribution) -> Self {
        let bucket = |(bound, count): &(f64, u64)| Bucket {
            cumulative_count: *count,
            upper_bound: *bound,
        };
        let mut histogram = Self {
            sample_count: spread.count,
            sample_sum: spread.sum,
            bucket: spread.up_to.iter().map(bucket).collect(),
            ..Self::default()
        };
        let total = spread.steps.total();
        // Nobody has told them apart.
        if total == 0 && spread.count > 0 {
            return histogram;
        }
        // Both are counted one after the other, and read meanwhile. Whoever reads this adds the steps up.
        histogram.sample_count = total;
        histogram.schema = SCHEMA;
        histogram.zero_threshold = Buckets::LEAST_S;
        histogram.zero_count = spread.steps.least();
        let (mut next, mut before) = (0, 0);
        for (step, count) in spread.steps.counts() {
            match histogram.positive_span.last_mut() {
                Some(span) if step == next => span.length += 1,
                _ => histogram.positive_span.push(BucketSpan {
                    offset: step - next,
                    length: 1,
                }),
            }
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            histogram.positive_delta.push(count - before);
            (next, before) = (step + 1, count);
        }
        histogram
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    const NATIVE: &str = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited";

    #[test]
    fn the_binary_form_is_for_who_accepts_it() {
        let text = "text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        assert!(wants_protobuf(&format!("{NATIVE},{text}")));
        assert!(wants_protobuf(&format!("{text}, {NATIVE};q=0.7")));
        assert!(!wants_protobuf(&format!("{text},{NATIVE};q=0.3")));
        assert!(!wants_protobuf(&format!("{NATIVE};q=0")));
        assert!(!wants_protobuf(&NATIVE.replace("delimited", "text")));
        for other in [
            "",
            "*/*",
            text,
            "application/openmetrics-text;version=1.0.0",
        ] {
            assert!(!wants_protobuf(other), "{other}");
        }
    }

    #[test]
    fn histograms_have_buckets_of_both_kinds() {
        let mut steps = Buckets::default();
        for (took_ms, times) in [(0, 2), (500, 3), (510, 1), (4000, 4)] {
            steps.count(Duration::from_millis(took_ms), times);
        }
        let spread = Distribution {
            up_to: vec![(1.0, 6)],
            count: 10,
            sum: 18.0,
            steps,
        };
        let figure = |kind, figure| Family {
            name: "a".to_owned(),
            kind,
            help: "What it is".to_owned(),
            samples: vec![Sample {
                labels: vec![("shard", "0".to_owned())],
                figure,
            }],
        };
        let families = [
            figure(Kind::Counter, SampleValue::Whole(7)),
            figure(Kind::Gauge, SampleValue::Real(0.0)),
            figure(Kind::Histogram, SampleValue::Distribution(spread)),
        ];
        let bytes = protobuf(&families);
        let mut rest = &bytes[..];
        let mut next = || MetricFamily::decode_length_delimited(&mut rest).expect("valid");
        let [counter, gauge, histogram] = [next(), next(), next()];
        assert!(rest.is_empty());
        assert_eq!((&*counter.name, counter.kind), ("a", COUNTER));
        assert_eq!(counter.metric[0].label[0].name, "shard");
        assert_eq!(counter.metric[0].counter, Some(Value { value: 7.0 }));
        assert_eq!(gauge.metric[0].gauge, Some(Value { value: 0.0 }));
        let found = histogram.metric[0].histogram.clone().expect("it is one");
        assert_eq!((found.sample_count, found.zero_count), (10, 2));
        assert_eq!((found.schema, found.bucket[0].cumulative_count), (3, 6));
        // Half a second ends the step -8, and four seconds the step 16.
        let spans = found.positive_span.iter();
        let spans: Vec<_> = spans.map(|span| (span.offset, span.length)).collect();
        assert_eq!(spans, [(-8, 2), (22, 1)]);
        assert_eq!(found.positive_delta, [3, -2, 3]);
    }
}
