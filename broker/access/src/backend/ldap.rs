//! Searches in directories. What a client calls itself is written so that it can only be a value, RFC 4514 and 4515.

mod filter;

use std::sync::Arc;

use serde_json::Value;
use shard_engine::Grant;

use super::QueryError;
use super::record::{ReplyError, Row, allowance, deny_first};
use super::reply::{Answer, StoredUser};
use super::template::{Fact, Facts, Part, Purpose, Template};
use crate::acl::{rules_of_records, truth};
use crate::credentials::Password;

pub use filter::{Comparison, LdapFilter};

/// Maximum number of password values in an entry: a wrong password is compared with each. More: the client is refused.
const PASSWORDS_MAX: usize = 8;

/// How a search is written.
#[derive(Clone, Debug, Default)]
pub struct LdapForm {
    /// Below which entry.
    pub base: String,
    /// For which entries; `${username}` and the like stand for the client's.
    pub filter: String,
    /// Whether the server checks the password, by letting the client's entry log in. It is compared here otherwise.
    pub binds: bool,
    /// Names of attributes.
    pub attributes: Attributes,
}

/// In which attributes of an entry what stands. Empty: nowhere.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    /// The name of its user, which has to be that of the client to the letter: directories take `ALICE` for `alice`.
    pub name: Box<str>,
    /// The hash of its password.
    pub password: Box<str>,
    /// Whether no rule holds for it.
    pub superuser: Box<str>,
    /// Topics to which it may publish.
    pub publish: Box<str>,
    /// Those to which it may subscribe.
    pub subscribe: Box<str>,
    /// Those to which it may do both.
    pub all: Box<str>,
    /// Rules as JSON objects, or lists of them.
    pub rules: Box<str>,
}

/// A search with places for what is known of a client.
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
    /// Below which entry.
    pub base: String,
    /// For which.
    pub filter: String,
    /// With what the entry that was found has to log in; never empty, as that opens everything.
    pub password: Option<String>,
    username: Option<String>,
    /// Whether it is found by its user's name.
    is_named: bool,
    attributes: Arc<Attributes>,
    purpose: Purpose,
}

/// Everything but letters and digits is written as a number, which both RFCs allow everywhere in a value.
fn escaped(value: &str, text: &mut String) {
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
    /// Understands what the operator wrote.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`], and [`QueryError::Filter`] if it is none, everybody's entry would be found, or a name
    /// stands elsewhere than in a value.
    pub fn new(form: &LdapForm, purpose: Purpose) -> Result<Self, QueryError> {
        let (base, filter) = (&form.base, &form.filter);
        let template = Self {
            base: Template::parse(base, purpose)?,
            filter: Template::parse(filter, purpose)?,
            binds: form.binds && purpose == Purpose::Authentication,
            attributes: Arc::new(form.attributes.clone()),
            purpose,
        };
        let is_name = |fact: &Fact| fact.is_client_id() || fact.is_username();
        // Only values have such a thing in them.
        let sample = template.filter.0.iter().map(|part| match part {
            Part::Fact(_) => "\\2a",
            Part::Text(text) => text,
        });
        let is_filter = LdapFilter::parse(&sample.collect::<String>()).is_some();
        if !is_filter || !template.has(is_name) {
            return Err(QueryError::Filter(filter.clone()));
        }
        if template.has(Fact::is_password) {
            return Err(QueryError::Filter(filter.clone()));
        }
        Ok(template)
    }

    pub(super) fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        self.filter.has(is_wanted) || self.base.has(is_wanted)
    }

    /// Whether the password goes to the server.
    pub(super) const fn binds(&self) -> bool {
        self.binds
    }

    /// `None` if the client lacks a name that is wanted, or a password that can be sent.
    pub(super) fn fill(&self, facts: &Facts<'_>) -> Option<LdapRequest> {
        let password = facts.password.filter(|password| !password.is_empty());
        if self.binds && password.is_none() {
            return None;
        }
        // No entry is found by nothing.
        let has_no_name = self.has(Fact::is_username) && facts.username == Some("");
        if has_no_name || self.has(Fact::is_client_id) && facts.client.is_empty() {
            return None;
        }
        Some(LdapRequest {
            base: self.base.fill_known(facts, escaped)?,
            filter: self.filter.fill_known(facts, escaped)?,
            password: password.filter(|_| self.binds).map(ToOwned::to_owned),
            username: facts.username.map(ToOwned::to_owned),
            is_named: self.has(Fact::is_username),
            attributes: Arc::clone(&self.attributes),
            purpose: self.purpose,
        })
    }
}

