//! How the index is asked.

use shard_engine::{AclAction, Principal};
use wire_message::TopicRef;

use super::{ALL, EVERYWHERE, Entry, Index, Kind, NONE, mark};
use crate::acl::rule::AclRule;

impl Index {
    /// The first of `rules`, which the index was made of, that fits.
    ///
    /// Publishing, and subscribing without wildcards, takes a look at the rules for the topic. A
    /// subscription with wildcards is compared with every rule that may be for the client.
    pub(crate) fn first(
        &self,
        rules: &[AclRule],
        who: &Principal<'_>,
        intent: &AclAction<'_>,
    ) -> Option<usize> {
        let (AclAction::Publish { topic: text, .. } | AclAction::Subscribe { filter: text, .. }) =
            *intent;
        let mut search = Search {
            index: self,
            rules,
            who,
            intent,
            compares: TopicRef::new(text).is_err(),
            best: NONE,
        };
        if search.compares {
            search.look(ALL);
        } else {
            search.walk(0, Some(text.as_bytes()), text.starts_with('$'));
            search.look(EVERYWHERE);
        }
        (search.best != NONE).then_some(search.best as usize)
    }
}

/// One question to the index.
struct Search<'a> {
    index: &'a Index,
    rules: &'a [AclRule],
    who: &'a Principal<'a>,
    intent: &'a AclAction<'a>,
    /// Whether a rule that is found says nothing about topics yet.
    compares: bool,
    /// The first rule that fits, so far.
    best: u32,
}

impl Search<'_> {
    /// Looks at what stands at and below a node for the levels that are left. `hidden`: wildcards pass
    /// them by.
    fn walk(&mut self, mut at: u32, mut left: Option<&[u8]>, mut hidden: bool) {
        let index = self.index;
        loop {
            let node = &index.nodes[at as usize];
            if node.first >= self.best {
                return;
            }
            if node.rest != NONE && !hidden {
                self.look(node.rest);
            }
            let Some(levels) = left else {
                if node.here != NONE {
                    self.look(node.here);
                }
                return;
            };
            if !node.goes_on() {
                return;
            }
            let (name, behind) = match levels.iter().position(|byte| *byte == b'/') {
                Some(end) => (&levels[..end], Some(&levels[end + 1..])),
                None => (levels, None),
            };
            // There is most often one way on; the others are gone first.
            let mut next = None;
            if node.has_edges {
                next = index.edge(at, name);
            }
            if node.one != NONE
                && !hidden
                && let Some(other) = next.replace(node.one)
            {
                self.walk(other, behind, false);
            }
            for filled in &node.filled {
                if filled.fits(name, self.who)
                    && let Some(other) = next.replace(filled.to)
                {
                    self.walk(other, behind, false);
                }
            }
            let Some(below) = next else {
                return;
            };
            (at, left, hidden) = (below, behind, false);
        }
    }

    /// Looks at the rules of a leaf.
    fn look(&mut self, leaf: u32) {
        let (index, who) = (self.index, self.who);
        let found = &index.leaves[leaf as usize];
        if found.first >= self.best {
            return;
        }
        if !found.common.is_empty() {
            self.try_each(&found.common);
        }
        if found.clients & mark(who.client) != 0
            && let Some(entries) = index.named(leaf, Kind::Client, who.client)
        {
            self.try_each(entries);
        }
        if found.users != 0
            && who.is_user
            && let Some(username) = who.username
            && found.users & mark(username) != 0
            && let Some(entries) = index.named(leaf, Kind::User, username)
        {
            self.try_each(entries);
        }
    }

    fn try_each(&mut self, entries: &[Entry]) {
        for entry in entries {
            if entry.rule >= self.best {
                return;
            }
            let rule = &self.rules[entry.rule as usize];
            if rule.actions.include(self.intent)
                && (entry.is_sure && !self.compares || self.fits(rule, entry))
            {
                self.best = entry.rule;
                return;
            }
        }
    }

    /// The rest of the questions; most rules leave none. Apart, so that what is usual is short.
    #[inline(never)]
    fn fits(&self, rule: &AclRule, entry: &Entry) -> bool {
        let unfilled = self.index.placeholders.get(entry.unfilled as usize);
        unfilled.is_none_or(|placeholder| !placeholder.has_value(self.who))
            && rule.is_for(self.who)
            && (!self.compares || rule.covers(self.who, self.intent))
    }
}
