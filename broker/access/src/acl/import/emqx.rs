//! Translates EMQX's `acl.conf`.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other kind of term is an error"
)]

use super::differences::Origin;
use super::term::{Term, terms};
use super::{Translation, quote, quote_pattern};
use crate::acl::pattern::Placeholder;
use crate::acl::syntax::RuleError;

/// Maximum number of rules that the `and` and `or` of one rule may expand to.
const ALTERNATIVES_MAX: usize = 1024;

const SYNTAX: &str = "syntax error: expected an Erlang term that ends in `.`";
pub(super) const OLD_PLACEHOLDER: &str = "a level `%c` or `%u` is translated to a placeholder, as in EMQX 4; \
    in EMQX 5 it is literal text";
const PROFILE: &str = "Skein has no security profiles and assumes `hardened`: a rule for `legacy` \
    is left out. To keep it, replace the condition with `all`";

/// Warnings about the rule that is being translated.
type Warnings = Vec<&'static str>;

/// Translates a file of rules (`acl.conf`): `{allow, {username, "a"}, subscribe, ["b/#"]}.`
///
/// The rules keep their order, and the first match decides in both brokers.
///
/// # Errors
///
/// Every rule that is not understood or has no equivalent.
pub fn rules_of_emqx(text: &str) -> Result<Translation, Vec<RuleError>> {
    let error = |line, message: &str| RuleError {
        line,
        message: message.to_owned(),
    };
    let terms = terms(text).map_err(|line| vec![error(line, SYNTAX)])?;
    let (mut translation, mut errors) = (Translation::default(), Vec::new());
    for (line, term) in terms {
        let mut notes = Warnings::new();
        let rules = translate(&term, &mut notes).and_then(|rules| {
            translation.check(line, &rules, Origin::Emqx)?;
            Ok(rules)
        });
        match rules {
            Ok(rules) => translation.rules.push_str(&rules),
            Err(problem) => errors.push(error(line, &problem)),
        }
        for note in notes {
            translation.warn(line, note);
        }
    }
    if errors.is_empty() {
        Ok(translation)
    } else {
        Err(errors)
    }
}

fn translate(rule: &Term, notes: &mut Warnings) -> Result<String, String> {
    let parts = match rule {
        Term::Tuple(parts) => &parts[..],
        _ => &[],
    };
    let (effect, clients, rest) = match parts {
        [Term::Atom(effect), clients, rest @ ..]
            if ["allow", "deny"].contains(&effect.as_str()) =>
        {
            (effect, clients, rest)
        }
        _ => {
            return Err("a rule must begin with `{allow, ` or `{deny, `, followed by the clients that it applies to".to_owned());
        }
    };
    let (actions, topics) = match rest {
        [] => (vec![String::new()], String::new()),
        [action] => (actions(action)?, String::new()),
        [action, Term::Atom(all)] if all == "all" => (actions(action)?, String::new()),
        [action, Term::List(topics)] => {
            let topics = topics.iter().map(|it| topic(it, notes));
            let topics = topics.collect::<Result<Vec<_>, _>>()?;
            if topics.is_empty() {
                return Err("a rule with an empty topic list never matches".to_owned());
            }
            (actions(action)?, format!(" {}", topics.join(", ")))
        }
        _ => {
            return Err(
                "the action must be followed by a list of topics, and nothing else".to_owned(),
            );
        }
    };
    let mut lines = Vec::new();
    for clients in client_conditions(clients, notes)? {
        let clients = if clients.is_empty() { "all" } else { &clients };
        for action in &actions {
            // `topics` is empty whenever `action` is, as the syntax requires.
            lines.push(format!("{effect} {clients}{action}{topics}\n"));
        }
    }
    Ok(lines.concat())
}

