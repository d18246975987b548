//! Rules by topic: the first that fits a topic is found without trying the others.
//!
//! A tree of levels. At its leaves stand the rules for the topics that end there or go on below; those
//! for users or clients by name are listed under the name, so that a rule for each device costs no
//! more than one for all.

mod search;

use core::hash::{BuildHasher as _, Hasher as _};
use std::collections::BTreeMap;

use shard_engine::Principal;
use wire_message::{Seed, Table};

use super::pattern::{Level, Pattern, Placeholder};
use super::rule::{AclRule, Condition, Effect};

/// Where nothing is.
const NONE: u32 = u32::MAX;

/// The leaf of rules for all topics.
const EVERYWHERE: u32 = 0;

/// The leaf of all rules, for subscriptions with wildcards, which have no one place in the tree.
const ALL: u32 = 1;

/// Rules by topic.
#[derive(Debug)]
pub(crate) struct Index {
    nodes: Vec<Node>,
    edges: Table<Edge>,
    leaves: Vec<Leaf>,
    named: Table<Named>,
    /// Those that entries name.
    placeholders: Vec<Placeholder>,
}

#[derive(Debug)]
struct Node {
    /// The first rule at or below the node.
    first: u32,
    /// Below `+`.
    one: u32,
    /// Topics that end here.
    here: u32,
    /// Topics that end here or go on.
    rest: u32,
    /// Whether there are edges with names.
    has_edges: bool,
    filled: Vec<Filled>,
}

/// From a node to the one below a name.
#[derive(Debug)]
struct Edge {
    from: u32,
    to: u32,
    name: Box<str>,
}

/// From a node to the one below a placeholder.
#[derive(Debug)]
struct Filled {
    before: Box<str>,
    placeholder: Placeholder,
    after: Box<str>,
    to: u32,
}

/// The rules for some topics.
#[derive(Clone, Debug)]
struct Leaf {
    /// The first rule, whomever it is for.
    first: u32,
    common: Box<[Entry]>,
    /// The marks of those names under which some are listed, of users and of clients.
    users: u64,
    clients: u64,
}

/// The rules of a leaf for one name.
#[derive(Debug)]
struct Named {
    leaf: u32,
    kind: Kind,
    name: Box<str>,
    entries: Box<[Entry]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Client,
    User,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    rule: u32,
    /// Only if the client has nothing to put into this placeholder; [`NONE`]: always.
    unfilled: u32,
    /// Whether it fits everybody who comes to this list, if it is about what he wants to do.
    is_sure: bool,
}

