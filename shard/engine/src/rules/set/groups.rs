//! Groups of rules that differ only in a constant, such as `WHERE payload.site = '...'`. An event is tested once per group.

use std::collections::BTreeMap;

use shard_rules::{Evaluation, Selection};

use super::{RuleEntry, RuleMode};
use crate::rules::counters::RuleCount;

/// Fewer rules are evaluated one by one.
const GROUP_RULES_MIN: usize = 4;

/// The inline rules of a set, by their [`shard_rules::Selector`].
#[derive(Debug, Default)]
pub(crate) struct RuleGroups {
    /// By rule number.
    members: Vec<Option<Member>>,
    /// For each group, the first rule with each constant.
    constants: Vec<BTreeMap<Box<[u8]>, usize>>,
}

/// The buffers of [`RuleGroups::narrow`], so that it allocates nothing.
#[derive(Debug, Default)]
pub(crate) struct GroupScratch {
    /// The groups that were tested on the current event, in ascending order.
    tested: Vec<(usize, Selected)>,
    rules: Vec<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Member {
    group: usize,
    /// The number of the first rule with its constant.
    constant: usize,
}

/// The members of a group that must run on an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Selected {
    All,
    Constant(usize),
    Nothing,
}

impl RuleGroups {
    pub(super) fn new(entries: &[RuleEntry]) -> Self {
        let mut by_shape = BTreeMap::<_, Vec<_>>::new();
        for (number, entry) in entries.iter().enumerate() {
            if let (RuleMode::Inline(_), Some(selector)) = (&entry.mode, entry.rule.selector()) {
                let rules = by_shape.entry(&selector.shape).or_default();
                rules.push((number, selector.constant.as_bytes()));
            }
        }
        let (mut members, mut constants) = (vec![None; entries.len()], Vec::new());
        let groups = by_shape.into_values();
        for (group, rules) in groups.filter(|it| it.len() >= GROUP_RULES_MIN).enumerate() {
            let mut indexes = BTreeMap::new();
            for (number, text) in rules {
                let constant = *indexes.entry(Box::from(text)).or_insert(number);
                members[number] = Some(Member { group, constant });
            }
            constants.push(indexes);
        }
        Self { members, constants }
    }

    /// Whether [`Self::narrow`] may remove some of these rules.
    pub(crate) const fn may_narrow(&self, rules: &[u32]) -> bool {
        rules.len() >= GROUP_RULES_MIN && !self.constants.is_empty()
    }

