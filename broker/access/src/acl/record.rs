//! Rules as records: objects of JSON, rows of databases and lines of tables, which all have the same fields.

use serde_json::{Map, Value};
use wire_message::check_text;

use super::names::Names;
use super::pattern::Pattern;
use super::rule::{AclRule, Actions, Condition, Effect, network};

/// Rules that a client may bring at the most. More: the token is refused.
pub(crate) const RULES_MAX: usize = 256;

/// Bytes that the regular expressions in these may take: each client has its own. More: as above.
pub(crate) const PATTERNS_BYTES_MAX: usize = 1 << 20;

/// Longest text, bytes: MQTT has no longer ones.
const TEXT_BYTES_MAX: usize = 65_535;

/// Reads `{"permission": "allow", "action": "publish", "topic": "a/${clientid}", "qos": [0, 1], "retain": false}`. There may be
/// `clientid_re`, `username_re`, `ipaddr`, `zone_re` and `listener_re` besides, which all have to hold.
///
/// # Errors
///
/// What is wrong, in a sentence without a dot.
pub(crate) fn rule_of_record(record: &Value) -> Result<AclRule, String> {
    let record = record.as_object().ok_or("a rule must be an object")?;
    let mut who = Vec::new();
    for (name, value) in record {
        match name.as_str() {
            "permission" | "action" | "topic" | "qos" | "retain" => {}
            "ipaddress" if record.contains_key("ipaddr") => return Err(twice("ipaddr")),
            name => who.push(condition(name, value)?),
        }
    }
    let text = |name: &str| record.get(name).and_then(Value::as_str);
    let effect = match text("permission") {
        Some("allow") => Effect::Allow,
        Some("deny") => Effect::Deny,
        _ => return Err("`permission` must be `allow` or `deny`".to_owned()),
    };
    let (publish, subscribe) = match text("action") {
        Some("publish" | "pub") => (true, false),
        Some("subscribe" | "sub") => (false, true),
        Some("all" | "pubsub") => (true, true),
        _ => return Err("`action` must be `publish`, `subscribe` or `all`".to_owned()),
    };
    let qos = record.get("qos").map_or(Some(Actions::ALL.qos), levels);
    let retain = record.get("retain").map_or(Some(None), retain);
    let topic = text("topic").ok_or("`topic` is missing or not a string")?;
    Ok(AclRule {
        effect,
        who,
        actions: Actions {
            publish,
            subscribe,
            qos: qos.ok_or("`qos` must be one or more of 0, 1 and 2")?,
            retain: retain.ok_or("`retain` must be `all`, true or false")?,
        },
        topics: vec![pattern(topic)?],
        origin: None,
    })
}

/// A record of texts alone, as databases and tables have them. Whoever leaves something open means all.
///
/// # Errors
///
/// As above.
pub(crate) fn record_of_texts<'a>(
    fields: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<Map<String, Value>, String> {
    let mut record = Map::new();
    for (name, text) in fields {
        let value = match name {
            "permission" | "action" | "topic" => Value::from(text),
            _ if text.is_empty() => continue,
            "qos" => {
                let levels = text.split(',').map(|level| level.trim().parse::<u8>());
                let levels = levels.collect::<Result<Vec<_>, _>>();
                Value::from(levels.map_err(|_| format!("`qos`: `{text}` is not a valid QoS"))?)
            }
            "retain" if text != "all" => {
                let retain = truth(text).ok_or("`retain` must be `all`, true or false")?;
                Value::from(retain)
            }
            _ => Value::from(text),
        };
        if record.insert(name.to_owned(), value).is_some() {
            return Err(twice(name));
        }
    }
    Ok(record)
}

fn twice(name: &str) -> String {
    format!("`{name}` is given twice")
}