impl LdapRequest {
    /// Everything on which the answer depends.
    pub(super) fn texts(&self) -> [Option<&str>; 4] {
        let (password, username) = (self.password.as_deref(), self.username.as_deref());
        [Some(&self.base), Some(&self.filter), password, username]
    }

    /// Names of the attributes that are wanted.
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
        // None would mean all.
        if names.is_empty() { vec!["1.1"] } else { names }
    }

    /// What the only entry that was found says. If its password had to be sent, it was right.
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
            let is_told = values(&it.name).next().is_some();
            if self.is_named && !is_told {
                return Err(ReplyError::NameMissing);
            }
            if is_told && !values(&it.name).any(|name| name == username) {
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
                    all.push(vec![allowance(topic, action)?]);
                }
            }
            let mut texts: Vec<_> = values(&it.rules).collect();
            texts.sort_unstable();
            for text in texts {
                let value: Value = serde_json::from_str(text)
                    .map_err(|error| ReplyError::Rule(error.to_string()))?;
                let several = value.as_array().map(Vec::as_slice);
                let several = several.unwrap_or(core::slice::from_ref(&value));
                all.push(rules_of_records(several).map_err(ReplyError::Rule)?);
            }
            return deny_first(all);
        }
        let superuser = values(&it.superuser).next().unwrap_or_default();
        let superuser = truth(superuser).ok_or_else(|| ReplyError::Truth(superuser.to_owned()))?;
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
        return Err(ReplyError::Many);
    }
    let (mut passwords, mut problem) = (Vec::new(), ReplyError::HashMissing);
    for value in values {
        match Password::of_directory(value) {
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

/// All values of an attribute, whose name has no case.
fn values<'a>(entry: &'a Row, wanted: &'a str) -> impl Iterator<Item = &'a str> {
    let is_wanted = |(name, _): &&(Box<str>, String)| name.eq_ignore_ascii_case(wanted);
    entry
        .iter()
        .filter(is_wanted)
        .map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Effect;

    fn form(binds: bool) -> LdapForm {
        LdapForm {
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

    fn facts<'a>(username: Option<&'a str>, password: Option<&'a str>) -> Facts<'a> {
        Facts {
            client: "c,x",
            password,
            ..super::super::template::tests::facts(username)
        }
    }

    fn template(binds: bool, purpose: Purpose) -> LdapTemplate {
        LdapTemplate::new(&form(binds), purpose).expect("valid")
    }

    #[test]
    fn a_name_is_never_a_part_of_the_filter() {
        let template = template(false, Purpose::Authentication);
        for (name, written) in [
            ("alice", "alice"),
            ("*", r"\2a"),
            (
                "*)(uid=*))(|(uid=*",
                r"\2a\29\28uid\3d\2a\29\29\28\7c\28uid\3d\2a",
            ),
            ("a\\", r"a\5c"),
            ("\u{fc}", r"\c3\bc"),
        ] {
            let request = template
                .fill(&facts(Some(name), None))
                .expect("there is one");
            assert_eq!(
                request.filter,
                format!("(&(objectClass=person)(uid={written}))")
            );
            assert_eq!(request.base, r"ou=c\2cx,dc=example");
        }
        for nobody in [None, Some("")] {
            assert!(template.fill(&facts(nobody, None)).is_none());
        }
    }

    #[test]
    fn nobody_logs_in_without_a_password() {
        let template = template(true, Purpose::Authentication);
        // RFC 4513 section 5.1.2: servers say yes to that, and mean nobody.
        assert!(template.fill(&facts(Some("alice"), Some(""))).is_none());
        assert!(template.fill(&facts(Some("alice"), None)).is_none());
        let request = template.fill(&facts(Some("alice"), Some("x")));
        assert_eq!(
            request.expect("it can be asked").password.as_deref(),
            Some("x")
        );
    }

    #[test]
    fn a_search_has_to_be_for_the_client() {
        for filter in [
            "",
            "uid=${username}",
            "(objectClass=*)",
            "(uid=${username}${password})",
            "(uid=${username}))",
            "(${username}=x)",
        ] {
            let form = LdapForm {
                base: String::new(),
                filter: filter.to_owned(),
                ..form(true)
            };
            let template = LdapTemplate::new(&form, Purpose::Authentication);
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
        let request = template(false, purpose).fill(&facts(Some("alice"), Some("x")));
        let entry = entry(&[&[("uid", "alice")], pairs].concat());
        request.expect("it can be asked").read(&entry)
    }

    #[test]
    fn every_usable_password_of_an_entry_counts() {
        let read = |passwords: &[&str]| {
            let pairs: Vec<_> = passwords.iter().map(|it| ("userPassword", *it)).collect();
            read(Purpose::Authentication, &pairs)
        };
        let Ok(Answer::User(user)) = read(&["{SASL}alice@example", "old", "$new"]) else {
            panic!("this is a user");
        };
        assert!(user.password.is(b"old"));
        assert!(matches!(&user.alternatives[..], [other] if other.is(b"$new")));
        let unknown = read(&["{SASL}alice@example"]).err();
        assert!(
            matches!(unknown, Some(ReplyError::Hash(_))),
            "an unknown scheme is not a plain password"
        );
        let many = read(&["x"; PASSWORDS_MAX + 1]).err();
        assert_eq!(many, Some(ReplyError::Many));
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
                panic!("these are rules");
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
        let facts = facts(Some("alice"), Some("x"));
        let compared = template(false, Purpose::Authentication).fill(&facts);
        let compared = compared.expect("it can be asked");
        assert_eq!(
            compared.attributes(),
            ["uid", "userPassword", "isSuperuser"]
        );
        let alice = ("uid", "alice");
        let plain = entry(&[("USERPASSWORD", "x"), ("isSuperuser", "TRUE"), alice]);
        let Ok(Answer::User(user)) = compared.read(&plain) else {
            panic!("this is a user");
        };
        assert!(user.superuser && user.password.is(b"x"));
        let nothing = compared.read(&entry(&[alice]));
        assert_eq!(nothing.err(), Some(ReplyError::HashMissing));
        let unnamed = compared.read(&entry(&[("userPassword", "x")]));
        assert_eq!(
            unnamed.err(),
            Some(ReplyError::NameMissing),
            "it may be that of `ALICE`"
        );

        let bound = template(true, Purpose::Authentication).fill(&facts);
        let bound = bound.expect("it can be asked");
        assert_eq!(bound.attributes(), ["uid", "isSuperuser"]);
        let other = bound.read(&entry(&[("uid", "ALICE")]));
        assert!(matches!(other, Ok(Answer::Ignore)), "she is somebody else");
        let read = bound.read(&entry(&[("uid", "al"), ("uid", "alice")]));
        assert!(matches!(read, Ok(Answer::Allow(grant)) if !grant.superuser));

        let rights = template(true, Purpose::Authorization).fill(&facts);
        let rights = rights.expect("it can be asked");
        let rule = r#"{"permission": "deny", "action": "all", "topic": "b"}"#;
        let read = rights.read(&entry(&[
            alice,
            ("pub", "a"),
            ("pub", "a/#"),
            ("rule", rule),
        ]));
        assert!(matches!(read, Ok(Answer::Rules(rules)) if rules.rules().len() == 3));
        let wrong = rights.read(&entry(&[alice, ("rule", "x")]));
        assert!(matches!(wrong.err(), Some(ReplyError::Rule(_))));
        assert!(matches!(rights.read(&entry(&[alice])), Ok(Answer::Ignore)));
    }
}
