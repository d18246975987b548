//! A topic trie that finds the first matching rule without scanning all rules.
//!
//! A node can have two leaves: rules for topics that end there, and rules for its whole subtree.
//! Within a leaf, rules for exact user names or client IDs are indexed by name, so a lookup with
//! one rule per device costs no more than with one rule for all.

mod search;

use core::hash::{BuildHasher as _, Hasher as _};
use std::collections::BTreeMap;

use shard_engine::Principal;
use wire_message::{Seed, Table};

use super::pattern::{Level, Pattern, Placeholder};
use super::rule::{AclRule, Condition, Effect};

/// Sentinel for an absent node, leaf, rule or placeholder.
const NONE: u32 = u32::MAX;

/// The leaf for rules without a topic list, which match every topic.
const ANY_TOPIC: u32 = 0;

/// The leaf that lists every rule. Wildcard subscriptions use it, as they have no single path in
/// the trie.
const ALL_RULES: u32 = 1;

/// The topic trie of a rule list.
#[derive(Debug)]
pub(crate) struct Index {
    nodes: Vec<Node>,
    edges: Table<Edge>,
    leaves: Vec<Leaf>,
    named: Table<NamedEntries>,
    /// The placeholders that entries refer to by index.
    placeholders: Vec<Placeholder>,
}

#[derive(Debug)]
struct Node {
    /// Lowest rule index in this subtree.
    first: u32,
    /// Child node for `+`.
    plus_child: u32,
    /// Leaf for topics that end at this node.
    exact_leaf: u32,
    /// Leaf for `#`: topics that end at or below this node.
    subtree_leaf: u32,
    /// Whether the node has children for literal levels.
    has_edges: bool,
    placeholder_edges: Vec<PlaceholderEdge>,
}

/// An edge for a literal level.
#[derive(Debug)]
struct Edge {
    from: u32,
    to: u32,
    name: Box<str>,
}

/// An edge for a level that contains a placeholder.
#[derive(Debug)]
struct PlaceholderEdge {
    before: Box<str>,
    placeholder: Placeholder,
    after: Box<str>,
    to: u32,
}

/// The rules that share a topic pattern.
#[derive(Clone, Debug)]
struct Leaf {
    /// Lowest rule index in the leaf, including rules indexed by name.
    first: u32,
    unnamed: Box<[Entry]>,
    /// Bloom filters of the user names and client IDs that have rules in this leaf.
    users: u64,
    clients: u64,
}

/// The rules of a leaf for one name.
#[derive(Debug)]
struct NamedEntries {
    leaf: u32,
    kind: NameKind,
    name: Box<str>,
    entries: Box<[Entry]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NameKind {
    Client,
    User,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    rule: u32,
    /// A placeholder that must have no usable value for the entry to apply, or [`NONE`].
    missing_placeholder: u32,
    /// Whether reaching this entry already implies all of the rule's client conditions.
    is_unconditional: bool,
}

/// The entries by leaf and optional name, while the index is being built.
type Lists = BTreeMap<(u32, Option<(NameKind, Box<str>)>), Vec<Entry>>;

impl Index {
    pub(crate) fn new(rules: &[AclRule]) -> Self {
        let mut index = Self {
            nodes: vec![Node::new()],
            edges: Table::new(),
            leaves: vec![Leaf::new(); 2],
            named: Table::new(),
            placeholders: Vec::new(),
        };
        let mut lists = Lists::new();
        for (number, rule) in (0..).zip(rules) {
            let names = index_names(rule);
            let by_name = usize::from(names != [None]);
            let mut list = |leaf, missing_placeholder| {
                let entry = Entry {
                    rule: number,
                    missing_placeholder,
                    is_unconditional: rule.conditions.len() == by_name
                        && missing_placeholder == NONE,
                };
                for name in names.clone() {
                    let entries = lists.entry((leaf, name)).or_default();
                    if entries.last() != Some(&entry) {
                        entries.push(entry);
                    }
                }
            };
            list(ALL_RULES, NONE);
            if rule.topics.is_empty() {
                list(ANY_TOPIC, NONE);
            }
            for topic in &rule.topics {
                index.add(topic, rule.effect, number, &mut list);
            }
        }
        index.attach(lists);
        index
    }