/// The rules that one client may have.
///
/// # Errors
///
/// As above, or that they are too many or too large.
pub(crate) fn rules_of_records(records: &[Value]) -> Result<Vec<AclRule>, String> {
    let (mut rules, mut bytes) = (Vec::new(), 0);
    for record in records {
        let rule = rule_of_record(record)?;
        bytes += rule.who.iter().map(Condition::pattern_bytes).sum::<usize>();
        if rules.len() == RULES_MAX || bytes > PATTERNS_BYTES_MAX {
            return Err("there are too many rules, or too large ones".to_owned());
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// How databases write that something is so.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "1" | "t" | "true" => Some(true),
        "" | "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// A topic filter of a rule, or `eq` and what is meant to the letter.
///
/// # Errors
///
/// As above.
pub(crate) fn pattern(text: &str) -> Result<Pattern, String> {
    let wrong = |why: String| format!("the topic `{text}` {why}");
    let exactly = text.strip_prefix("eq ");
    let topic = exactly.unwrap_or(text);
    if topic.len() > TEXT_BYTES_MAX {
        return Err(wrong("is too long".to_owned()));
    }
    if check_text(topic.as_bytes()).is_err() {
        return Err(wrong("has a control character".to_owned()));
    }
    match exactly {
        Some("") => Err(wrong("is empty".to_owned())),
        Some(exactly) => Ok(Pattern::Exactly(exactly.into())),
        None => Pattern::parse(text).map_err(|error| wrong(error.to_string())),
    }
}

impl Condition {
    /// The field of a record that says the same, and its text; `None`: there is none.
    #[must_use]
    pub fn field(&self) -> Option<(&'static str, String)> {
        let (field, names) = match self {
            Self::Address(networks) => {
                let networks: Vec<_> = networks.iter().map(ToString::to_string).collect();
                return Some(("ipaddr", networks.join(",")));
            }
            Self::Anonymous | Self::Attribute(..) => return None,
            Self::Client(names) => ("clientid_re", names),
            Self::Listener(names) => ("listener_re", names),
            Self::User(names) => ("username_re", names),
            Self::Zone(names) => ("zone_re", names),
        };
        Some((field, names.only_pattern()?.to_owned()))
    }
}

/// What has to hold of a client because of a field.
///
/// # Errors
///
/// As above.
pub(crate) fn condition(name: &str, value: &Value) -> Result<Condition, String> {
    let text = value.as_str().filter(|text| !text.is_empty());
    let text = text.filter(|text| check_text(text.as_bytes()).is_ok());
    let text = text
        .ok_or_else(|| format!("`{name}` must be a non-empty string without control characters"));
    let names = || Names::of_record(text.clone()?).map_err(|error| format!("`{name}`: {error}"));
    Ok(match name {
        "clientid_re" => Condition::Client(names()?),
        // Columns are called so.
        "ipaddr" | "ipaddress" => {
            let one = |text: &str| {
                let network = network(text.trim());
                let problem = || format!("`{name}`: `{text}` is neither an address nor a network");
                network.ok_or_else(problem)
            };
            let networks = text?.split(',').map(one);
            Condition::Address(networks.collect::<Result<_, _>>()?)
        }
        "listener_re" => Condition::Listener(names()?),
        "username_re" => Condition::User(names()?),
        "zone_re" => Condition::Zone(names()?),
        // A condition that is not understood must not be passed over.
        _ => return Err(format!("unknown rule field `{name}`")),
    })
}

/// One quality of service or a list of them.
fn levels(value: &Value) -> Option<u8> {
    let one = |value: &Value| match value.as_u64()? {
        level @ 0..=2 => Some(1 << level),
        _ => None,
    };
    let all = |levels: &Vec<Value>| {
        let mut levels = levels.iter();
        levels.try_fold(0, |all, level| Some(all | one(level)?))
    };
    let levels = value.as_array().map_or_else(|| one(value), all);
    levels.filter(|levels| *levels != 0)
}

#[expect(clippy::option_option, reason = "wrong, all, some")]
fn retain(value: &Value) -> Option<Option<bool>> {
    match value {
        Value::Bool(retain) => Some(Some(*retain)),
        Value::Number(number) => match number.as_u64()? {
            0 => Some(Some(false)),
            1 => Some(Some(true)),
            _ => None,
        },
        Value::String(all) if all == "all" => Some(None),
        Value::Array(_) | Value::Null | Value::Object(_) | Value::String(_) => None,
    }
}

#[cfg(test)]
mod tests;
