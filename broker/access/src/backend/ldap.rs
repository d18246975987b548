//! LDAP searches. Client input is escaped according to RFC 4514 and 4515.

mod filter;

use std::sync::Arc;

use serde_json::Value;
use shard_engine::Grant;

use super::QueryError;
use super::record::{PatternSize, ReplyError, Row, deny_first, topic_rule};
use super::reply::{Answer, StoredUser};
use super::template::{Part, Purpose, Template, TemplateValues, Variable};
use crate::acl::{parse_bool, rules_from_records};
use crate::credentials::Password;

pub use filter::{Comparison, LdapFilter};

/// Maximum number of passwords in an entry, since each may be hashed. With more, the client is
/// refused.
const PASSWORDS_MAX: usize = 8;

/// The configuration of an LDAP search.
#[derive(Clone, Debug, Default)]
pub struct LdapSettings {
    /// The base DN.
    pub base: String,
    /// The search filter, with placeholders such as `${username}`.
    pub filter: String,
    /// Whether to verify the password by binding as the entry, instead of comparing it locally.
    pub binds: bool,
    /// Names of attributes.
    pub attributes: Attributes,
}

/// The names of the LDAP attributes to read. An empty name disables the attribute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    /// The user name. It must equal the client's exactly, since directories search
    /// case-insensitively.
    pub name: Box<str>,
    /// The password hash.
    pub password: Box<str>,
    /// The superuser flag.
    pub superuser: Box<str>,
    /// Topics allowed for publishing.
    pub publish: Box<str>,
    /// Topics allowed for subscribing.
    pub subscribe: Box<str>,
    /// Topics allowed for both.
    pub all: Box<str>,
    /// Rules as JSON objects, or lists of them.
    pub rules: Box<str>,
}

/// An LDAP search with placeholders.
#[derive(Clone, Debug)]
pub struct LdapTemplate {
    base: Template,
    filter: Template,
    binds: bool,
    attributes: Arc<Attributes>,
    purpose: Purpose,
}

/// A search for one client's entry.
#[derive(Clone, PartialEq, Eq)]
pub struct LdapRequest {
    /// The base DN.
    pub base: String,
    /// The search filter.
    pub filter: String,
    /// The password to bind with. Never empty, because an unauthenticated bind would succeed.
    pub password: Option<String>,
    username: Option<String>,
    /// Whether the search contains the user name.
    is_by_username: bool,
    attributes: Arc<Attributes>,
    purpose: Purpose,
}

/// Hex-escapes every byte but ASCII letters and digits, which is valid in both DNs and filters.
fn escape(value: &str, text: &mut String) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() {
            text.push(byte.into());
        } else {
            text.push('\\');
            text.extend([byte >> 4, byte & 15].map(|digit| char::from(HEX[usize::from(digit)])));
        }
    }
}

impl LdapTemplate {
    /// Parses and validates a search.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`], or [`QueryError::Filter`] if the filter is malformed, does not
    /// select a client, contains the password or has a placeholder outside a value.
    pub fn new(settings: &LdapSettings, purpose: Purpose) -> Result<Self, QueryError> {
        let (base, filter) = (&settings.base, &settings.filter);
        let template = Self {
            base: Template::parse(base, purpose)?,
            filter: Template::parse(filter, purpose)?,
            binds: settings.binds && purpose == Purpose::Authentication,
            attributes: Arc::new(settings.attributes.clone()),
            purpose,
        };
        let is_name = |variable: &Variable| variable.is_client_id() || variable.is_username();
        // An escape is valid only inside a value, so a placeholder elsewhere fails to parse.
        let sample = template.filter.0.iter().map(|part| match part {
            Part::Variable(_) => "\\2a",
            Part::Text(text) => text,
        });
        let is_filter = LdapFilter::parse(&sample.collect::<String>()).is_some();
        if !is_filter || !template.has(is_name) {
            return Err(QueryError::Filter(filter.clone()));
        }
        if template.has(Variable::is_password) {
            return Err(QueryError::Filter(filter.clone()));
        }
        Ok(template)
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        self.filter.has(predicate) || self.base.has(predicate)
    }

