//! Finds the rules that an earlier rule of their list overrides. Where that depends on the client, it reports nothing.

use super::names::Names;
use super::pattern::{Level, Pattern};
use super::rule::{AclRule, Actions, Condition, Effect};

/// The topics of a list that are examined. Later ones are not reported.
const EXAMINED_MAX: usize = 10_000;

/// The first topics of a list, with which the others are compared. What only a later one overrides is not reported.
const EARLIER_MAX: usize = 256;

/// A topic of a rule about which an earlier rule decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shadowed<'a> {
    /// The rule's index in the list.
    pub rule: usize,
    /// `None` if the rule has no topics.
    pub topic: Option<&'a Pattern>,
    /// The index of the earlier rule.
    pub by: usize,
    /// Whether it is a deny rule that still matches wider subscriptions, or clients that lack a placeholder's value.
    pub still_matches: bool,
}

/// The shadowed topics of a list, in order.
pub fn shadowed_rules(rules: &[AclRule]) -> impl Iterator<Item = Shadowed<'_>> {
    let first: Vec<_> = clauses(rules).take(EARLIER_MAX).collect();
    clauses(rules).take(EXAMINED_MAX).filter_map(move |later| {
        let before = first.iter().take_while(|it| it.index < later.index);
        let covering = before.filter(|it| it.covers(&later));
        let found = covering.map(|it| (it.leaves_matches_of(&later), it.index));
        let (still_matches, by) = found.min()?;
        Some(Shadowed {
            rule: later.index,
            topic: later.topic,
            by,
            still_matches,
        })
    })
}

/// A rule with one of its topics, or with all topics if it names none.
struct Clause<'a> {
    index: usize,
    rule: &'a AclRule,
    topic: Option<&'a Pattern>,
}

fn clauses(rules: &[AclRule]) -> impl Iterator<Item = Clause<'_>> {
    rules.iter().enumerate().flat_map(|(index, rule)| {
        let all = rule.topics.is_empty().then_some(None);
        let topics = rule.topics.iter().map(Some).chain(all);
        topics.map(move |topic| Clause { index, rule, topic })
    })
}

impl Clause<'_> {
    /// Whether it applies to all clients, actions and topics that `later` names.
    fn covers(&self, later: &Self) -> bool {
        let is_implied = |wide: &Condition| {
            let mut narrow = later.rule.conditions.iter();
            narrow.any(|it| covers_clients(wide, it))
        };
        let covers_topic = |wide| later.topic.is_some_and(|it| covers_topics(wide, it));
        covers_actions(self.rule.actions, later.rule.actions)
            && self.topic.is_none_or(covers_topic)
            && self.rule.conditions.iter().all(is_implied)
    }

    /// Whether `later`, which it covers, matches more than it names: see [`AclRule::matches`].
    fn leaves_matches_of(&self, later: &Self) -> bool {
        let (Some(Pattern::Filter(wide)), Some(Pattern::Filter(narrow)), Effect::Deny) =
            (self.topic, later.topic, later.rule.effect)
        else {
            return false;
        };
        let allows = self.rule.effect == Effect::Allow;
        let leaves_subscriptions = allows && later.rule.actions.subscribe && has_wider_filter(wide);
        // Without a placeholder's value, a deny rule matches everything from that level on, and an allow rule nothing.
        let leaves_clients = wide.iter().zip(narrow).any(|levels| match levels {
            (Level::SingleWildcard, Level::Placeholder(..)) => true,
            (Level::Placeholder(..), _) => allows,
            _ => false,
        });
        leaves_subscriptions || leaves_clients
    }
}

/// Whether a subscription can overlap a filter without lying within it.
fn has_wider_filter(levels: &[Level]) -> bool {
    match levels {
        [Level::MultiWildcard] | [Level::SingleWildcard, Level::MultiWildcard] => false,
        // [v5 4.7.2-1]: a wildcard in the first level does not match topics that start with `$`.
        [Level::Literal(first), Level::MultiWildcard] => !first.starts_with('$'),
        _ => true,
    }
}

fn covers_actions(wide: Actions, narrow: Actions) -> bool {
    (wide.publish || !narrow.publish)
        && (wide.subscribe || !narrow.subscribe)
        && narrow.qos & !wide.qos == 0
        && (wide.retain.is_none() || wide.retain == narrow.retain)
}

fn covers_clients(wide: &Condition, narrow: &Condition) -> bool {
    match (wide, narrow) {
        (Condition::Address(wide), Condition::Address(narrow)) => narrow
            .iter()
            .all(|network| wide.iter().any(|it| it.contains(network))),
        (Condition::Attribute(name, wide), Condition::Attribute(other, narrow)) => {
            name == other && covers_names(wide, narrow)
        }
        (Condition::Client(wide), Condition::Client(narrow))
        | (Condition::Listener(wide), Condition::Listener(narrow))
        | (Condition::User(wide), Condition::User(narrow))
        | (Condition::Zone(wide), Condition::Zone(narrow)) => covers_names(wide, narrow),
        _ => wide == narrow,
    }
}