    /// Adds a rule's topic to the trie. Calls `list` with each leaf that needs an entry, and with
    /// that entry's `missing_placeholder`.
    fn add(&mut self, topic: &Pattern, effect: Effect, rule: u32, list: &mut impl FnMut(u32, u32)) {
        let literals: Vec<Level>;
        let levels = match topic {
            // Only a wildcard subscription can equal this, and those do not use the trie.
            Pattern::Exactly(text) if text.contains(['+', '#']) => return,
            Pattern::Exactly(text) => {
                let texts = text.split('/');
                literals = texts.map(|text| Level::Literal(text.into())).collect();
                &literals
            }
            Pattern::Filter(levels) => levels,
        };
        let mut at = 0;
        self.update_first(at, rule);
        for level in levels {
            at = match level {
                Level::MultiWildcard => {
                    list(self.leaf(at, true), NONE);
                    return;
                }
                Level::SingleWildcard => self.wildcard_child(at),
                Level::Literal(name) => self.literal_child(at, name),
                Level::Placeholder(before, placeholder, after) => {
                    if effect == Effect::Deny {
                        let missing_placeholder = self.intern_placeholder(placeholder);
                        list(self.leaf(at, true), missing_placeholder);
                    }
                    self.placeholder_child(at, before, placeholder, after)
                }
            };
            self.update_first(at, rule);
        }
        list(self.leaf(at, false), NONE);
    }

    /// Returns the index of a placeholder, adding it if it is new.
    fn intern_placeholder(&mut self, placeholder: &Placeholder) -> u32 {
        let mut all = self.placeholders.iter();
        let known = all.position(|known| known == placeholder);
        to_u32(known.unwrap_or_else(|| {
            self.placeholders.push(placeholder.clone());
            self.placeholders.len() - 1
        }))
    }

    fn update_first(&mut self, node: u32, rule: u32) {
        let first = &mut self.nodes[node as usize].first;
        *first = rule.min(*first);
    }

    /// Returns a node's subtree leaf or exact leaf, creating it if necessary.
    fn leaf(&mut self, node: u32, is_subtree: bool) -> u32 {
        let next = to_u32(self.leaves.len());
        let node = &mut self.nodes[node as usize];
        let leaf = if is_subtree {
            &mut node.subtree_leaf
        } else {
            &mut node.exact_leaf
        };
        if *leaf == NONE {
            *leaf = next;
            self.leaves.push(Leaf::new());
        }
        *leaf
    }

    fn new_node(&mut self) -> u32 {
        self.nodes.push(Node::new());
        to_u32(self.nodes.len() - 1)
    }

    fn wildcard_child(&mut self, from: u32) -> u32 {
        if self.nodes[from as usize].plus_child == NONE {
            self.nodes[from as usize].plus_child = self.new_node();
        }
        self.nodes[from as usize].plus_child
    }

    fn literal_child(&mut self, from: u32, name: &str) -> u32 {
        if let Some(to) = self.edge(from, name.as_bytes()) {
            return to;
        }
        let to = self.new_node();
        self.nodes[from as usize].has_edges = true;
        let edge = Edge {
            from,
            to,
            name: name.into(),
        };
        let rehash = |edge: &Edge| hash(edge.from, edge.name.as_bytes());
        let key = hash(from, name.as_bytes());
        self.edges.insert_unique(key, edge, rehash);
        to
    }

    fn placeholder_child(
        &mut self,
        from: u32,
        before: &str,
        placeholder: &Placeholder,
        after: &str,
    ) -> u32 {
        let same = |edge: &&PlaceholderEdge| {
            (&*edge.before, &edge.placeholder, &*edge.after) == (before, placeholder, after)
        };
        if let Some(edge) = self.nodes[from as usize]
            .placeholder_edges
            .iter()
            .find(same)
        {
            return edge.to;
        }
        let to = self.new_node();
        self.nodes[from as usize]
            .placeholder_edges
            .push(PlaceholderEdge {
                before: before.into(),
                placeholder: placeholder.clone(),
                after: after.into(),
                to,
            });
        to
    }

