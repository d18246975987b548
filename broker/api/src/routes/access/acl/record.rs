//! The JSON representation of ACL rules. Their *owner* is the client or user that they apply to.

use broker_access::{Actions, Condition, DynamicRule, Effect, RuleList, RuleScope};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use utoipa::ToSchema;
use wire_message::check_text;

use crate::request::{AuditNames, Audited};

/// Maximum length of a name, which is that of an MQTT string.
const NAME_BYTES_MAX: usize = 65_535;

/// The ACL rules of a client, of a user, or for all clients. The first match decides
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OwnRules {
    /// The user, for `users`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    username: Option<String>,
    /// The client, for `clients`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clientid: Option<String>,
    #[schema(value_type = Vec<RuleRecord>)]
    #[serde(deserialize_with = "read_rules", serialize_with = "show_rules")]
    rules: Vec<DynamicRule>,
}

impl Audited for OwnRules {
    fn audit(&self, names: &mut AuditNames) {
        self.audit_owner(names);
        self.audit_rules(names);
    }
}

/// The serialized form of a rule. [`DynamicRule::of_record`] parses it.
#[derive(Debug, Serialize, ToSchema)]
#[schema(description = "An ACL rule. Regular expressions match whole names")]
#[serde(deny_unknown_fields)]
pub struct RuleRecord {
    /// A topic filter. Placeholders: `${clientid}`, `${username}`, `${cert_common_name}`, `${cert_subject}`, `${client_attrs.NAME}`,
    /// `${zone}`, `${listener}` and `${peerhost}`. `eq a/#` matches that filter literally
    topic: String,
    permission: RulePermission,
    action: RuleAction,
    /// QoS levels that the rule applies to
    #[schema(required = false)]
    qos: Vec<u8>,
    /// `true`: only messages with the RETAIN flag; `false`: only those without; `all`: both
    #[schema(required = false)]
    retain: RuleRetain,
    /// Only client IDs that match this regular expression
    #[serde(skip_serializing_if = "Option::is_none")]
    clientid_re: Option<String>,
    /// Only authenticated user names that match this regular expression
    #[serde(skip_serializing_if = "Option::is_none")]
    username_re: Option<String>,
    /// Only clients from these comma-separated addresses or networks
    #[serde(skip_serializing_if = "Option::is_none")]
    ipaddr: Option<String>,
    /// Only clients in a zone whose name matches this regular expression
    #[serde(skip_serializing_if = "Option::is_none")]
    zone_re: Option<String>,
    /// Only clients of listeners that match this regular expression, such as `ssl:.*`
    #[serde(skip_serializing_if = "Option::is_none")]
    listener_re: Option<String>,
}

/// Whether a rule allows or denies
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum RulePermission {
    Allow,
    Deny,
}

/// The action that a rule applies to
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum RuleAction {
    All,
    Publish,
    Subscribe,
}

/// The RETAIN flag that a rule applies to
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum RuleRetain {
    All(AllMessages),
    Only(bool),
}

/// Any message
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum AllMessages {
    All,
}

fn read_rules<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<DynamicRule>, D::Error> {
    let records = Vec::<Value>::deserialize(from)?;
    let rules = records.iter().map(DynamicRule::of_record);
    rules.collect::<Result<_, _>>().map_err(D::Error::custom)
}

fn show_rules<S: Serializer>(rules: &[DynamicRule], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(rules.iter().map(RuleRecord::from))
}

/// Deserializes a list, or a single item as a list of one.
pub(super) fn one_or_more<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    let value = Value::deserialize(from)?;
    let list = if value.is_array() {
        value
    } else {
        Value::Array(vec![value])
    };
    serde_json::from_value(list).map_err(D::Error::custom)
}

impl OwnRules {
    /// The rules of one owner.
    #[must_use]
    pub fn new(scope: RuleScope, name: &str, rules: &[DynamicRule]) -> Self {
        let named = |kind| (scope == kind).then(|| name.to_owned());
        Self {
            username: named(RuleScope::User),
            clientid: named(RuleScope::Client),
            rules: rules.to_vec(),
        }
    }

