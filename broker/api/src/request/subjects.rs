//! The names of the resources in a request body, for the audit log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_control::locked;
use serde_json::Value;

/// Bytes of names per audit entry. Full: the rest are only counted, so that a few requests can't evict all other entries.
const BYTES_MAX: usize = 1024;

/// Collects the names of the resources that one request affects. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subjects(Arc<Mutex<AuditNames>>);

/// The recorded names, and the number that were omitted.
#[derive(Debug, Default)]
pub(crate) struct AuditNames {
    pub(crate) all: Vec<String>,
    pub(crate) more: u64,
    bytes: usize,
    /// The user or key that a login is for.
    pub(crate) source: Option<String>,
}

impl AuditNames {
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
    /// Records the names in a body.
    pub(crate) fn record(&self, body: &impl Audited) {
        body.audit(&mut locked(&self.0));
    }

    /// Names the user or key that a login is for, whether it succeeds or not.
    pub(crate) fn attribute_to(&self, name: &str) {
        let name = &name[..name.floor_char_boundary(BYTES_MAX)];
        locked(&self.0).source = Some(name.to_owned());
    }

    /// Takes the recorded names.
    pub(crate) fn take(&self) -> AuditNames {
        core::mem::take(&mut *locked(&self.0))
    }
}

/// A request body that lists its resources for the audit log.
pub(crate) trait Audited {
    /// Adds the names that the path does not contain. Must never add a value that could be a secret.
    fn audit(&self, _names: &mut AuditNames) {}
}

/// Client IDs.
impl Audited for String {
    fn audit(&self, names: &mut AuditNames) {
        names.add(self);
    }
}

impl<T: Audited> Audited for Vec<T> {
    fn audit(&self, names: &mut AuditNames) {
        for item in self {
            item.audit(names);
        }
    }
}

/// Keys of the configuration.
impl Audited for BTreeMap<String, Value> {
    fn audit(&self, names: &mut AuditNames) {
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
        subjects.record(&vec!["c".repeat(500); 5]);
        let names = subjects.take();
        assert_eq!((names.all.len(), names.more), (2, 3));
    }
}
