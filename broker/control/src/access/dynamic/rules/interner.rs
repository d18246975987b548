//! Sharing of parsed rule lists, so that a user's rules take memory once, however many connections it has.

use std::sync::{Arc, Mutex, Weak};

use broker_access::ParsedRules;
use ring::digest::{SHA256, digest};
use wire_message::Map;

use super::record::decode;
use crate::sync::locked;

/// The table has room for at least this many lists.
const LISTS_MIN: usize = 1024;

/// The lists that are in use, by the digest of their text.
#[derive(Debug, Default)]
pub(super) struct Interner {
    /// Full: the unused entries are dropped, and the table is sized for twice the rest.
    lists: Mutex<Map<[u8; 32], Weak<ParsedRules>>>,
    empty: Arc<ParsedRules>,
}

impl Interner {
    /// The rules of a stored value; `None` if it is damaged.
    pub(super) fn parse(&self, text: &[u8]) -> Option<Arc<ParsedRules>> {
        if text.is_empty() {
            return Some(Arc::clone(&self.empty));
        }
        let key: [u8; 32] = digest(&SHA256, text).as_ref().try_into().ok()?;
        if let Some(known) = locked(&self.lists).get(&key).and_then(Weak::upgrade) {
            return Some(known);
        }
        let rules = Arc::new(ParsedRules::from(decode(text)?));
        let mut lists = locked(&self.lists);
        if lists.len() == lists.capacity() {
            lists.retain(|_, list| list.strong_count() > 0);
            let room = lists.len().max(LISTS_MIN);
            lists.shrink_to(2 * room);
            lists.reserve(room);
        }
        lists.insert(key, Arc::downgrade(&rules));
        Some(rules)
    }
}
