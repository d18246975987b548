//! The format of `changes.json`: a JSON object with all changes, and then any number of appended records.
//!
//! A record is one line with an object of the same form, in which `null` removes a key.

use core::fmt;
use std::collections::BTreeMap;

use serde_json::{Deserializer, Map, Value, json};

use super::{Change, Changes, Scope};

impl Changes {
    /// Parses the file as [stored changes](Self::from_stored); `None` if it is malformed. A torn last record is ignored.
    #[must_use]
    pub fn parse(content: impl AsRef<[u8]>) -> Option<Self> {
        let content = content.as_ref();
        let mut objects = Deserializer::from_slice(content).into_iter::<Map<_, _>>();
        let mut changes = BTreeMap::new();
        apply(&mut changes, objects.next()?.ok()?)?;
        loop {
            let rest = content[objects.byte_offset()..].trim_ascii_start();
            match objects.next() {
                Some(Ok(record)) => apply(&mut changes, record)?,
                Some(Err(error)) if !is_torn(rest, &error) => return None,
                Some(Err(_)) | None => return Some(Self::from_stored(changes)),
            }
        }
    }

    /// Whether the content of the file is a single JSON value, as other tools need it.
    #[must_use]
    pub fn is_compacted(content: &[u8]) -> bool {
        serde_json::from_slice::<Value>(content).is_ok()
    }

    /// The record that turns a file with these changes into one with `next`.
    #[must_use]
    pub fn record_for(&self, next: &Self) -> String {
        let [replaced, added] = self.differences(next);
        let mut record: Map<_, _> = replaced.0.into_keys().map(|it| (it, Value::Null)).collect();
        record.extend(added.0.iter().map(encode));
        format!("{}\n", Value::Object(record))
    }
}

/// As a compacted file, for [`Changes::parse`].
impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Value::Object(self.0.iter().map(encode).collect());
        writeln!(f, "{all:#}")
    }
}

/// Applies one object of the file; `None` if it is malformed.
fn apply(changes: &mut BTreeMap<String, Change>, object: Map<String, Value>) -> Option<()> {
    for (key, entry) in object {
        if entry.is_null() {
            changes.remove(&key);
        } else {
            changes.insert(key, decode(&entry)?);
        }
    }
    Some(())
}

/// Whether the `rest` of the file is what a crash leaves of one record: its start, or zeros in place of some blocks.
fn is_torn(rest: &[u8], error: &serde_json::Error) -> bool {
    let line = rest.strip_suffix(b"\n").unwrap_or(rest);
    let is_cut = error.is_eof() && line.len() == rest.len();
    !line.contains(&b'\n') && (is_cut || line.contains(&0))
}

fn encode((key, change): (&String, &Change)) -> (String, Value) {
    let mut entry = json!({"at": change.at, "by": change.by});
    match change.scope {
        Scope::Inherited => {}
        Scope::Node => entry["scope"] = "node".into(),
        Scope::Cluster(lineage) => entry["scope"] = format!("cluster:{lineage:x}").into(),
    }
    entry["value"] = change.value.as_str().into();
    (key.clone(), entry)
}

fn decode(entry: &Value) -> Option<Change> {
    let text = |name: &str| entry[name].as_str().map(str::to_owned);
    let scope = match entry["scope"].as_str() {
        None => Scope::Inherited,
        Some("node") => Scope::Node,
        Some(other) => {
            Scope::Cluster(u64::from_str_radix(other.strip_prefix("cluster:")?, 16).ok()?)
        }
    };
    Some(Change {
        value: text("value")?,
        by: text("by")?,
        at: text("at")?,
        scope,
    })
}
