//! For any ACL file that parses, the index agrees with a linear scan. Names and topics are taken
//! from the file itself, so that rules match often.

use broker_access::{Bans, RuleSet, parse_rules};
use shard_engine::{AclAction, Principal};
use wire_message::{Qos, Seed};

/// Maximum number of names and topics to try.
const WORDS_MAX: usize = 24;

pub fn rules(data: &[u8]) {
    let Ok(text) = core::str::from_utf8(data) else {
        return;
    };
    // Only checks that parsing terminates without a panic.
    _ = Bans::parse(text, Seed(1));
    let Ok(rules) = parse_rules(text) else {
        return;
    };
    let set = RuleSet::new(rules);
    let words = text.split([' ', ',', '\n', '"', '~']);
    let words: Vec<_> = words
        .filter(|word| !word.is_empty())
        .take(WORDS_MAX)
        .collect();
    for (at, topic) in words.iter().enumerate() {
        let other = words[(at * 7 + 3) % words.len()];
        let principal = Principal {
            client: other,
            username: (at % 3 > 0).then_some(words[(at * 5 + 1) % words.len()]),
            is_user: true,
            address: [10, 0, 0, 1].into(),
            listener: "tcp:default",
            zone: "",
            grant: None,
        };
        let qos = Qos::AtLeastOnce;
        let retain = at % 2 == 0;
        // Topics have no wildcards.
        let publish =
            (!topic.contains(['+', '#'])).then_some(AclAction::Publish { topic, qos, retain });
        for action in publish
            .into_iter()
            .chain([AclAction::Subscribe { filter: topic, qos }])
        {
            let naive = set
                .rules()
                .iter()
                .position(|rule| rule.matches(&principal, &action));
            let found = set.decide(&principal, &action).map(|(index, _)| index);
            assert_eq!(found, naive, "{principal:?} {action:?}");
        }
    }
}