    /// Moves the entry lists into their leaves.
    fn attach(&mut self, lists: Lists) {
        for ((leaf, name), entries) in lists {
            let target = &mut self.leaves[leaf as usize];
            target.first = target.first.min(entries[0].rule);
            let entries = entries.into();
            let Some((kind, name)) = name else {
                target.unnamed = entries;
                continue;
            };
            match kind {
                NameKind::Client => target.clients |= bloom_bit(&name),
                NameKind::User => target.users |= bloom_bit(&name),
            }
            let key = hash(leaf, name.as_bytes());
            let named = NamedEntries {
                leaf,
                kind,
                name,
                entries,
            };
            let rehash = |named: &NamedEntries| hash(named.leaf, named.name.as_bytes());
            self.named.insert_unique(key, named, rehash);
        }
    }

    fn edge(&self, from: u32, name: &[u8]) -> Option<u32> {
        let same = |edge: &Edge| edge.from == from && edge.name.as_bytes() == name;
        let edge = self.edges.find(hash(from, name), same)?;
        Some(edge.to)
    }

    /// A leaf's entries for one user name or client ID.
    fn named(&self, leaf: u32, kind: NameKind, name: &str) -> Option<&[Entry]> {
        let same =
            |named: &NamedEntries| named.leaf == leaf && named.kind == kind && *named.name == *name;
        let named = self.named.find(hash(leaf, name.as_bytes()), same)?;
        Some(&named.entries)
    }
}

impl Node {
    const fn new() -> Self {
        Self {
            first: NONE,
            plus_child: NONE,
            exact_leaf: NONE,
            subtree_leaf: NONE,
            has_edges: false,
            placeholder_edges: Vec::new(),
        }
    }

    const fn has_children(&self) -> bool {
        self.has_edges || self.plus_child != NONE || !self.placeholder_edges.is_empty()
    }
}

impl Leaf {
    fn new() -> Self {
        Self {
            first: NONE,
            unnamed: Box::default(),
            users: 0,
            clients: 0,
        }
    }
}

impl PlaceholderEdge {
    /// Whether a topic level equals this edge with the client's value substituted.
    fn matches(&self, level: &[u8], principal: &Principal<'_>) -> bool {
        self.placeholder
            .matches_level(level, &self.before, &self.after, principal)
    }
}

/// The exact names to index a rule under, or a single `None` if it must be tried for every client.
fn index_names(rule: &AclRule) -> Vec<Option<(NameKind, Box<str>)>> {
    let listed = rule
        .conditions
        .iter()
        .find_map(|condition| match condition {
            Condition::Client(names) if names.patterns.is_empty() => {
                Some((NameKind::Client, names))
            }
            Condition::User(names) if names.patterns.is_empty() => Some((NameKind::User, names)),
            Condition::Address(_)
            | Condition::Anonymous
            | Condition::Attribute(..)
            | Condition::Client(_)
            | Condition::Listener(_)
            | Condition::User(_)
            | Condition::Zone(_) => None,
        });
    let Some((kind, names)) = listed else {
        return vec![None];
    };
    let names = names.exact.iter();
    names.map(|name| Some((kind, name.clone()))).collect()
}

/// A name's bit in a leaf's Bloom filter. If the leaf has few names, most misses need no hashing.
fn bloom_bit(name: &str) -> u64 {
    let last = name.as_bytes().last().copied().unwrap_or_default();
    1 << ((usize::from(last) + name.len() * 8) % 64)
}

/// A fixed seed is safe: names come from the operator, so clients cannot flood a bucket.
fn hash(seed: u32, name: &[u8]) -> u64 {
    let mut hasher = Seed(u64::from(seed)).build_hasher();
    hasher.write(name);
    hasher.finish()
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).expect("an index of rules fits into memory")
}
