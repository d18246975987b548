//! The text of `changes.json`.

use core::fmt;
use core::ops::Range;
use std::sync::Arc;

use serde_json::Value;

use super::{Change, Changes, Scope};

/// Changes with their text, from which the text of the next version takes its unchanged entries.
#[derive(Debug)]
pub struct StoredChanges {
    changes: Arc<Changes>,
    text: String,
    /// Where each change is in `text`, in key order.
    entries: Vec<Range<usize>>,
}

impl StoredChanges {
    /// Encodes `changes`. The result does not depend on `former`, which only saves work.
    #[must_use]
    pub fn new(changes: Arc<Changes>, former: Option<&Self>) -> Self {
        let (text, entries) = encode(&changes, former);
        Self {
            changes,
            text,
            entries,
        }
    }

    /// The changes.
    #[must_use]
    pub const fn changes(&self) -> &Arc<Changes> {
        &self.changes
    }

    /// The changes as JSON, for [`Changes::parse`].
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    fn encoded(&self) -> impl Iterator<Item = ((&String, &Change), &str)> {
        let texts = self.entries.iter().map(|range| &self.text[range.clone()]);
        self.changes.0.iter().zip(texts)
    }
}

/// As JSON, for [`Changes::parse`].
impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode(self, None).0)
    }
}

/// The text of `changes`, and where each entry is in it.
fn encode(changes: &Changes, former: Option<&StoredChanges>) -> (String, Vec<Range<usize>>) {
    let mut text = String::with_capacity(former.map_or(0, |it| it.text.capacity()));
    let mut entries = Vec::with_capacity(changes.0.len());
    let mut known = former
        .into_iter()
        .flat_map(StoredChanges::encoded)
        .peekable();
    text.push('{');
    for entry @ (key, change) in &changes.0 {
        text.push_str(if entries.is_empty() { "\n" } else { ",\n" });
        let start = text.len();
        while known.next_if(|((other, _), _)| *other < key).is_some() {}
        match known.next_if(|(other, _)| *other == entry) {
            Some((_, encoded)) => text.push_str(encoded),
            None => text.push_str(&encode_entry(key, change)),
        }
        entries.push(start..text.len());
    }
    text.push_str(if entries.is_empty() { "}\n" } else { "\n}\n" });
    (text, entries)
}

fn encode_entry(key: &str, change: &Change) -> String {
    let scope = match change.scope {
        Scope::Inherited => None,
        Scope::Node => Some("node".to_owned()),
        Scope::Cluster(lineage) => Some(format!("cluster:{lineage:x}")),
    };
    let scope = scope.map_or_default(|it| format!("\n    \"scope\": \"{it}\","));
    let [key, at, by, value] = [key, &change.at, &change.by, &change.value].map(Value::from);
    format!(
        "  {key}: {{\n    \"at\": {at},\n    \"by\": {by},{scope}\n    \"value\": {value}\n  }}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, value: &str) -> (String, Change) {
        let change = Change {
            value: value.to_owned(),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            scope: Scope::Node,
        };
        (key.to_owned(), change)
    }

    #[test]
    fn only_new_and_changed_entries_are_encoded() {
        let before = Changes((0..1000).map(|it| entry(&format!("m{it}"), "1")).collect());
        let mut after = before.clone();
        after
            .0
            .extend(["a", "m5", "m5x", "z"].map(|key| entry(key, "\"2\"")));
        after
            .0
            .retain(|key, _| !["m0", "m6", "m999"].contains(&key.as_str()));
        after.0.get_mut("m7").unwrap().scope = Scope::Cluster(7);
        let mut former = StoredChanges::new(Arc::new(before), None);
        // An entry that is copied keeps this mark.
        former.text = former.text.replace("ada", "ADA");
        let next = StoredChanges::new(Arc::new(after.clone()), Some(&former));
        assert_eq!(next.text().matches("ada").count(), 5);
        let text = next.text().replace("ADA", "ada");
        assert_eq!(text, after.to_string());
        assert_eq!(Changes::parse(&text), Some(after));
    }
}