fn covers_names(wide: &Names, narrow: &Names) -> bool {
    narrow.exact.iter().all(|name| wide.contains(name))
        && narrow.patterns.iter().all(|it| wide.patterns.contains(it))
}

fn covers_topics(wide: &Pattern, narrow: &Pattern) -> bool {
    match (wide, narrow) {
        (Pattern::Exactly(_), _) => wide == narrow,
        (Pattern::Filter(wide), Pattern::Filter(narrow)) => covers_levels(wide, narrow),
        // After `eq`, what looks like a placeholder is text.
        (Pattern::Filter(_), Pattern::Exactly(text)) => {
            !text.contains("${") && Pattern::parse(text).is_ok_and(|it| covers_topics(wide, &it))
        }
    }
}

fn covers_levels(wide: &[Level], narrow: &[Level]) -> bool {
    // [v5 4.7.2-1]: a wildcard in the first level does not match topics that start with `$`.
    let is_system = matches!(
        narrow.first(),
        Some(Level::Literal(text) | Level::Placeholder(text, ..)) if text.starts_with('$')
    );
    if is_system && wide.first() != narrow.first() {
        return false;
    }
    for (at, level) in wide.iter().enumerate() {
        match (level, narrow.get(at)) {
            (Level::MultiWildcard, _) => return true,
            (Level::SingleWildcard, Some(other)) if *other != Level::MultiWildcard => {}
            (_, other) if other == Some(level) => {}
            _ => return false,
        }
    }
    wide.len() == narrow.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::parse_rules;

    /// The index, the topic, the earlier rule and `still_matches` of each result.
    fn found(text: &str) -> Vec<(usize, String, usize, bool)> {
        let rules = parse_rules(text).expect("valid");
        let row = |it: Shadowed<'_>| {
            let topic = it.topic.map_or_default(ToString::to_string);
            (it.rule, topic, it.by, it.still_matches)
        };
        shadowed_rules(&rules).map(row).collect()
    }

    /// Checks `still_matches` of the second rule in each pair, which a semicolon separates.
    fn check(pairs: &[&str], expected: Option<bool>) {
        for pair in pairs {
            let rows = found(&pair.replace("; ", "\n"));
            assert_eq!(rows.first().map(|it| it.3), expected, "{pair}");
        }
    }

    #[test]
    fn a_rule_below_one_that_covers_it_never_matches() {
        let pairs = [
            "allow all; deny all",
            "allow all; deny user eve subscribe $SYS/#",
            "allow all publish a/#; deny all publish a",
            "allow all publish,subscribe #; deny all publish,subscribe a/b",
            "allow all publish #; deny all publish ${clientid}/a",
            "allow all subscribe $SYS/#; deny all subscribe $SYS/x",
            "allow all subscribe +/#; deny all subscribe a/b",
            "allow all subscribe #; deny all subscribe eq #",
            "allow all subscribe eq a/#; deny all subscribe eq a/#",
            "deny all subscribe a/+; allow all subscribe a/${username}",
            "deny all subscribe a/${username}/#; deny all subscribe a/${username}/b",
            "allow all publish qos 0,1 a; deny all publish qos 1 retain true a",
            "allow user ada,bob publish a; deny user bob from 10.0.0.1 publish a",
            "allow client ~c[0-9] publish a; deny client c1 publish a",
            "allow from 10.0.0.0/8 publish a; deny from 10.1.0.0/16 publish a",
        ];
        check(&pairs, Some(false));
    }

    #[test]
    fn a_deny_rule_still_matches_wider_subscriptions_and_clients_without_a_value() {
        let pairs = [
            "allow all subscribe a/#; deny all subscribe a/b",
            "allow all subscribe $SYS/a/#; deny all subscribe $SYS/a/b",
            "allow all publish a/+; deny all publish a/${username}",
            "allow all publish a/${username}/#; deny all publish a/${username}/b",
        ];
        check(&pairs, Some(true));
    }

    #[test]
    fn a_rule_that_decides_about_some_of_its_topics_is_not_reported() {
        let pairs = [
            "allow all publish,subscribe #; deny all",
            "allow all publish a/#; deny all publish,subscribe a/b",
            "allow all publish a/+; deny all publish a/#",
            "allow all publish a/+; deny all publish a/b/c",
            "allow all publish #; deny all publish $SYS/a",
            "allow all publish a/${username}; deny all publish a/${clientid}",
            "allow all subscribe eq a/#; deny all subscribe a/b",
            "allow all publish qos 0 a; deny all publish a",
            "allow all publish retain true a; deny all publish a",
            "allow user ada publish a; deny all publish a",
            "allow user ada publish a; deny user ada,bob publish a",
            "allow user ada publish a; deny client ada publish a",
            "allow from 10.1.0.0/16 publish a; deny from 10.0.0.0/8 publish a",
        ];
        check(&pairs, None);
    }

    #[test]
    fn each_topic_of_a_rule_is_reported_with_the_rule_that_overrides_it() {
        let text = "allow all publish a/#\nallow all publish c\ndeny all publish c, b, a/1";
        let expected = [
            (2, "c".to_owned(), 1, false),
            (2, "a/1".to_owned(), 0, false),
        ];
        assert_eq!(found(text), expected);
    }
}
