//! The declared streams and queues, and the subscriptions that name them.
//!
//! A reader is a shared subscription whose interest is not announced. So mount points, the ACL and its rechecks see its
//! topic filter like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use store_model::{StreamStart, UnixMillis};
use wire_message::{FilterRef, FilterTarget};

use crate::settings::StreamDefinition;

/// The start of the group name of a stream's readers.
const GROUP_PREFIX: &str = "$stream:";

#[derive(Debug, Default)]
pub(crate) struct Catalog(BTreeMap<Arc<str>, Arc<StreamDefinition>>);

impl Catalog {
    pub(crate) fn new(definitions: &[StreamDefinition]) -> Self {
        Self(
            definitions
                .iter()
                .map(|it| (Arc::clone(&it.name), Arc::new(it.clone())))
                .collect(),
        )
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Arc<StreamDefinition>> {
        self.0.get(name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.keys()
    }

    /// Turns `$stream/<name>[@<start>][/<filter>]` and `$queue/<name>[/<filter>]` into shared subscriptions.
    pub(crate) fn canonical(&self, text: &str, mount: &str) -> Option<String> {
        let mut parts = text.strip_prefix('$')?.splitn(3, '/');
        let (prefix, name) = match (parts.next()?, parts.next()?) {
            ("stream", name) => (GROUP_PREFIX, name.split('@').next()?),
            ("queue", name) if self.find(name)?.queue.is_some() => ("", name),
            _ => return None,
        };
        let own = || unmounted(self.find(name)?.filter.as_str(), mount);
        let filter = parts.next().or_else(own).unwrap_or("#");
        if prefix.is_empty() {
            // With a filter outside the queue, it remains the ordinary `$queue/<filter>`.
            let (stored, mounted) = (&self.find(name)?.filter, [mount, filter].concat());
            if !overlap(stored.as_ref(), FilterRef::new(&mounted).ok()?) {
                return None;
            }
        }
        Some(format!("$share/{prefix}{name}/{filter}"))
    }

    /// Where a subscription starts, given its filter as sent and its user property. `None` if it must be refused.
    pub(crate) fn start(
        &self,
        text: &str,
        property: Option<&str>,
        now: UnixMillis,
    ) -> Option<StreamStart> {
        let listed = || text.strip_prefix("$share/")?.strip_prefix(GROUP_PREFIX);
        let Some(rest) = text.strip_prefix("$stream/").or_else(listed) else {
            return Some(StreamStart::Latest);
        };
        let mut parts = rest.split('/').next()?.splitn(2, '@');
        self.find(parts.next()?)?;
        parts
            .next()
            .or(property)
            .map_or(Some(StreamStart::Latest), |start| {
                StreamStart::parse(start, now)
            })
    }

    /// The name that a subscription reads, and whether it consumes a queue.
    pub(crate) fn source(&self, target: FilterTarget<'_>) -> Option<(Arc<str>, bool)> {
        let FilterTarget::Shared(group, filter) = target else {
            return None;
        };
        if let Some(name) = group.as_str().strip_prefix(GROUP_PREFIX) {
            return Some((name.into(), false));
        }
        let found = self.find(group.as_str())?;
        (found.queue.is_some() && overlap(found.filter.as_ref(), filter))
            .then(|| (Arc::clone(&found.name), true))
    }
}

pub(crate) fn is_stream_group(group: &str) -> bool {
    group.starts_with(GROUP_PREFIX)
}

/// The levels of a filter below a mount point.
fn unmounted<'a>(mut filter: &'a str, mount: &str) -> Option<&'a str> {
    for level in mount.split_inclusive('/') {
        filter = filter
            .strip_prefix(level)
            .or_else(|| filter.strip_prefix("+/"))?;
    }
    Some(filter)
}

/// Whether a topic can match both filters.
fn overlap(one: FilterRef<'_>, other: FilterRef<'_>) -> bool {
    let (mut one, mut other) = (one.levels(), other.levels());
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(left), Some(right)) if left == right || left == "+" || right == "+" => {}
            _ => return false,
        }
    }
}
