//! Tests of the ACL file parser and its errors.

use proptest::prelude::*;

use super::*;

#[test]
fn rules_are_read() {
    let text = r#"
        # who watches
        allow user dashboard subscribe $SYS/#
        deny all subscribe $SYS/#, eq #
        allow client gw-1,gw-2 from 10.0.0.0/8,::1 publish,subscribe gateways/${clientid}/#
        allow user ~"sensor-[0-9]{1,3}" publish qos 0,1 retain false "a b/c,d", ~x
        allow listener ws:inner anonymous
        allow attribute role admin,~"op.*" subscribe ${client_attrs.tenant}/#
        deny all
    "#;
    let rules = parse_rules(text).expect("valid");
    assert_eq!(rules.len(), 7);
    let origin = rules[1].origin.as_deref().expect("the rule has an origin");
    assert_eq!(
        (origin.line, &*origin.text),
        (4, "deny all subscribe $SYS/#, eq #")
    );
    let topics = |at: usize| {
        let topics = rules[at].topics.iter().map(ToString::to_string);
        topics.collect::<Vec<_>>()
    };
    assert_eq!(topics(1), ["$SYS/#", "eq #"]);
    assert_eq!(topics(2), ["gateways/${clientid}/#"]);
    assert_eq!(topics(3), ["a b/c,d", "~x"]);
    assert_eq!(topics(5), ["${client_attrs.tenant}/#"]);
    let actions = rules[3].actions;
    assert_eq!((actions.publish, actions.subscribe), (true, false));
    assert_eq!((actions.qos, actions.retain), (0b011, Some(false)));
    assert_eq!(rules[2].conditions.len(), 2);
    assert_eq!(rules[6].actions, Actions::ALL);
    assert!(rules[6].conditions.is_empty() && rules[6].topics.is_empty());
}

#[test]
fn a_line_may_end_in_a_comment() {
    for line in [
        "allow all",
        "allow user #a",
        "deny all subscribe #",
        "deny all subscribe a/#, eq #",
        "allow user \"a # b\"",
    ] {
        for comment in [" # note", "\t#it's \"open, # too"] {
            let rules = parse_rules(&format!("{line}{comment}")).expect(line);
            let origin = rules[0].origin.as_deref().expect("the rule has an origin");
            assert_eq!(&*origin.text, line);
        }
    }
}

/// Invalid lines and their error messages.
const INVALID: &[(&str, &str)] = &[
    ("permit all", "a rule must begin with `allow` or `deny`"),
    ("\"allow\" all", "a rule must begin with `allow` or `deny`"),
    ("allow", EXPECTED_CONDITION),
    ("allow all subscribe # note", AMBIGUOUS),
    (
        "deny all subscribe a #",
        "separate topics with commas, and quote topics that contain spaces",
    ),
    ("allow bob", EXPECTED_CONDITION),
    ("allow user", "something is missing after `user`"),
    ("allow user a,", "something is missing after a comma"),
    (
        "allow attribute",
        "`attribute` must be followed by a name and its values",
    ),
    (
        "allow attribute a",
        "something is missing after `attribute`",
    ),
    (
        "allow user ~(",
        "`(` is not a usable regular expression: unclosed group",
    ),
    (
        "allow from home",
        "`home` is neither an address nor a network",
    ),
    (
        "allow all write x",
        "unexpected `write`, expected `publish`, `subscribe` or `publish,subscribe`",
    ),
    ("allow all publish qos 3", "`3` is not a valid QoS"),
    (
        "allow all publish retain",
        "`retain` must be followed by `true` or `false`",
    ),
    (
        "allow all subscribe retain true x",
        "`retain` applies to publishing only, not to subscriptions",
    ),
    ("allow all publish eq", "a topic is missing"),
    (
        "allow all publish a,",
        "a topic is missing after the last comma",
    ),
    (
        "allow all publish a b",
        "separate topics with commas, and quote topics that contain spaces",
    ),
    (
        "allow all publish a/#/b",
        "the topic `a/#/b` has a wildcard that does not fill a whole level, or levels after #",
    ),
    (
        "allow all publish ${name}",
        "the topic `${name}` has an unknown placeholder; supported are ${cert_common_name}, ${cert_subject}, \
             ${clientid}, ${listener}, ${peerhost}, ${username}, ${zone} and ${client_attrs.<name>}",
    ),
    (
        "allow all publish ${clientid}${username}",
        "the topic `${clientid}${username}` has more than one placeholder in a level",
    ),
    ("allow all publish \"a", "a quote is not closed"),
    ("allow all publish \"\"", "the topic `` is empty"),
    (
        "allow all publish \"a\"b",
        "something follows a closing quote without a space",
    ),
];

#[test]
fn every_invalid_line_is_reported() {
    let text: Vec<_> = INVALID.iter().map(|(line, _)| *line).collect();
    let errors = parse_rules(&text.join("\n")).expect_err("all are wrong");
    let messages: Vec<_> = errors.iter().map(ToString::to_string).collect();
    let expected = (1..)
        .zip(INVALID)
        .map(|(line, (_, message))| format!("line {line}: {message}"));
    assert_eq!(messages, expected.collect::<Vec<_>>());
}

proptest! {
    /// Parsing never panics, and a rule's source text parses to the same rule.
    #[test]
    fn a_parsed_rule_round_trips(
        text in "((allow|deny|all|user|client|attribute|from|anonymous|publish|subscribe|qos|retain|eq|true|10.0.0.0/8|a/\\$\\{clientid\\}|#|\\+|~|,|\"|1|[a-c\u{fc}/]{1,3}) ?){0,9}",
    ) {
        let Ok(rules) = parse_rules(&text) else {
            return Ok(());
        };
        for rule in rules {
            let origin = rule.origin.as_ref().expect("the rule has an origin");
            let again = parse_rules(&origin.text).expect("it parsed before").remove(0);
            let topics = |rule: &AclRule| rule.topics.iter().map(ToString::to_string).collect::<Vec<_>>();
            prop_assert_eq!(again.actions, rule.actions);
            prop_assert_eq!(topics(&again), topics(&rule));
            prop_assert_eq!(again.conditions.len(), rule.conditions.len());
        }
    }

    #[test]
    fn patterns_round_trip(text in "(a|\\$s|\\+|#|x\\$\\{(clientid|username|client_attrs.t)\\}y|/){1,6}") {
        if let Ok(pattern) = Pattern::parse(&text) {
            prop_assert_eq!(pattern.to_string(), text);
        }
    }
}