    /// The rules of a user, of a client, or, if neither is given, of all clients.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub(super) fn of(
        username: Option<String>,
        clientid: Option<String>,
        rules: Vec<DynamicRule>,
    ) -> Result<Self, String> {
        let own = Self {
            username,
            clientid,
            rules,
        };
        own.scope()?;
        Ok(own)
    }

    pub(super) fn audit_owner(&self, names: &mut AuditNames) {
        if let Some(name) = self.username.as_ref().or(self.clientid.as_ref()) {
            names.add(name);
        }
    }

    /// Adds the rules to an audit entry, if their owner is valid.
    pub(super) fn audit_rules(&self, names: &mut AuditNames) {
        let Ok((scope, name, rules)) = self.read() else {
            return;
        };
        for rule in rules {
            let line = rule.line(scope, name);
            // The owner may be only in the path, so do not claim that the rule is for all.
            let line = match scope {
                RuleScope::All if rule.conditions.is_empty() => line.replacen(" all ", " ", 1),
                RuleScope::All | RuleScope::Client | RuleScope::User => line,
            };
            names.add(&line);
        }
    }

    /// Sets the owner, unless the rules already have one.
    pub(super) fn or_owner(self, scope: RuleScope, name: &str) -> Self {
        if self.username.is_some() || self.clientid.is_some() {
            return self;
        }
        let rules = self.rules;
        Self {
            rules,
            ..Self::new(scope, name, &[])
        }
    }

    /// The owner's kind and name, and the rules.
    ///
    /// # Errors
    ///
    /// Why the owner is invalid, without a final period.
    pub fn read(&self) -> Result<(RuleScope, &str, &[DynamicRule]), String> {
        let (scope, name) = self.scope()?;
        Ok((scope, name, &self.rules))
    }

    /// Like [`Self::read`], but moves the rules out.
    pub(crate) fn into_list(self) -> Result<RuleList, String> {
        let (scope, name) = self.scope()?;
        Ok((scope, name.into(), self.rules))
    }

    fn scope(&self) -> Result<(RuleScope, &str), String> {
        let (scope, field, name) = match (&self.clientid, &self.username) {
            (None, None) => return Ok((RuleScope::All, "")),
            (None, Some(name)) => (RuleScope::User, "username", name.as_str()),
            (Some(name), None) => (RuleScope::Client, "clientid", name.as_str()),
            (Some(_), Some(_)) => {
                return Err("give either `clientid` or `username`, not both".to_owned());
            }
        };
        check(name).map_err(|why| format!("`{field}` {why}"))?;
        Ok((scope, name))
    }
}

/// Checks that a name is a non-empty MQTT string.
fn check(text: &str) -> Result<(), &'static str> {
    if text.is_empty() {
        Err("is empty")
    } else if text.len() > NAME_BYTES_MAX {
        Err("is too long")
    } else {
        let checked = check_text(text.as_bytes()).map(drop);
        checked.map_err(|_| "has a control character")
    }
}

