//! Whatever stands in a file of rules: it is refused, or means the same to the index and to those who
//! read it line by line. What is asked stands in the file, too, so that the fuzzer finds what fits.

use broker_access::{Bans, RuleSet, parse_rules};
use shard_engine::{AclAction, Principal};
use wire_message::{Qos, Seed};

/// Names and topics that are tried at the most.
const WORDS_MAX: usize = 24;

pub fn rules(data: &[u8]) {
    let Ok(text) = core::str::from_utf8(data) else {
        return;
    };
    // Only that it ends.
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
        let who = Principal {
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
        for intent in publish
            .into_iter()
            .chain([AclAction::Subscribe { filter: topic, qos }])
        {
            let naive = set.rules().iter().position(|rule| rule.fits(&who, &intent));
            let found = set.decide(&who, &intent).map(|(place, _)| place);
            assert_eq!(found, naive, "{who:?} {intent:?}");
        }
    }
}
