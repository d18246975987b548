//! Reads the claims of a verified JWT, and the same fields in an HTTP response.

use std::sync::Arc;

use serde_json::{Map, Value};
use shard_engine::limits::ATTRIBUTES_MAX;
use shard_engine::{AclRules, ClientAttributes, Grant};
use store_model::UnixMillis;
use wire_message::check_text;

use crate::acl::{
    AclRule, Actions, Condition, Effect, PATTERNS_BYTES_MAX, RULES_MAX, RuleSet, parse_bool,
    pattern, rules_from_records,
};

/// Indexes one client's rules; `None` if they exceed the count or memory limit.
pub(crate) fn client_rule_set(rules: Vec<AclRule>) -> Option<Arc<RuleSet>> {
    let conditions = rules.iter().flat_map(|rule| &rule.conditions);
    let bytes: usize = conditions.map(Condition::pattern_bytes).sum();
    let is_within_limits = rules.len() <= RULES_MAX && bytes <= PATTERNS_BYTES_MAX;
    is_within_limits.then(|| Arc::new(RuleSet::new(rules)))
}

/// The claims of a token, or the fields of an HTTP response. `null` counts as absent. Readers fail with the name of a claim
/// that has the wrong type or an invalid value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claims<'a>(&'a Map<String, Value>);

impl<'a> Claims<'a> {
    pub(crate) const fn new(claims: &'a Map<String, Value>) -> Self {
        Self(claims)
    }

    /// Converts a claim, if it is present.
    fn read<'n, T>(
        self,
        name: &'n str,
        convert: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, &'n str> {
        let value = self.0.get(name).filter(|value| !value.is_null());
        value.map(|value| convert(value).ok_or(name)).transpose()
    }

    /// Whether a claim has this value. `aud` may be a list, of which one member must match (RFC 7519 section 4.1.3).
    pub(crate) fn matches(self, name: &str, expected: &str) -> bool {
        let is_expected = |value: &Value| text(value).is_some_and(|text| text == expected);
        match self.0.get(name) {
            Some(Value::Array(members)) if name == "aud" => members.iter().any(is_expected),
            value => value.is_some_and(is_expected),
        }
    }

    /// A time in seconds, RFC 7519 section 2.
    pub(crate) fn time(self, name: &str) -> Result<Option<UnixMillis>, &str> {
        self.read(name, |value| {
            let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0)?;
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "the value is not negative, and the cast saturates"
            )]
            let millis = (seconds * 1000.0) as u64;
            Some(UnixMillis(millis))
        })
    }

    /// A client id that replaces the client's own. An empty one counts as absent.
    pub(crate) fn client_id(self, name: &str) -> Result<Option<Box<str>>, &str> {
        let id = self.read(name, |value| value.as_str().filter(|id| is_mqtt_string(id)))?;
        Ok(id.filter(|id| !id.is_empty()).map(Into::into))
    }

    /// The claim `sub` as a user name; empty if it is absent.
    pub(crate) fn subject(self) -> Result<Box<str>, &'static str> {
        let subject = self.read("sub", |value| text(value).filter(|it| is_mqtt_string(it)))?;
        Ok(subject.unwrap_or_default().into())
    }

    /// A boolean in any form that a database column can have, such as `0` or `"false"`.
    pub(crate) fn flag(self, name: &str) -> Result<bool, &str> {
        let flag = self.read(name, |value| parse_bool(&text(value)?))?;
        Ok(flag.unwrap_or_default())
    }

    /// Like [`Self::flag`], but only the boolean can be true. A string in a token may be a profile field that its user edits.
    pub(crate) fn strict_flag(self, name: &str) -> Result<bool, &str> {
        Ok(self.flag(name)? && self.read(name, Value::as_bool)? == Some(true))
    }

    /// A grant with the client attributes: `{"client_attrs": {"tenant": "acme"}}`. An empty one is unset, and the
    /// chain refuses it unless it can be a mount point.
    pub(crate) fn grant_with_attributes(self) -> Result<Grant, &'static str> {
        let grant = self.read("client_attrs", |value| {
            let (mut attributes, mut names) = (ClientAttributes::default(), Vec::new());
            for (name, value) in present(value.as_object()?) {
                // Reject an invalid attribute: dropping or truncating it could change the client's
                // identity.
                let value = text(value)?;
                let is_valid = if value.is_empty() {
                    ClientAttributes::is_valid_name(name)
                } else {
                    attributes.set(name, &value)
                };
                (is_valid && names.len() < ATTRIBUTES_MAX).then_some(())?;
                names.push(name.as_str().into());
            }
            Some(Grant {
                attributes,
                trusted_attributes: names.into(),
                ..Grant::default()
            })
        })?;
        Ok(grant.unwrap_or_default())
    }

    /// The per-client ACL rules, in either format. `unlisted` is the effect on topics that are missing from lists of
    /// allowed topics; `None` leaves them to the ACL sources.
    pub(crate) fn rules(
        self,
        name: &str,
        unlisted: Option<Effect>,
    ) -> Result<Option<Arc<dyn AclRules>>, &str> {
        self.read(name, |value| {
            let rules = match value.as_array() {
                Some(records) => parse_records(records)?,
                None => parse_topic_lists(value.as_object()?, unlisted)?,
            };
            Some(Arc::new(RuleSet::new(rules)) as Arc<dyn AclRules>)
        })
    }
}

/// The fields that are not `null`.
fn present(fields: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    fields.iter().filter(|(_, value)| !value.is_null())
}

/// A scalar as text.
pub(crate) fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Whether the codec would accept this as a client id or user name.
fn is_mqtt_string(text: &str) -> bool {
    u16::try_from(text.len()).is_ok() && check_text(text.as_bytes()).is_ok()
}

/// Parses rule records: `[{"permission": "allow", "action": "publish", "topic": "a"}]`.
fn parse_records(records: &[Value]) -> Option<Vec<AclRule>> {
    let records = records.iter().map(|record| {
        let fields = present(record.as_object()?);
        let fields = fields.map(|(name, value)| (name.clone(), value.clone()));
        Some(Value::Object(fields.collect()))
    });
    rules_from_records(&records.collect::<Option<Vec<_>>>()?).ok()
}

/// Parses lists of allowed topics: `{"pub": ["a"], "sub": ["b/#"], "all": ["c"]}`.
fn parse_topic_lists(lists: &Map<String, Value>, unlisted: Option<Effect>) -> Option<Vec<AclRule>> {
    let mut rules = Vec::new();
    for (name, topics) in present(lists) {
        let (publish, subscribe) = match name.as_str() {
            "pub" => (true, false),
            "sub" => (false, true),
            "all" => (true, true),
            _ => return None,
        };
        let topics = topics
            .as_array()
            .filter(|topics| topics.len() <= RULES_MAX)?;
        if topics.is_empty() {
            continue;
        }
        let topics = topics.iter().map(|text| pattern(text.as_str()?).ok());
        rules.push(AclRule {
            effect: Effect::Allow,
            conditions: Vec::new(),
            actions: Actions {
                publish,
                subscribe,
                ..Actions::ALL
            },
            topics: topics.collect::<Option<_>>()?,
            origin: None,
        });
    }
    rules.extend(unlisted.map(|effect| AclRule {
        effect,
        conditions: Vec::new(),
        actions: Actions::ALL,
        topics: Vec::new(),
        origin: None,
    }));
    Some(rules)
}