    /// Those of `rules` that must run. The others have no result, which is counted in `slot`.
    pub(crate) fn narrow<'a>(
        &self,
        entries: &[RuleEntry],
        rules: &[u32],
        evaluation: &mut Evaluation<'_>,
        slot: usize,
        scratch: &'a mut GroupScratch,
    ) -> &'a [u32] {
        let tested = &mut scratch.tested;
        tested.clear();
        let must_run = |number: &u32| {
            let Some(Member { group, constant }) = self.members[*number as usize] else {
                return true;
            };
            let entry = &entries[*number as usize];
            let position = tested.partition_point(|it| it.0 < group);
            if tested.get(position).is_none_or(|it| it.0 != group) {
                let selection = evaluation.select(&entry.rule);
                tested.insert(position, (group, self.resolve(group, selection)));
            }
            let (_, selected) = tested[position];
            let is_selected = selected == Selected::All || selected == Selected::Constant(constant);
            if !is_selected {
                entry.counters.add(slot, RuleCount::NoResult);
            }
            is_selected
        };
        scratch.rules.clear();
        scratch.rules.extend(rules.iter().copied().filter(must_run));
        &scratch.rules
    }

    fn resolve(&self, group: usize, selection: Selection<'_>) -> Selected {
        match selection {
            Selection::All => Selected::All,
            Selection::Nothing => Selected::Nothing,
            Selection::Only(text) => {
                let index = self.constants[group].get(text);
                index.map_or(Selected::Nothing, |it| Selected::Constant(*it))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shard_rules::{Client, Environment, Event, Message, Rule, Scratch};
    use wire_message::Qos;

    use super::*;
    use crate::rules::counters::RuleCounters;

    const SITES: u32 = 20;

    /// Runs a rule for each site on a payload, and returns how many were not skipped. A skipped one must have no result.
    fn evaluated(statement: &str, payload: &str) -> usize {
        let entry = |site| {
            let id = format!("s{site}");
            RuleEntry {
                rule: Arc::new(Rule::compile(&id, &statement.replace('?', &id)).unwrap()),
                id: id.into(),
                mode: RuleMode::Inline(Arc::new([])),
                counters: Arc::new(RuleCounters::new(1)),
                dead_letters: None,
            }
        };
        let rules: Vec<_> = (0..SITES).collect();
        let entries: Vec<_> = rules.iter().map(entry).collect();
        let client = &Client {
            id: "s3",
            username: None,
            peer: None,
            attributes: &[],
        };
        let message = &Message {
            id: 1,
            topic: "t",
            payload: payload.as_bytes(),
            qos: Qos::AtMostOnce,
            retain: false,
            dup: false,
            properties: &[],
            expiry_interval_s: None,
            received_at_ms: 0,
        };
        let (event, environment) = (Event::Publish { client, message }, Environment::default());
        let mut scratch = Scratch::new([0; 32]);
        let mut evaluation = scratch.begin(&event, &environment);
        let (groups, buffers) = (RuleGroups::new(&entries), &mut GroupScratch::default());
        let selected = groups.narrow(&entries, &rules, &mut evaluation, 0, buffers);
        for (number, entry) in rules.iter().zip(&entries) {
            let is_skipped = !selected.contains(number);
            let has_no_result = evaluation.run(&entry.rule).is_ok_and(|it| it.len() == 0);
            assert!(has_no_result || !is_skipped, "{statement} on {payload}");
            let counted = entry.counters.total(RuleCount::NoResult);
            assert_eq!(counted, u64::from(is_skipped));
        }
        selected.len()
    }

    #[test]
    fn only_the_rule_with_the_constant_of_a_message_is_evaluated() {
        for statement in [
            "SELECT * FROM 't' WHERE payload.site = '?'",
            "SELECT payload.site AS s, 1 FROM 't' WHERE s = '?' AND payload.t > 1",
        ] {
            for (payload, count) in [
                (r#"{"site":"s7","t":2}"#, 1),
                (r#"{"site":"s\u0037"}"#, 1),
                (r#"{"site":"other"}"#, 0),
                ("{}", 0),
                // These fail, or are compared by other rules than strings.
                (r#"{"site":7}"#, 20),
                (r#"{"site":true}"#, 20),
                ("no JSON", 20),
            ] {
                assert_eq!(evaluated(statement, payload), count, "{payload}");
            }
        }
    }

    #[test]
    fn a_rule_that_can_differ_before_its_comparison_is_not_skipped() {
        for (statement, payload, count) in [
            ("SELECT * FROM 't' WHERE clientid = '?'", "", 1),
            ("SELECT payload.a FROM 't' WHERE clientid = '?'", "x", 20),
            ("SELECT payload.? FROM 't' WHERE clientid = '?'", "{}", 20),
            ("SELECT * FROM 't' WHERE metadata.rule_id = '?'", "", 20),
            (
                "SELECT metadata AS m FROM 't' WHERE m.rule_id = '?'",
                "",
                20,
            ),
            ("SELECT uuid_v4() AS u FROM 't' WHERE u = '?'", "", 20),
            ("SELECT * FROM 't' WHERE clientid = '?' OR qos = 0", "", 20),
            ("SELECT * FROM 't' WHERE clientid != '?'", "", 20),
        ] {
            assert_eq!(evaluated(statement, payload), count, "{statement}");
        }
    }
}