    /// Whether the password goes to the server.
    pub(super) const fn binds(&self) -> bool {
        self.binds
    }

    /// Builds the search; `None` if a placeholder has no value or a bind has no password.
    pub(super) fn fill(&self, inputs: &TemplateValues<'_>) -> Option<LdapRequest> {
        let password = inputs.password.filter(|password| !password.is_empty());
        if self.binds && password.is_none() {
            return None;
        }
        // An empty name identifies no entry.
        let has_no_name = self.has(Variable::is_username) && inputs.username == Some("");
        if has_no_name || self.has(Variable::is_client_id) && inputs.client.is_empty() {
            return None;
        }
        Some(LdapRequest {
            base: self.base.fill_required(inputs, escape)?,
            filter: self.filter.fill_required(inputs, escape)?,
            password: password.filter(|_| self.binds).map(ToOwned::to_owned),
            username: inputs.username.map(ToOwned::to_owned),
            is_by_username: self.has(Variable::is_username),
            attributes: Arc::clone(&self.attributes),
            purpose: self.purpose,
        })
    }
}

impl LdapRequest {
    /// The values that the answer depends on.
    pub(super) fn cache_key_parts(&self) -> [Option<&str>; 4] {
        let (password, username) = (self.password.as_deref(), self.username.as_deref());
        [Some(&self.base), Some(&self.filter), password, username]
    }

    /// The attributes to request.
    #[must_use]
    pub fn attributes(&self) -> Vec<&str> {
        let it = &*self.attributes;
        let names: &[&str] = match self.purpose {
            Purpose::Authentication if self.password.is_some() => &[&it.name, &it.superuser],
            Purpose::Authentication => &[&it.name, &it.password, &it.superuser],
            Purpose::Authorization => &[&it.name, &it.publish, &it.subscribe, &it.all, &it.rules],
        };
        let names = names.iter().copied().filter(|name| !name.is_empty());
        let names: Vec<_> = names.collect();
        // An empty list would request all attributes; `1.1` requests none.
        if names.is_empty() { vec!["1.1"] } else { names }
    }

    /// Interprets the single entry found. If a bind is required, it must already have succeeded.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, entry: &Row) -> Result<Answer, ReplyError> {
        let it = &*self.attributes;
        let values = |wanted| values(entry, wanted);
        if let Some(username) = &self.username
            && !it.name.is_empty()
        {
            let has_name = values(&it.name).next().is_some();
            if self.is_by_username && !has_name {
                return Err(ReplyError::NameMissing);
            }
            if has_name && !values(&it.name).any(|name| name == username) {
                return Ok(Answer::Ignore);
            }
        }
        if self.purpose == Purpose::Authorization {
            let mut all = Vec::new();
            let lists = [
                (&it.publish, "publish"),
                (&it.subscribe, "subscribe"),
                (&it.all, "all"),
            ];
            for (name, action) in lists {
                for topic in values(name) {
                    all.push(vec![topic_rule(topic, action)?]);
                }
            }
            let mut texts: Vec<_> = values(&it.rules).collect();
            texts.sort_unstable();
            let mut size = PatternSize::default();
            for text in texts {
                let value: Value = serde_json::from_str(text)
                    .map_err(|error| ReplyError::Rule(error.to_string()))?;
                let records = value.as_array().map(Vec::as_slice);
                let records = records.unwrap_or(core::slice::from_ref(&value));
                let rules = rules_from_records(records).map_err(ReplyError::Rule)?;
                rules.iter().try_for_each(|rule| size.add(rule))?;
                all.push(rules);
            }
            return deny_first(all);
        }
        let superuser = values(&it.superuser).next().unwrap_or_default();
        let superuser =
            parse_bool(superuser).ok_or_else(|| ReplyError::Boolean(superuser.to_owned()))?;
        if self.password.is_some() {
            return Ok(Answer::Allow(Grant {
                superuser,
                ..Grant::default()
            }));
        }
        user(values(&it.password).collect(), superuser).map(Answer::User)
    }
}

