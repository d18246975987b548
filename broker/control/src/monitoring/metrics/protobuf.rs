//! The Prometheus protobuf format, which adds native histograms: length-delimited `io.prometheus.client` messages.

use prost::Message;
use shard_engine::Histogram as Buckets;

use super::{Distribution, Family, Kind, Sample, SampleValue};

/// The media type of [`protobuf`].
pub const PROTOBUF_TYPE: &str =
    "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited";

/// The native histogram schema: the base-2 logarithm of the number of buckets per doubling.
const SCHEMA: i32 = Buckets::PER_DOUBLING.ilog2().cast_signed();

/// The values of the `MetricType` enum.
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
    /// Each bucket's count, as the difference from the previous bucket.
    #[prost(sint64, repeated, tag = "13")]
    positive_delta: Vec<i64>,
}

/// A classic bucket with an explicit upper bound.
#[derive(Clone, PartialEq, Message)]
struct Bucket {
    #[prost(uint64, tag = "1")]
    cumulative_count: u64,
    #[prost(double, tag = "2")]
    upper_bound: f64,
}

/// A run of consecutive native buckets.
#[derive(Clone, PartialEq, Message)]
struct BucketSpan {
    /// The number of empty buckets since the previous span.
    #[prost(sint32, tag = "1")]
    offset: i32,
    #[prost(uint32, tag = "2")]
    length: u32,
}

/// Encodes metrics in the protobuf format.
#[must_use]
pub fn protobuf(families: &[Family]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for family in families {
        // Encoding into a `Vec` cannot fail.
        _ = MetricFamily::of(family).encode_length_delimited(&mut bytes);
    }
    bytes
}

/// Whether this `Accept` header prefers protobuf to text.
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
            reason = "the format has only floating-point values"
        )]
        let value = match &sample.value {
            SampleValue::Integer(value) => *value as f64,
            SampleValue::Real(value) => *value,
            SampleValue::Distribution(distribution) => {
                metric.histogram = Some(Histogram::of(distribution));
                return metric;
            }
        };
        let slot = match kind {
            Kind::Counter => &mut metric.counter,
            Kind::Gauge | Kind::Histogram => &mut metric.gauge,
        };
        *slot = Some(Value { value });
        metric
    }
}

impl Histogram {
    fn of(distribution: &Distribution) -> Self {
        let bucket = |(bound, count): &(f64, u64)| Bucket {
            cumulative_count: *count,
            upper_bound: *bound,
        };
        let mut histogram = Self {
            sample_count: distribution.count,
            sample_sum: distribution.sum,
            bucket: distribution.up_to.iter().map(bucket).collect(),
            ..Self::default()
        };
        let total = distribution.steps.total();
        // Native buckets are not recorded for this metric.
        if total == 0 && distribution.count > 0 {
            return histogram;
        }
        // The count and the buckets are not read atomically, and scrapers expect the buckets to add up to the count.
        histogram.sample_count = total;
        histogram.schema = SCHEMA;
        histogram.zero_threshold = Buckets::LEAST_S;
        histogram.zero_count = distribution.steps.least();
        let (mut next, mut before) = (0, 0);
        for (step, count) in distribution.steps.counts() {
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
    fn protobuf_is_used_if_the_accept_header_prefers_it() {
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
        let distribution = Distribution {
            up_to: vec![(1.0, 6)],
            count: 10,
            sum: 18.0,
            steps,
        };
        let family = |kind, value| Family {
            name: "a".to_owned(),
            kind,
            help: "What it is".to_owned(),
            samples: vec![Sample {
                labels: vec![("shard", "0".to_owned())],
                value,
            }],
        };
        let families = [
            family(Kind::Counter, SampleValue::Integer(7)),
            family(Kind::Gauge, SampleValue::Real(0.0)),
            family(Kind::Histogram, SampleValue::Distribution(distribution)),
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
        let found = histogram.metric[0].histogram.clone().expect("a histogram");
        assert_eq!((found.sample_count, found.zero_count), (10, 2));
        assert_eq!((found.schema, found.bucket[0].cumulative_count), (3, 6));
        // Half a second is the upper bound of bucket -8, and four seconds that of bucket 16.
        let spans = found.positive_span.iter();
        let spans: Vec<_> = spans.map(|span| (span.offset, span.length)).collect();
        assert_eq!(spans, [(-8, 2), (22, 1)]);
        assert_eq!(found.positive_delta, [3, -2, 3]);
    }
}
