//! ACL rules as records. JSON objects, database rows and CSV rows share the same fields.

use serde_json::{Map, Value};
use wire_message::check_text;

use super::names::Names;
use super::pattern::Pattern;
use super::rule::{AclRule, Actions, Condition, Effect, network};

/// Maximum number of per-client rules. A token or reply with more is rejected.
pub(crate) const RULES_MAX: usize = 256;

/// Memory limit for all regular expressions in one client's rules. A token or reply that exceeds it
/// is rejected.
pub(crate) const PATTERNS_BYTES_MAX: usize = 1 << 20;

/// The fields that [`rule_from_record`] accepts.
pub(crate) const RULE_FIELDS: &[&str] = &[
    "permission",
    "action",
    "topic",
    "qos",
    "retain",
    "clientid_re",
    "ipaddr",
    "ipaddress",
    "listener_re",
    "username_re",
    "zone_re",
];

/// Maximum length of an MQTT string.
const TEXT_BYTES_MAX: usize = 65_535;

/// Parses
/// `{"permission": "allow", "action": "publish", "topic": "a/${clientid}", "qos": [0, 1], "retain": false}`.
/// The optional conditions `clientid_re`, `username_re`, `ipaddr`, `zone_re` and `listener_re` must
/// all match.
///
/// # Errors
///
/// If a field is missing, unknown or invalid.
pub(crate) fn rule_from_record(record: &Value) -> Result<AclRule, String> {
    let record = record.as_object().ok_or("a rule must be an object")?;
    let mut conditions = Vec::new();
    for (name, value) in record {
        match name.as_str() {
            "permission" | "action" | "topic" | "qos" | "retain" => {}
            "ipaddress" if record.contains_key("ipaddr") => return Err(duplicate_field("ipaddr")),
            name => conditions.push(condition(name, value)?),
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
        conditions,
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

/// Builds a record from the strings of a database or CSV row. An empty optional field imposes no
/// restriction.
///
/// # Errors
///
/// If a field is repeated, or `qos` or `retain` is invalid.
pub(crate) fn record_from_strings<'a>(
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
                let retain = parse_bool(text).ok_or("`retain` must be `all`, true or false")?;
                Value::from(retain)
            }
            _ => Value::from(text),
        };
        if record.insert(name.to_owned(), value).is_some() {
            return Err(duplicate_field(name));
        }
    }
    Ok(record)
}

fn duplicate_field(name: &str) -> String {
    format!("`{name}` is given twice")
}

/// Parses the rules of one client.
///
/// # Errors
///
/// If a record is invalid, or the rules exceed the per-client limits.
pub(crate) fn rules_from_records(records: &[Value]) -> Result<Vec<AclRule>, String> {
    let (mut rules, mut bytes) = (Vec::new(), 0);
    for record in records {
        let rule = rule_from_record(record)?;
        bytes += rule
            .conditions
            .iter()
            .map(Condition::pattern_bytes)
            .sum::<usize>();
        if rules.len() == RULES_MAX || bytes > PATTERNS_BYTES_MAX {
            return Err("there are too many rules, or too large ones".to_owned());
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// Parses the spellings of a Boolean that databases use. An empty string is false.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "1" | "t" | "true" => Some(true),
        "" | "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// Parses a record's topic: a filter, or `eq` followed by an exact string.
///
/// # Errors
///
/// If the topic is empty, too long or malformed.
pub(crate) fn pattern(text: &str) -> Result<Pattern, String> {
    let invalid = |reason: String| format!("the topic `{text}` {reason}");
    let exact = text.strip_prefix("eq ");
    let topic = exact.unwrap_or(text);
    if topic.len() > TEXT_BYTES_MAX {
        return Err(invalid("is too long".to_owned()));
    }
    if check_text(topic.as_bytes()).is_err() {
        return Err(invalid("has a control character".to_owned()));
    }
    match exact {
        Some("") => Err(invalid("is empty".to_owned())),
        Some(exact) => Ok(Pattern::Exactly(exact.into())),
        None => Pattern::parse(text).map_err(|error| invalid(error.to_string())),
    }
}

impl Condition {
    /// The name and value of the equivalent record field, if there is one.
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

/// Parses a record field as a client condition.
///
/// # Errors
///
/// If the field is unknown or its value is invalid.
pub(crate) fn condition(name: &str, value: &Value) -> Result<Condition, String> {
    let text = value.as_str().filter(|text| !text.is_empty());
    let text = text.filter(|text| check_text(text.as_bytes()).is_ok());
    let text = text
        .ok_or_else(|| format!("`{name}` must be a non-empty string without control characters"));
    let names = || Names::from_record(text.clone()?).map_err(|error| format!("`{name}`: {error}"));
    Ok(match name {
        "clientid_re" => Condition::Client(names()?),
        // `ipaddress` is the usual column name in databases.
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
        // Ignoring an unknown condition would widen the rule.
        _ => return Err(format!("unknown rule field `{name}`")),
    })
}

/// Converts a QoS level, or a non-empty list of them, to a bit mask.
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

#[expect(clippy::option_option, reason = "invalid, either flag, or one flag")]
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
