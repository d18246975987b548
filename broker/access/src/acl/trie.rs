//! A copy-on-write hash map for snapshots that change one entry at a time.

use core::borrow::Borrow;
use core::hash::{BuildHasher as _, Hash};
use std::sync::Arc;

use wire_message::Seed;

/// Bits of the hash that select a child.
const BITS: u32 = 4;

/// Entries in a leaf. Full: it becomes a branch.
const LEAF_ENTRIES_MAX: usize = 32;

/// A hash trie. A clone shares all nodes, and an update copies only those on the path to its entry.
#[derive(Clone, Debug)]
pub(super) struct HashTrie<K, V>(Option<Arc<Node<K, V>>>);

#[derive(Clone, Debug)]
enum Node<K, V> {
    Branch(Box<[HashTrie<K, V>; 1 << BITS]>),
    Leaf(Vec<(u64, K, V)>),
}

impl<K, V> Default for HashTrie<K, V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<K: Clone + Eq + Hash, V: Clone> HashTrie<K, V> {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn find<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = self.0.as_deref()?;
        let (hash, mut shift) = (hash(key), 0);
        loop {
            match node {
                Node::Branch(children) => node = children[child(hash, shift)].0.as_deref()?,
                Node::Leaf(entries) => {
                    let mut entries = entries.iter();
                    let entry = entries.find(|it| it.0 == hash && it.1.borrow() == key);
                    return entry.map(|(_, _, value)| value);
                }
            }
            shift += BITS;
        }
    }

    /// Inserts or replaces an entry. `None` removes it.
    pub(super) fn set(&mut self, key: K, value: Option<V>) {
        self.set_at(0, hash(&key), key, value);
    }

    /// Visits the entries in unspecified order.
    pub(super) fn for_each(&self, visit: &mut impl FnMut(&K, &V)) {
        match self.0.as_deref() {
            Some(Node::Branch(children)) => children.iter().for_each(|it| it.for_each(visit)),
            Some(Node::Leaf(entries)) => entries.iter().for_each(|it| visit(&it.1, &it.2)),
            None => {}
        }
    }

    fn set_at(&mut self, shift: u32, hash: u64, key: K, value: Option<V>) {
        let empty = || Arc::new(Node::Leaf(Vec::new()));
        match Arc::make_mut(self.0.get_or_insert_with(empty)) {
            Node::Branch(children) => {
                children[child(hash, shift)].set_at(shift + BITS, hash, key, value);
                if children.iter().all(Self::is_empty) {
                    self.0 = None;
                }
            }
            Node::Leaf(entries) => {
                entries.retain(|it| it.0 != hash || it.1 != key);
                if let Some(value) = value {
                    entries.reserve_exact(1);
                    entries.push((hash, key, value));
                }
                if entries.is_empty() {
                    self.0 = None;
                } else if entries.len() > LEAF_ENTRIES_MAX && shift < u64::BITS {
                    let entries = core::mem::take(entries);
                    self.0 = Some(Arc::new(Node::Branch(Box::default())));
                    for (hash, key, value) in entries {
                        self.set_at(shift, hash, key, Some(value));
                    }
                }
            }
        }
    }
}

/// A fixed seed is safe: only operators insert keys, so clients cannot flood a leaf.
fn hash(key: &(impl Hash + ?Sized)) -> u64 {
    Seed(0).hash_one(key)
}

const fn child(hash: u64, shift: u32) -> usize {
    (hash << shift >> (u64::BITS - BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_copies_little_and_leaves_earlier_snapshots_alone() {
        let mut trie = HashTrie::<Arc<str>, u32>::default();
        let keys = || (0..50_000).map(|number| (Arc::from(format!("device-{number}")), number));
        keys().for_each(|(key, number)| trie.set(key, Some(number)));
        let before = trie.clone();
        let copied = allocation_counter::measure(|| trie.set("device-7".into(), Some(0)));
        assert!(copied.bytes_total < 4096, "{copied:?}");
        assert_eq!(trie.find("device-7"), Some(&0));
        keys().for_each(|(key, _)| trie.set(key, None));
        assert!(trie.is_empty());
        assert!(keys().all(|(key, number)| before.find(&key) == Some(&number)));
        assert_eq!(before.find("device"), None);
    }
}
