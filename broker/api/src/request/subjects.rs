//! What a change is about beyond its path: names, and what is no secret.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_control::locked;
use serde_json::Value;

/// Bytes of names that are remembered of one change. Full: the others are counted, or a few changes would push all others out.
const BYTES_MAX: usize = 1024;

/// What the body of a request names. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subjects(Arc<Mutex<Names>>);

/// Names, and how many more there were.
#[derive(Debug, Default)]
pub(crate) struct Names {
    pub(crate) all: Vec<String>,
    pub(crate) more: u64,
    bytes: usize,
}

impl Names {
    pub(crate) fn add(&mut self, name: &str) {
        self.bytes = self.bytes.saturating_add(name.len());
        if self.bytes <= BYTES_MAX {
            self.all.push(name.to_owned());
        } else {
            self.more += 1;
        }
    }
}

impl Subjects {
    /// Takes note of what a body names.
    pub(crate) fn note(&self, body: &impl Audited) {
        body.name(&mut locked(&self.0));
    }

    /// What it has named.
    pub(crate) fn take(&self) -> Names {
        core::mem::take(&mut *locked(&self.0))
    }
}

/// The body of a request that can say what it is about.
pub(crate) trait Audited {
    /// Names that, unless the path says it all. Never anything that could be a secret.
    fn name(&self, _names: &mut Names) {}
}

/// Client ids.
impl Audited for String {
    fn name(&self, names: &mut Names) {
        names.add(self);
    }
}

impl<T: Audited> Audited for Vec<T> {
    fn name(&self, names: &mut Names) {
        for one in self {
            one.name(names);
        }
    }
}

/// Keys of the configuration.
impl Audited for BTreeMap<String, Value> {
    fn name(&self, names: &mut Names) {
        for key in self.keys() {
            names.add(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_names_are_counted() {
        let subjects = Subjects::default();
        subjects.note(&vec!["c".repeat(500); 5]);
        let names = subjects.take();
        assert_eq!((names.all.len(), names.more), (2, 3));
    }
}