/// A user with these values of the password attribute. Values in an unsupported scheme are skipped if there are others.
fn user(values: Vec<&str>, superuser: bool) -> Result<StoredUser, ReplyError> {
    if values.len() > PASSWORDS_MAX {
        return Err(ReplyError::TooMany);
    }
    let (mut passwords, mut problem) = (Vec::new(), ReplyError::HashMissing);
    for value in values {
        match Password::from_ldap(value) {
            Ok(password) => passwords.push(password),
            Err(error) => problem = error.into(),
        }
    }
    let mut passwords = passwords.into_iter();
    Ok(StoredUser {
        password: passwords.next().ok_or(problem)?,
        alternatives: passwords.collect(),
        superuser,
    })
}

/// All values of an attribute, whose name is case-insensitive.
fn values<'a>(entry: &'a Row, wanted: &'a str) -> impl Iterator<Item = &'a str> {
    let predicate = |(name, _): &&(Box<str>, String)| name.eq_ignore_ascii_case(wanted);
    entry
        .iter()
        .filter(predicate)
        .map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Effect;

    fn settings(binds: bool) -> LdapSettings {
        LdapSettings {
            base: "ou=${clientid},dc=example".to_owned(),
            filter: "(&(objectClass=person)(uid=${username}))".to_owned(),
            binds,
            attributes: Attributes {
                name: "uid".into(),
                password: "userPassword".into(),
                superuser: "isSuperuser".into(),
                publish: "pub".into(),
                rules: "rule".into(),
                ..Attributes::default()
            },
        }
    }

    fn inputs<'a>(username: Option<&'a str>, password: Option<&'a str>) -> TemplateValues<'a> {
        TemplateValues {
            client: "c,x",
            password,
            ..super::super::template::tests::inputs(username)
        }
    }

    fn template(binds: bool, purpose: Purpose) -> LdapTemplate {
        LdapTemplate::new(&settings(binds), purpose).expect("valid")
    }

    #[test]
    fn a_name_is_never_a_part_of_the_filter() {
        let template = template(false, Purpose::Authentication);
        for (name, escaped) in [
            ("alice", "alice"),
            ("*", r"\2a"),
            (
                "*)(uid=*))(|(uid=*",
                r"\2a\29\28uid\3d\2a\29\29\28\7c\28uid\3d\2a",
            ),
            ("a\\", r"a\5c"),
            ("\u{fc}", r"\c3\bc"),
        ] {
            let request = template.fill(&inputs(Some(name), None)).expect("present");
            assert_eq!(
                request.filter,
                format!("(&(objectClass=person)(uid={escaped}))")
            );
            assert_eq!(request.base, r"ou=c\2cx,dc=example");
        }
        for missing in [None, Some("")] {
            assert!(template.fill(&inputs(missing, None)).is_none());
        }
    }

    #[test]
    fn a_bind_requires_a_non_empty_password() {
        let template = template(true, Purpose::Authentication);
        // RFC 4513 section 5.1.2: a bind with an empty password succeeds as anonymous.
        assert!(template.fill(&inputs(Some("alice"), Some(""))).is_none());
        assert!(template.fill(&inputs(Some("alice"), None)).is_none());
        let request = template.fill(&inputs(Some("alice"), Some("x")));
        assert_eq!(request.expect("a request").password.as_deref(), Some("x"));
    }

    #[test]
    fn a_filter_must_select_the_client() {
        for filter in [
            "",
            "uid=${username}",
            "(objectClass=*)",
            "(uid=${username}${password})",
            "(uid=${username}))",
            "(${username}=x)",
        ] {
            let settings = LdapSettings {
                base: String::new(),
                filter: filter.to_owned(),
                ..settings(true)
            };
            let template = LdapTemplate::new(&settings, Purpose::Authentication);
            assert!(template.is_err(), "{filter}");
        }
    }

    fn entry(pairs: &[(&str, &str)]) -> Row {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| ((*name).into(), (*value).to_owned()))
            .collect()
    }

    /// Reads alice's entry with these attributes.
    fn read(purpose: Purpose, pairs: &[(&str, &str)]) -> Result<Answer, ReplyError> {
        let request = template(false, purpose).fill(&inputs(Some("alice"), Some("x")));
        let entry = entry(&[&[("uid", "alice")], pairs].concat());
        request.expect("a request").read(&entry)
    }

    #[test]
    fn every_usable_password_of_an_entry_counts() {
        let read = |passwords: &[&str]| {
            let pairs: Vec<_> = passwords.iter().map(|it| ("userPassword", *it)).collect();
            read(Purpose::Authentication, &pairs)
        };
        let Ok(Answer::User(user)) = read(&["{SASL}alice@example", "old", "$new"]) else {
            panic!("expected a user");
        };
        assert!(user.password.verify(b"old"));
        assert!(matches!(&user.alternatives[..], [other] if other.verify(b"$new")));
        let unknown = read(&["{SASL}alice@example"]).err();
        assert!(
            matches!(unknown, Some(ReplyError::Hash(_))),
            "an unknown scheme is not a plain password"
        );
        let many = read(&["x"; PASSWORDS_MAX + 1]).err();
        assert_eq!(many, Some(ReplyError::TooMany));
    }

    #[test]
    fn deny_rules_come_first_and_a_list_keeps_its_order() {
        let allow = r#"{"permission": "allow", "action": "all", "topic": "a"}"#;
        let deny = r#"{"permission": "deny", "action": "all", "topic": "b"}"#;
        let list = format!("[{allow}, {deny}]");
        let mut pairs = [
            ("pub", "#"),
            ("rule", allow),
            ("rule", &list),
            ("rule", deny),
        ];
        for _ in 0..pairs.len() {
            pairs.rotate_left(1);
            let Ok(Answer::Rules(rules)) = read(Purpose::Authorization, &pairs) else {
                panic!("expected rules");
            };
            let denies = rules.rules().iter().map(|it| it.effect == Effect::Deny);
            assert_eq!(
                denies.collect::<Vec<_>>(),
                [true, false, true, false, false]
            );
        }
    }

    #[test]
    fn an_entry_is_a_user_or_has_rules() {
        let inputs = inputs(Some("alice"), Some("x"));
        let compared = template(false, Purpose::Authentication).fill(&inputs);
        let compared = compared.expect("a request");
        assert_eq!(
            compared.attributes(),
            ["uid", "userPassword", "isSuperuser"]
        );
        let alice = ("uid", "alice");
        let plain = entry(&[("USERPASSWORD", "x"), ("isSuperuser", "TRUE"), alice]);
        let Ok(Answer::User(user)) = compared.read(&plain) else {
            panic!("expected a user");
        };
        assert!(user.superuser && user.password.verify(b"x"));
        let nothing = compared.read(&entry(&[alice]));
        assert_eq!(nothing.err(), Some(ReplyError::HashMissing));
        let unnamed = compared.read(&entry(&[("userPassword", "x")]));
        assert_eq!(
            unnamed.err(),
            Some(ReplyError::NameMissing),
            "the entry could belong to `ALICE`"
        );

        let bound = template(true, Purpose::Authentication).fill(&inputs);
        let bound = bound.expect("a request");
        assert_eq!(bound.attributes(), ["uid", "isSuperuser"]);
        let other = bound.read(&entry(&[("uid", "ALICE")]));
        assert!(matches!(other, Ok(Answer::Ignore)), "a different user");
        let read = bound.read(&entry(&[("uid", "al"), ("uid", "alice")]));
        assert!(matches!(read, Ok(Answer::Allow(grant)) if !grant.superuser));

        let authorization = template(true, Purpose::Authorization).fill(&inputs);
        let authorization = authorization.expect("a request");
        let rule = r#"{"permission": "deny", "action": "all", "topic": "b"}"#;
        let read = authorization.read(&entry(&[
            alice,
            ("pub", "a"),
            ("pub", "a/#"),
            ("rule", rule),
        ]));
        assert!(matches!(read, Ok(Answer::Rules(rules)) if rules.rules().len() == 3));
        let wrong = authorization.read(&entry(&[alice, ("rule", "x")]));
        assert!(matches!(wrong.err(), Some(ReplyError::Rule(_))));
        assert!(matches!(
            authorization.read(&entry(&[alice])),
            Ok(Answer::Ignore)
        ));
    }
}
