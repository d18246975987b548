//! Rule lookup in the topic trie.

use shard_engine::{AclAction, Principal};
use wire_message::TopicRef;

use super::{ALL_RULES, ANY_TOPIC, Entry, Index, NONE, NameKind, bloom_bit};
use crate::acl::rule::AclRule;

impl Index {
    /// Returns the position of the first matching rule. `rules` must be the list that the index was
    /// built from.
    ///
    /// A topic without wildcards is looked up in the trie. A wildcard subscription is compared with
    /// every rule that may apply to the client. With `WHOLE`, a rule must match all of its topics even to deny it.
    pub(crate) fn first<const WHOLE: bool>(
        &self,
        rules: &[AclRule],
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<usize> {
        let (AclAction::Publish { topic: text, .. } | AclAction::Subscribe { filter: text, .. }) =
            *action;
        let mut search = Search::<WHOLE> {
            index: self,
            rules,
            principal,
            action,
            compares_topics: TopicRef::new(text).is_err(),
            best: NONE,
        };
        if search.compares_topics {
            search.search_leaf(ALL_RULES);
        } else {
            search.walk(0, Some(text.as_bytes()), text.starts_with('$'));
            search.search_leaf(ANY_TOPIC);
        }
        (search.best != NONE).then_some(search.best as usize)
    }
}

/// The state of one lookup.
struct Search<'a, const WHOLE: bool> {
    index: &'a Index,
    rules: &'a [AclRule],
    principal: &'a Principal<'a>,
    action: &'a AclAction<'a>,
    /// Whether the trie is bypassed, so that each candidate's topics must still be compared.
    compares_topics: bool,
    /// Lowest matching rule index so far.
    best: u32,
}

impl<const WHOLE: bool> Search<'_, WHOLE> {
    /// Searches a subtree with the remaining levels. `is_system` is set for a first level that starts
    /// with `$`, which wildcards do not match.
    fn walk(&mut self, mut at: u32, mut remaining: Option<&[u8]>, mut is_system: bool) {
        let index = self.index;
        loop {
            let node = &index.nodes[at as usize];
            if node.first >= self.best {
                return;
            }
            if node.subtree_leaf != NONE && !is_system {
                self.search_leaf(node.subtree_leaf);
            }
            let Some(levels) = remaining else {
                if node.exact_leaf != NONE {
                    self.search_leaf(node.exact_leaf);
                }
                return;
            };
            if !node.has_children() {
                return;
            }
            let (name, tail) = match levels.iter().position(|byte| *byte == b'/') {
                Some(end) => (&levels[..end], Some(&levels[end + 1..])),
                None => (levels, None),
            };
            // Usually only one child matches. Loop on the last match and recurse for the others.
            let mut next = None;
            if node.has_edges {
                next = index.edge(at, name);
            }
            if node.plus_child != NONE
                && !is_system
                && let Some(other) = next.replace(node.plus_child)
            {
                self.walk(other, tail, false);
            }
            for edge in &node.placeholder_edges {
                if edge.matches(name, self.principal)
                    && let Some(other) = next.replace(edge.to)
                {
                    self.walk(other, tail, false);
                }
            }
            let Some(child) = next else {
                return;
            };
            (at, remaining, is_system) = (child, tail, false);
        }
    }

    /// Tries the rules of a leaf that may apply to the client.
    fn search_leaf(&mut self, leaf: u32) {
        let (index, principal) = (self.index, self.principal);
        let found = &index.leaves[leaf as usize];
        if found.first >= self.best {
            return;
        }
        if !found.unnamed.is_empty() {
            self.try_each(&found.unnamed);
        }
        if found.clients & bloom_bit(principal.client) != 0
            && let Some(entries) = index.named(leaf, NameKind::Client, principal.client)
        {
            self.try_each(entries);
        }
        if found.users != 0
            && principal.is_user
            && let Some(username) = principal.username
            && found.users & bloom_bit(username) != 0
            && let Some(entries) = index.named(leaf, NameKind::User, username)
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
            if rule.actions.matches(self.action)
                && (entry.is_unconditional && !self.compares_topics || self.matches(rule, entry))
            {
                self.best = entry.rule;
                return;
            }
        }
    }

    /// Checks what the index does not imply.
    fn matches(&self, rule: &AclRule, entry: &Entry) -> bool {
        let missing_placeholder = self
            .index
            .placeholders
            .get(entry.missing_placeholder as usize);
        missing_placeholder.is_none_or(|placeholder| !placeholder.has_value(self.principal))
            && rule.applies_to(self.principal)
            && (!self.compares_topics || self.covers(rule))
    }

    fn covers(&self, rule: &AclRule) -> bool {
        if WHOLE {
            rule.covers_whole(self.principal, self.action)
        } else {
            rule.covers(self.principal, self.action)
        }
    }
}