/// Translates a client condition into alternatives, of which one must match. An empty one matches
/// every client.
fn client_conditions(term: &Term, notes: &mut Warnings) -> Result<Vec<String>, String> {
    let (kind, value) = match term {
        Term::Atom(all) if all == "all" => return Ok(vec![String::new()]),
        Term::Tuple(pair) => match &pair[..] {
            [Term::Atom(kind), value] => (kind.as_str(), value),
            [Term::Atom(kind), Term::Text(attribute), value] if kind == "client_attr" => {
                let (attribute, value) = (quote(attribute), name(value)?);
                return Ok(vec![format!("attribute {attribute} {value}")]);
            }
            _ => return Err("the rule's client condition is not understood".to_owned()),
        },
        _ => return Err("the rule's client condition is not understood".to_owned()),
    };
    let one = |word: &str, name: Result<String, String>| Ok(vec![format!("{word} {}", name?)]);
    match (kind, value) {
        ("user" | "username", value) => one("user", name(value)),
        ("client" | "clientid", value) => one("client", name(value)),
        ("ipaddr", Term::Text(network)) => one("from", Ok(quote(network))),
        ("ipaddrs", Term::List(networks)) => {
            let networks = networks.iter().map(|network| match network {
                Term::Text(network) => Ok(quote(network)),
                _ => Err("an address must be a string".to_owned()),
            });
            let networks = networks.collect::<Result<Vec<_>, _>>()?;
            if networks.is_empty() {
                return Ok(Vec::new());
            }
            one("from", Ok(networks.join(",")))
        }
        ("listener", value) => one("listener", name(value)),
        ("zone", Term::Text(zone)) => one("listener", Ok(quote(&format!("zone:{zone}")))),
        ("zone", value) => one("zone", name(value)),
        ("security_profile", Term::Atom(profile))
            if ["hardened", "legacy"].contains(&&**profile) =>
        {
            notes.push(PROFILE);
            Ok(vec![String::new(); usize::from(profile == "hardened")])
        }
        ("or", Term::List(operands)) => {
            let mut alternatives = Vec::new();
            for term in operands {
                alternatives.extend(client_conditions(term, notes)?);
                check_alternatives(alternatives.len())?;
            }
            Ok(alternatives)
        }
        ("and", Term::List(operands)) => {
            // Distribute `and` over `or` with a Cartesian product.
            let mut alternatives = vec![String::new()];
            for term in operands {
                let more = client_conditions(term, notes)?;
                check_alternatives(alternatives.len() * more.len())?;
                let pairs = alternatives.iter().flat_map(|left| {
                    let joined = more.iter().map(move |other| format!("{left} {other}"));
                    joined.map(|joined| joined.trim().to_owned())
                });
                alternatives = pairs.collect();
            }
            Ok(alternatives)
        }
        _ => Err(format!("conditions on `{kind}` are not supported")),
    }
}

fn check_alternatives(count: usize) -> Result<(), String> {
    if count > ALTERNATIVES_MAX {
        return Err(format!(
            "`and` and `or` expand to more than {ALTERNATIVES_MAX} rules"
        ));
    }
    Ok(())
}

/// Translates a name or a regular expression, which is unanchored in EMQX.
fn name(term: &Term) -> Result<String, String> {
    match term {
        Term::Text(name) => Ok(quote(name)),
        Term::Tuple(pair) => match &pair[..] {
            [Term::Atom(kind), Term::Text(pattern)] if kind == "re" => {
                let whole = pattern
                    .strip_prefix('^')
                    .and_then(|it| it.strip_suffix('$'));
                // The anchors must stay if `$` is escaped, or if they may bind to only one
                // alternative.
                let whole = whole.filter(|it| !it.ends_with('\\') && !it.contains('|'));
                let pattern = match whole {
                    Some(whole) => whole.to_owned(),
                    None => format!("(?s:.*)(?:{pattern})(?s:.*)"),
                };
                Ok(quote_pattern(&pattern))
            }
            _ => Err("a name must be a string or `{re, \"...\"}`".to_owned()),
        },
        _ => Err("a name must be a string or `{re, \"...\"}`".to_owned()),
    }
}

/// Translates an action. Returns two if `retain` restricts only the publishing half of `all`.
fn actions(term: &Term) -> Result<Vec<String>, String> {
    let (action, options) = match term {
        Term::Atom(action) => (action, &[][..]),
        Term::Tuple(pair) => match &pair[..] {
            [Term::Atom(action), Term::List(options)] => (action, &options[..]),
            _ => return Err("an action with conditions must be `{publish, [...]}`".to_owned()),
        },
        _ => return Err("the rule's action is not understood".to_owned()),
    };
    let (mut qos, mut retain) = (String::new(), "");
    for option in options {
        let Term::Tuple(pair) = option else {
            return Err("a condition must be `{qos, ...}` or `{retain, ...}`".to_owned());
        };
        match &pair[..] {
            [Term::Atom(name), value] if name == "qos" => qos = levels(value)?,
            [Term::Atom(name), Term::Atom(value)] if name == "retain" => {
                retain = match value.as_str() {
                    "all" => "",
                    "false" => " retain false",
                    "true" => " retain true",
                    _ => return Err("`retain` is neither true, false nor all".to_owned()),
                }
            }
            _ => return Err("a condition must be `{qos, ...}` or `{retain, ...}`".to_owned()),
        }
    }
    let (publish, subscribe) = (format!(" publish{qos}{retain}"), format!(" subscribe{qos}"));
    match action.as_str() {
        "publish" => Ok(vec![publish]),
        "subscribe" => Ok(vec![subscribe]),
        "all" | "pubsub" if retain.is_empty() => Ok(vec![format!(" publish,subscribe{qos}")]),
        "all" | "pubsub" => Ok(vec![publish, subscribe]),
        _ => Err(format!("`{action}` is neither publish, subscribe nor all")),
    }
}