impl From<&DynamicRule> for RuleRecord {
    fn from(rule: &DynamicRule) -> Self {
        let Actions {
            publish,
            subscribe,
            qos,
            retain,
        } = rule.actions;
        let condition = |name| {
            let mut fields = rule.conditions.iter().filter_map(Condition::field);
            fields
                .find(|(field, _)| *field == name)
                .map(|(_, text)| text)
        };
        Self {
            topic: rule.topic.to_string(),
            permission: match rule.effect {
                Effect::Allow => RulePermission::Allow,
                Effect::Deny => RulePermission::Deny,
            },
            action: match (publish, subscribe) {
                (true, true) => RuleAction::All,
                (true, false) => RuleAction::Publish,
                (false, _) => RuleAction::Subscribe,
            },
            qos: (0..=2).filter(|level| qos >> level & 1 == 1).collect(),
            retain: retain.map_or(RuleRetain::All(AllMessages::All), RuleRetain::Only),
            clientid_re: condition("clientid_re"),
            username_re: condition("username_re"),
            ipaddr: condition("ipaddr"),
            zone_re: condition("zone_re"),
            listener_re: condition("listener_re"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(rules: Value) -> Result<OwnRules, String> {
        let read: OwnRules = serde_json::from_value(rules).map_err(|error| error.to_string())?;
        let (scope, name, rules) = read.read()?;
        Ok(OwnRules::new(scope, name, rules))
    }

    #[test]
    fn rules_are_serialized_with_their_defaults() {
        let short = json!({"username": "u", "rules": [
            {"topic": "a/${clientid}/#", "permission": "allow", "action": "all"},
            {"topic": "eq #", "permission": "deny", "action": "subscribe", "qos": 1},
            {"topic": "b", "permission": "deny", "action": "publish", "qos": [1, 0], "retain": true, "listener_re": "ssl:.*",
             "clientid_re": "dev-\\d+", "username_re": "a|b", "ipaddr": "10.0.0.0/8,::1", "zone_re": "site \".*\""},
        ]});
        let whole = json!({"username": "u", "rules": [
            {"topic": "a/${clientid}/#", "permission": "allow", "action": "all", "qos": [0, 1, 2], "retain": "all"},
            {"topic": "eq #", "permission": "deny", "action": "subscribe", "qos": [1], "retain": "all"},
            {"topic": "b", "permission": "deny", "action": "publish", "qos": [0, 1], "retain": true, "listener_re": "ssl:.*",
             "clientid_re": "dev-\\d+", "username_re": "a|b", "ipaddr": "10.0.0.0/8,::1/128", "zone_re": "site \".*\""},
        ]});
        let shown = read(short).expect("valid");
        assert_eq!(serde_json::to_value(&shown).expect("plain"), whole);
        assert_eq!(read(whole).as_ref(), Ok(&shown));
    }

    #[test]
    fn invalid_rules_are_rejected_with_the_cause() {
        let rule = |change: Value| {
            let mut rule = json!({"topic": "a", "permission": "allow", "action": "publish"});
            let changes = change.as_object().expect("fields");
            rule.as_object_mut()
                .expect("fields")
                .extend(changes.clone());
            json!({"rules": [rule]})
        };
        for (rules, expected) in [
            (
                rule(json!({"topic": "a+"})),
                "the topic `a+` has a wildcard",
            ),
            (rule(json!({"topic": "a\nb"})), "has a control character"),
            (rule(json!({"topic": ""})), "is empty"),
            (
                rule(json!({"permission": "maybe"})),
                "`permission` must be `allow` or `deny`",
            ),
            (
                rule(json!({"ipaddr": "10.0.0.0/33"})),
                "`10.0.0.0/33` is neither an address nor a network",
            ),
            (
                rule(json!({"username_re": "("})),
                "`(` is not a usable regular expression",
            ),
            (
                rule(json!({"zone_re": ""})),
                "`zone_re` must be a non-empty string",
            ),
            (rule(json!({"cert": "x"})), "unknown rule field `cert`"),
            (
                rule(json!({"qos": [3]})),
                "`qos` must be one or more of 0, 1 and 2",
            ),
            (rule(json!({"qos": []})), "`qos` must be one or more"),
            (
                rule(json!({"retain": "some"})),
                "`retain` must be `all`, true or false",
            ),
            (
                rule(json!({"retain": true, "action": "all"})),
                "`retain` applies to publishing only",
            ),
            (json!({"username": "", "rules": []}), "`username` is empty"),
            (
                json!({"username": "a", "clientid": "b", "rules": []}),
                "or `username`, not both",
            ),
        ] {
            let problem = read(rules).expect_err(expected);
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