/// What a leaf lists while the index is built: by name, and for everybody.
type Lists = BTreeMap<(u32, Option<(Kind, Box<str>)>), Vec<Entry>>;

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
            let names = listed_under(rule);
            let by_name = usize::from(names != [None]);
            let mut list = |leaf, unfilled| {
                let entry = Entry {
                    rule: number,
                    unfilled,
                    is_sure: rule.who.len() == by_name && unfilled == NONE,
                };
                for name in names.clone() {
                    let entries = lists.entry((leaf, name)).or_default();
                    if entries.last() != Some(&entry) {
                        entries.push(entry);
                    }
                }
            };
            list(ALL, NONE);
            if rule.topics.is_empty() {
                list(EVERYWHERE, NONE);
            }
            for topic in &rule.topics {
                index.add(topic, rule.effect, number, &mut list);
            }
        }
        index.hang(lists);
        index
    }

    fn add(&mut self, topic: &Pattern, effect: Effect, rule: u32, list: &mut impl FnMut(u32, u32)) {
        let exactly: Vec<Level>;
        let levels = match topic {
            // Only a subscription can be that.
            Pattern::Exactly(text) if text.contains(['+', '#']) => return,
            Pattern::Exactly(text) => {
                let texts = text.split('/');
                exactly = texts.map(|text| Level::Literal(text.into())).collect();
                &exactly
            }
            Pattern::Filter(levels) => levels,
        };
        let mut at = 0;
        self.note_first(at, rule);
        for level in levels {
            at = match level {
                Level::Rest => {
                    list(self.leaf(at, true), NONE);
                    return;
                }
                Level::One => self.below_one(at),
                Level::Literal(name) => self.below(at, name),
                Level::Filled(before, placeholder, after) => {
                    if effect == Effect::Deny {
                        let unfilled = self.number_of(placeholder);
                        list(self.leaf(at, true), unfilled);
                    }
                    self.below_filled(at, before, placeholder, after)
                }
            };
            self.note_first(at, rule);
        }
        list(self.leaf(at, false), NONE);
    }

    /// The place of a placeholder in the list of all.
    fn number_of(&mut self, placeholder: &Placeholder) -> u32 {
        let mut all = self.placeholders.iter();
        let known = all.position(|known| known == placeholder);
        number(known.unwrap_or_else(|| {
            self.placeholders.push(placeholder.clone());
            self.placeholders.len() - 1
        }))
    }

    fn note_first(&mut self, node: u32, rule: u32) {
        let first = &mut self.nodes[node as usize].first;
        *first = rule.min(*first);
    }

    fn leaf(&mut self, node: u32, rest: bool) -> u32 {
        let next = number(self.leaves.len());
        let node = &mut self.nodes[node as usize];
        let leaf = if rest { &mut node.rest } else { &mut node.here };
        if *leaf == NONE {
            *leaf = next;
            self.leaves.push(Leaf::new());
        }
        *leaf
    }

    fn new_node(&mut self) -> u32 {
        self.nodes.push(Node::new());
        number(self.nodes.len() - 1)
    }

    fn below_one(&mut self, from: u32) -> u32 {
        if self.nodes[from as usize].one == NONE {
            self.nodes[from as usize].one = self.new_node();
        }
        self.nodes[from as usize].one
    }

    fn below(&mut self, from: u32, name: &str) -> u32 {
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

    fn below_filled(
        &mut self,
        from: u32,
        before: &str,
        placeholder: &Placeholder,
        after: &str,
    ) -> u32 {
        let same = |filled: &&Filled| {
            (&*filled.before, &filled.placeholder, &*filled.after) == (before, placeholder, after)
        };
        if let Some(filled) = self.nodes[from as usize].filled.iter().find(same) {
            return filled.to;
        }
        let to = self.new_node();
        self.nodes[from as usize].filled.push(Filled {
            before: before.into(),
            placeholder: placeholder.clone(),
            after: after.into(),
            to,
        });
        to
    }

    /// Puts the lists to their leaves.
    fn hang(&mut self, lists: Lists) {
        for ((leaf, name), entries) in lists {
            let of = &mut self.leaves[leaf as usize];
            of.first = of.first.min(entries[0].rule);
            let entries = entries.into();
            let Some((kind, name)) = name else {
                of.common = entries;
                continue;
            };
            match kind {
                Kind::Client => of.clients |= mark(&name),
                Kind::User => of.users |= mark(&name),
            }
            let key = hash(leaf, name.as_bytes());
            let named = Named {
                leaf,
                kind,
                name,
                entries,
            };
            let rehash = |named: &Named| hash(named.leaf, named.name.as_bytes());
            self.named.insert_unique(key, named, rehash);
        }
    }

    fn edge(&self, from: u32, name: &[u8]) -> Option<u32> {
        let same = |edge: &Edge| edge.from == from && edge.name.as_bytes() == name;
        let edge = self.edges.find(hash(from, name), same)?;
        Some(edge.to)
    }

    fn named(&self, leaf: u32, kind: Kind, name: &str) -> Option<&[Entry]> {
        let same = |named: &Named| named.leaf == leaf && named.kind == kind && *named.name == *name;
        let named = self.named.find(hash(leaf, name.as_bytes()), same)?;
        Some(&named.entries)
    }
}

impl Node {
    const fn new() -> Self {
        Self {
            first: NONE,
            one: NONE,
            here: NONE,
            rest: NONE,
            has_edges: false,
            filled: Vec::new(),
        }
    }

    /// Whether there are nodes below.
    const fn goes_on(&self) -> bool {
        self.has_edges || self.one != NONE || !self.filled.is_empty()
    }
}

impl Leaf {
    fn new() -> Self {
        Self {
            first: NONE,
            common: Box::default(),
            users: 0,
            clients: 0,
        }
    }
}

impl Filled {
    /// Whether `level`, one of a topic, is what the client makes of it.
    fn fits(&self, level: &[u8], who: &Principal<'_>) -> bool {
        self.placeholder
            .fills(level, &self.before, &self.after, who)
    }
}

/// The names under which a rule is found, if it is for some names only; one of `None`: for everybody.
fn listed_under(rule: &AclRule) -> Vec<Option<(Kind, Box<str>)>> {
    let listed = rule.who.iter().find_map(|condition| match condition {
        Condition::Client(names) if names.patterns.is_empty() => Some((Kind::Client, names)),
        Condition::User(names) if names.patterns.is_empty() => Some((Kind::User, names)),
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

/// One bit that says something of a name: where few are listed, most others are told apart without a hash.
fn mark(name: &str) -> u64 {
    let last = name.as_bytes().last().copied().unwrap_or_default();
    1 << ((usize::from(last) + name.len() * 8) % 64)
}

/// Names come from the operator, so nobody can choose colliding ones.
fn hash(place: u32, name: &[u8]) -> u64 {
    let mut hasher = Seed(u64::from(place)).build_hasher();
    hasher.write(name);
    hasher.finish()
}

fn number(count: usize) -> u32 {
    u32::try_from(count).expect("an index of rules fits into memory")
}