/// Translates a QoS level, or a list of them.
fn levels(term: &Term) -> Result<String, String> {
    let levels = match term {
        Term::List(levels) => &levels[..],
        one => core::slice::from_ref(one),
    };
    let levels = levels.iter().map(|level| match level {
        Term::Number(level @ 0..=2) => Ok(level.to_string()),
        _ => Err("QoS must be 0, 1 or 2".to_owned()),
    });
    let levels = levels.collect::<Result<Vec<_>, _>>()?;
    if levels.is_empty() {
        return Err("QoS must be 0, 1 or 2".to_owned());
    }
    Ok(format!(" qos {}", levels.join(",")))
}

fn topic(term: &Term, notes: &mut Warnings) -> Result<String, String> {
    let exact = |text: &str| Ok(format!("eq {}", quote(text)));
    let text = match term {
        Term::Text(text) => text,
        Term::Tuple(pair) => match &pair[..] {
            [Term::Atom(eq), Term::Text(text)] if eq == "eq" => return exact(text),
            _ => return Err("a topic must be a string or `{eq, \"...\"}`".to_owned()),
        },
        _ => return Err("a topic must be a string or `{eq, \"...\"}`".to_owned()),
    };
    if let Some(text) = text.strip_prefix("eq ") {
        return exact(text);
    }
    // No version of EMQX replaces these inside a level.
    let levels = text.split('/').map(|level| match level {
        "%c" => "${clientid}",
        "%u" => "${username}",
        level => level,
    });
    let translated = levels.collect::<Vec<_>>().join("/");
    if translated != *text {
        notes.push(OLD_PLACEHOLDER);
    }
    let text = translated;
    let mut placeholders = text.split("${").skip(1);
    let unknown = placeholders.find_map(|rest| {
        let name = rest.split_once('}').map(|(name, _)| name);
        let is_known = name.is_some_and(|name| Placeholder::named(name).is_some());
        (!is_known).then_some(name.unwrap_or(rest))
    });
    match unknown {
        Some(name) => Err(format!("the placeholder `${{{name}}}` is not supported")),
        None => Ok(quote(&text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::syntax::parse_rules;

    #[test]
    fn rules_stay_in_their_order() {
        let text = r##"
%% What comes with it.
{allow, {username, {re, "^dashboard$"}}, subscribe, ["$SYS/#"]}.
{allow, {ipaddr, "127.0.0.1"}, all, ["$SYS/#", "#"]}.
{deny, all, subscribe, ["$SYS/#", {eq, "#"}, {eq, "+/#"}]}.
{allow, {clientid, {re, "dev|\\d+"}}, {publish, [{qos, [0, 1]}, {retain, false}]}, ["up/%c"]}.
{allow, {'and', [{user, "a b"}, {'or', [{client, "x"}, {ipaddrs, ["::1", "10.0.0.0/8"]}]}]}, {all, [{retain, true}, {qos, 2}]}, [<<"t">>]}.
{deny, {listener, "tcp:default"}, publish}.
{deny, {zone, "z"}, publish}.
{allow, {client_attr, "role", "admin"}, all, ["${client_attrs.tenant}/#", "${zone}/${cert_common_name}"]}.
{allow, all}.
"##;
        let rules = rules_of_emqx(text).expect("valid").rules;
        let expected = r#"allow user ~"dashboard" subscribe $SYS/#
allow from 127.0.0.1 publish,subscribe $SYS/#, #
deny all subscribe $SYS/#, eq #, eq +/#
allow client ~"(?s:.*)(?:dev|\\d+)(?s:.*)" publish qos 0,1 retain false up/${clientid}
allow user "a b" client x publish qos 2 retain true t
allow user "a b" client x subscribe qos 2 t
allow user "a b" from ::1,10.0.0.0/8 publish qos 2 retain true t
allow user "a b" from ::1,10.0.0.0/8 subscribe qos 2 t
deny listener tcp:default publish
deny listener zone:z publish
allow attribute role admin publish,subscribe ${client_attrs.tenant}/#, ${zone}/${cert_common_name}
allow all
"#;
        assert_eq!(rules, expected);
        assert_eq!(parse_rules(&rules).expect("valid rule syntax").len(), 12);
    }

    /// A rule, its translation, and part of its warning.
    const RULES: &[(&str, &str, &str)] = &[
        (
            r#"deny, all, subscribe, ["eq a/#"]"#,
            "deny all subscribe eq a/#",
            "",
        ),
        (
            r#"deny, all, publish, [{eq, "%c"}]"#,
            "deny all publish eq %c",
            "",
        ),
        (
            r#"allow, all, publish, ["50%cpu"]"#,
            "allow all publish 50%cpu",
            "",
        ),
        (
            r#"allow, all, publish, ["a/%c"]"#,
            "allow all publish a/${clientid}",
            "EMQX 4",
        ),
        ("allow, all, publish, all", "allow all publish", ""),
        (
            r#"allow, {client, ""}, publish"#,
            r#"allow client "" publish"#,
            "",
        ),
        (r#"allow, {zone, {re, "^s$"}}"#, r#"allow zone ~"s""#, ""),
        (
            r#"deny, {'and', [{client, "a"}, {'or', [all, {client, "b"}]}]}"#,
            "deny client a\ndeny client a client b",
            "",
        ),
        ("allow, {'and', [all, {'or', []}]}", "", ""),
        ("allow, {security_profile, legacy}", "", "left out"),
        (
            "deny, {security_profile, hardened}",
            "deny all",
            "assumes `hardened`",
        ),
        (
            r#"deny, {user, "a"}"#,
            "deny user a",
            "only authenticated users",
        ),
        (
            r#"deny, all, subscribe, ["a/#"]"#,
            "deny all subscribe a/#",
            "overlaps",
        ),
        (
            r#"deny, all, subscribe, ["$SYS/#"]"#,
            "deny all subscribe $SYS/#",
            "",
        ),
        (
            r#"allow, all, subscribe, ["a/+"]"#,
            "allow all subscribe a/+",
            "last `+`",
        ),
        (
            r#"deny, all, publish, ["${zone}"]"#,
            "deny all publish ${zone}",
            "no usable value",
        ),
    ];

    #[test]
    fn a_rule_keeps_its_meaning_or_gets_a_warning() {
        for &(rule, translated, warning) in RULES {
            let Translation { rules, warnings } =
                rules_of_emqx(&format!("\n{{{rule}}}.")).expect(rule);
            assert_eq!(rules.trim_end(), translated);
            assert_eq!(warnings.len(), usize::from(!warning.is_empty()), "{rule}");
            let is_expected = |it: &RuleError| it.line == 2 && it.message.contains(warning);
            assert!(warnings.iter().all(is_expected), "{warnings:?}");
        }
    }

    #[test]
    fn the_expansion_of_a_rule_is_bounded() {
        let either = [r#"{'or', [{user, "a"}, {user, "b"}]}"#; 40].join(", ");
        let errors = rules_of_emqx(&format!("{{allow, {{'and', [{either}]}}}}."));
        assert!(
            errors.expect_err("too many")[0]
                .message
                .contains("more than 1024")
        );
    }

    #[test]
    fn untranslatable_rules_are_reported() {
        let text = "{allow, all, write}.\n{maybe, all}.\n{allow, {shoe, \"z\"}, all}.\n\
                    {allow, all, publish, [\"a/${shoe}\"]}.\n{allow, all, {publish, [{qos, 3}]}}.";
        let errors = rules_of_emqx(text).expect_err("invalid");
        let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(
            errors,
            [
                "line 1: `write` is neither publish, subscribe nor all",
                "line 2: a rule must begin with `{allow, ` or `{deny, `, followed by the clients that it applies to",
                "line 3: conditions on `shoe` are not supported",
                "line 4: the placeholder `${shoe}` is not supported",
                "line 5: QoS must be 0, 1 or 2",
            ]
        );
        let error = rules_of_emqx("{allow, all").expect_err("open");
        assert_eq!(error[0].line, 1);
    }
}
