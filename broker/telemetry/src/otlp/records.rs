//! Encodes log records for OTLP.

use core::fmt;
use std::time::SystemTime;

use serde_json::{Value, json};
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

use super::{attribute, nanoseconds};

/// A log record.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) time: SystemTime,
    pub(super) level: Level,
    /// The module that logged it.
    pub(super) target: String,
    pub(super) message: String,
    pub(super) fields: Vec<(&'static str, Value)>,
}

impl Record {
    /// Captures a `tracing` event.
    pub(super) fn of(event: &Event<'_>, time: SystemTime) -> Self {
        let metadata = event.metadata();
        let mut record = Self {
            time,
            level: *metadata.level(),
            target: metadata.target().to_owned(),
            message: String::new(),
            fields: Vec::new(),
        };
        event.record(&mut record);
        record
    }

    /// A warning that `count` records were dropped.
    pub(super) fn dropped(count: u64, time: SystemTime) -> Self {
        Self {
            time,
            level: Level::WARN,
            target: module_path!().to_owned(),
            message: "Log records were dropped".to_owned(),
            fields: vec![("code", "log_throttled".into()), ("count", count.into())],
        }
    }

    fn add(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            (name, value) => self.fields.push((name, value)),
        }
    }

    fn to_json(&self) -> Value {
        // The lowest OTLP severity number of each level.
        let severity = match self.level {
            Level::TRACE => 1,
            Level::DEBUG => 5,
            Level::INFO => 9,
            Level::WARN => 13,
            Level::ERROR => 17,
        };
        let fields = self.fields.iter();
        let fields = fields.map(|(name, value)| attribute(name, value));
        let target = attribute("code.namespace", &self.target.as_str().into());
        let time = nanoseconds(self.time);
        json!({
            "timeUnixNano": time,
            "observedTimeUnixNano": time,
            "severityNumber": severity,
            "severityText": self.level.as_str(),
            "body": { "stringValue": self.message },
            "attributes": fields.chain([target]).collect::<Vec<_>>(),
        })
    }
}

impl Visit for Record {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, format!("{value:?}").into());
    }
}

/// Builds the export request.
pub(super) fn request(records: &[Record], resource: &Value) -> Value {
    let records: Vec<_> = records.iter().map(Record::to_json).collect();
    let scope = json!({ "scope": { "name": "skein" }, "logRecords": records });
    json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [scope] }] })
}
