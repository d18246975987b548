//! Topic ids: predefined for all clients, and registered for one.

use std::collections::BTreeMap;

use wire_message::TopicRef;

use super::limits::{TOPIC_BYTES_MAX, TOPICS_MAX, UNPROVEN_BYTES_MAX};
use crate::Context;

/// The highest predefined id.
const PREDEFINED_LAST: u16 = 1024;

/// The predefined topics of a gateway.
#[derive(Clone, Debug, Default)]
pub struct Predefined {
    names: BTreeMap<u16, Box<str>>,
    ids: BTreeMap<Box<str>, u16>,
}

impl Predefined {
    /// Defines an id.
    ///
    /// # Errors
    /// If the id is out of range or taken, or the topic is not a valid topic filter.
    pub fn insert(&mut self, id: u16, topic: &str) -> Result<(), String> {
        if !(1..=PREDEFINED_LAST).contains(&id) {
            return Err(format!(
                "topic id {id} is not between 1 and {PREDEFINED_LAST}"
            ));
        }
        if !crate::upstream::is_filter(topic) {
            return Err(format!("{topic:?} is not a valid topic"));
        }
        if self.names.contains_key(&id) {
            return Err(format!("topic id {id} is defined twice"));
        }
        self.names.insert(id, topic.into());
        self.ids.entry(topic.into()).or_insert(id);
        Ok(())
    }

    pub(super) fn name(&self, id: u16) -> Option<&str> {
        self.names.get(&id).map(AsRef::as_ref)
    }

    pub(super) fn id(&self, name: &str) -> Option<u16> {
        self.ids.get(name).copied()
    }
}

/// The registered topics of a client. An id is never reused.
#[derive(Debug, Default)]
pub(super) struct Topics {
    /// The distance of the first id from the predefined ones.
    offset: u16,
    /// In the order of their ids.
    entries: Vec<Entry>,
    /// Indexes of `entries`, sorted by name.
    by_name: Vec<u16>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    name: Box<str>,
    /// Whether the client has been told the id.
    is_known: bool,
}

impl Topics {
    /// An empty table for a resumed session, whose client may still use the ids of its previous table.
    /// Ids start at a random offset, so that a stale one is rejected and does not name another topic.
    pub(super) fn with_random_offset(random: u16) -> Self {
        Self {
            offset: 1024 + random % 29_000,
            ..Self::default()
        }
    }

    pub(super) fn name(&self, id: u16) -> Option<&str> {
        self.entries.get(self.index(id)?).map(|entry| &*entry.name)
    }

    /// The id of `name`, if the client knows it.
    pub(super) fn known_id(&self, name: &str) -> Option<u16> {
        let index = self.by_name[self.search(name).ok()?];
        self.entries[usize::from(index)]
            .is_known
            .then(|| self.first() + index)
    }

    /// The id of `name`, which is assigned if it has none; `None` if the table is full.
    pub(super) fn assign(&mut self, name: TopicRef<'_>, context: &Context<'_>) -> Option<u16> {
        let name = name.as_str();
        let at = match self.search(name) {
            Ok(at) => return Some(self.first() + self.by_name[at]),
            Err(at) => at,
        };
        // A client whose address is validated has unlimited anti-amplification credit.
        let bytes_max = if context.credit == usize::MAX {
            TOPIC_BYTES_MAX
        } else {
            UNPROVEN_BYTES_MAX
        };
        if self.entries.len() == TOPICS_MAX || self.bytes + name.len() > bytes_max {
            return None;
        }
        let index = u16::try_from(self.entries.len()).ok()?;
        self.bytes += name.len();
        self.entries.push(Entry {
            name: name.into(),
            is_known: false,
        });
        self.by_name.insert(at, index);
        Some(self.first() + index)
    }

    pub(super) fn set_known(&mut self, id: u16, is_known: bool) {
        if let Some(entry) = self.index(id).and_then(|index| self.entries.get_mut(index)) {
            entry.is_known = is_known;
        }
    }

    /// Makes each topic's next delivery begin with REGISTER.
    pub(super) fn set_all_unknown(&mut self) {
        for entry in &mut self.entries {
            entry.is_known = false;
        }
    }

    const fn first(&self) -> u16 {
        PREDEFINED_LAST + 1 + self.offset
    }

    fn index(&self, id: u16) -> Option<usize> {
        id.checked_sub(self.first()).map(usize::from)
    }

    fn search(&self, name: &str) -> Result<usize, usize> {
        self.by_name
            .binary_search_by(|index| (*self.entries[usize::from(*index)].name).cmp(name))
    }
}
