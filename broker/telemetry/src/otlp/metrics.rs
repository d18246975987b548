//! Encodes metrics for OTLP.

use std::time::SystemTime;

use broker_control::metrics::{Family, Kind, Sample, SampleValue};
use serde_json::{Value, json};

use super::{attribute, nanoseconds};

/// OTLP's cumulative aggregation temporality.
const CUMULATIVE: u8 = 2;

/// Builds the export request. `span` runs from process start to now.
pub(super) fn request(
    families: &[Family],
    resource: &Value,
    span: (SystemTime, SystemTime),
) -> Value {
    let span = (nanoseconds(span.0), nanoseconds(span.1));
    let nonempty = families.iter().filter(|family| !family.samples.is_empty());
    let metrics: Vec<_> = nonempty.map(|family| metric(family, &span)).collect();
    let scope = json!({ "scope": { "name": "skein" }, "metrics": metrics });
    json!({ "resourceMetrics": [{ "resource": resource, "scopeMetrics": [scope] }] })
}

fn metric(family: &Family, span: &(String, String)) -> Value {
    let points = family.samples.iter().map(|sample| point(sample, span));
    let points: Vec<_> = points.collect();
    let (form, data) = match family.kind {
        Kind::Counter => (
            "sum",
            json!({ "aggregationTemporality": CUMULATIVE, "isMonotonic": true, "dataPoints": points }),
        ),
        Kind::Gauge => ("gauge", json!({ "dataPoints": points })),
        Kind::Histogram => (
            "histogram",
            json!({ "aggregationTemporality": CUMULATIVE, "dataPoints": points }),
        ),
    };
    // Prometheus exporters add the suffix again.
    let name = family.name.strip_suffix("_total").unwrap_or(&family.name);
    let unit = match name.rsplit('_').next() {
        Some("bytes") => "By",
        Some("seconds") => "s",
        _ => "",
    };
    json!({ "name": name, "description": family.help, "unit": unit, form: data })
}

fn point(sample: &Sample, (start, now): &(String, String)) -> Value {
    let labels = sample.labels.iter();
    let labels: Vec<_> = labels
        .map(|(name, text)| attribute(name, &text.as_str().into()))
        .collect();
    let mut point =
        json!({ "attributes": labels, "startTimeUnixNano": start, "timeUnixNano": now });
    match &sample.value {
        SampleValue::Integer(value) => point["asInt"] = value.to_string().into(),
        SampleValue::Real(value) => point["asDouble"] = (*value).into(),
        SampleValue::Distribution(histogram) => {
            // Prometheus buckets are cumulative; OTLP buckets are not.
            let (mut counts, mut before) = (Vec::new(), 0);
            let bounds = histogram.up_to.iter().map(|(_, count)| *count);
            for count in bounds.chain([histogram.count]) {
                counts.push(count.saturating_sub(before).to_string());
                before = count;
            }
            let bounds: Vec<_> = histogram.up_to.iter().map(|(bound, _)| *bound).collect();
            point["bucketCounts"] = counts.into();
            point["explicitBounds"] = bounds.into();
            point["count"] = histogram.count.to_string().into();
            point["sum"] = histogram.sum.into();
        }
    }
    point
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use broker_control::metrics::Distribution;
    use shard_engine::Histogram;

    use super::*;

    #[test]
    fn metrics_are_encoded_as_otlp_json() {
        let sample = |value| Sample {
            labels: vec![("shard", "0".to_owned())],
            value,
        };
        let family = |name: &str, kind, value| Family {
            name: name.to_owned(),
            kind,
            help: "What it is".to_owned(),
            samples: vec![sample(value)],
        };
        let histogram = Distribution {
            up_to: vec![(0.1, 2), (0.5, 5)],
            count: 6,
            sum: 1.5,
            steps: Histogram::default(),
        };
        let empty = Family {
            samples: Vec::new(),
            ..family("none", Kind::Gauge, SampleValue::Integer(0))
        };
        let families = [
            family(
                "sent_bytes_total",
                Kind::Counter,
                SampleValue::Integer(u64::MAX),
            ),
            family("up_seconds", Kind::Gauge, SampleValue::Real(2.5)),
            family(
                "took_seconds",
                Kind::Histogram,
                SampleValue::Distribution(histogram),
            ),
            empty,
        ];
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let body = request(&families, &json!({}), (at(1), at(2)));
        let metrics = &body["resourceMetrics"][0]["scopeMetrics"][0]["metrics"];
        let labels = json!([{ "key": "shard", "value": { "stringValue": "0" } }]);
        let (start, now) = ("1000000000", "2000000000");
        let expected = json!([
            { "name": "sent_bytes", "description": "What it is", "unit": "By", "sum": {
                "aggregationTemporality": 2, "isMonotonic": true, "dataPoints": [{ "attributes": labels,
                "startTimeUnixNano": start, "timeUnixNano": now, "asInt": "18446744073709551615" }] } },
            { "name": "up_seconds", "description": "What it is", "unit": "s", "gauge": { "dataPoints": [{
                "attributes": labels, "startTimeUnixNano": start, "timeUnixNano": now, "asDouble": 2.5 }] } },
            { "name": "took_seconds", "description": "What it is", "unit": "s", "histogram": {
                "aggregationTemporality": 2, "dataPoints": [{ "attributes": labels, "startTimeUnixNano": start,
                "timeUnixNano": now, "bucketCounts": ["2", "3", "1"], "explicitBounds": [0.1, 0.5], "count": "6",
                "sum": 1.5 }] } },
        ]);
        assert_eq!(*metrics, expected);
    }
}
