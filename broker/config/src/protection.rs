//! What protects a broker, and what a new configuration ends of that.
//!
//! Every way of changing the configuration asks [`Protection::losses`]. A request must confirm a loss, and a file must write it out.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use crate::tls::{self, is_written};
use crate::value::AnonymousClients::{self, Auto, Loopback, No, Yes};
use crate::value::{Mechanism, PasswordBackend, Permission};
use crate::{AuthenticationConfig, Config, Effective, Listener};

/// The file in `node.data_dir` with the [`Protection`] that the broker has last had.
pub const PROTECTION_FILE: &str = "protection.json";

const AUTHENTICATION: &str = "authentication";
const ACL: &str = "ACL";
const SOURCES: &str = "authorization.sources";
const NO_MATCH: &str = "authorization.no_match";

/// The start of the subject of an ACL source. Its type and its number among those of that type follow.
const SOURCE: &str = "ACL source ";

/// The subjects of the safeguards that are on. They are stored and sent to other nodes, so a subject never changes its text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protection(pub BTreeSet<String>);

/// A safeguard that ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// What ends, and what follows from that.
    pub effect: String,
    /// Who notices it.
    pub affected: Affected,
}

/// Who notices a [`Loss`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affected {
    /// The MQTT clients.
    Clients,
    /// The users of the built-in database.
    StoredUsers,
    /// Other servers, or the callers of the API.
    Others,
}

/// One thing that protects the broker, as a configuration has it.
pub(crate) struct Safeguard {
    /// What it protects. Unlike the key of a list item, this is the same when the list changes.
    pub(crate) subject: String,
    pub(crate) is_on: bool,
    /// The key with which a file confirms its end, and the value for that.
    pub(crate) key: String,
    pub(crate) off: &'static str,
    pub(crate) effect: String,
    pub(crate) affected: Affected,
    /// The subject whose end includes the end of this one.
    pub(crate) part_of: Option<&'static str>,
}

impl Protection {
    /// The protection of a configuration.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let mut subjects = BTreeMap::new();
        for safeguard in safeguards(config) {
            *subjects.entry(safeguard.subject).or_insert(true) &= safeguard.is_on;
        }
        subjects.retain(|_, is_on| *is_on);
        Self(subjects.into_keys().collect())
    }

    /// The part that concerns other nodes too: without the TLS of this node's API and links.
    #[must_use]
    pub fn of_clients(config: &Config) -> Self {
        let mut all = Self::of(config);
        all.0.remove(tls::API_CERTIFICATE);
        all.0.remove(tls::CLUSTER_AUTHORITY);
        all
    }

    /// The part that `after` keeps.
    #[must_use]
    pub fn kept_by(&self, after: &Config) -> Self {
        Self(&self.0 & &Self::of(after).0)
    }

    /// Parses its stored form, a JSON list; `None` if that is malformed.
    #[must_use]
    pub fn parse(content: &[u8]) -> Option<Self> {
        serde_json::from_slice(content).ok().map(Self)
    }

    /// What `after` lacks of it. A listener or a connector that is removed takes its safeguards along, which is no loss.
    #[must_use]
    pub fn losses(&self, after: &Config) -> Vec<Loss> {
        let mut ended = self.ended(after);
        let subjects: Vec<_> = ended.iter().map(|it| it.subject.clone()).collect();
        ended.retain(|it| !subjects.iter().any(|whole| Some(&**whole) == it.part_of));
        let mut losses: Vec<_> = ended.into_iter().map(Safeguard::into_loss).collect();
        losses.dedup();
        losses
    }

    /// Checks that `after`, whose effective values are `values`, lacks nothing of it merely because a key is left out.
    ///
    /// # Errors
    ///
    /// Says what would end, and what to write if that is intended.
    pub fn check_written_out(&self, after: &Config, values: &[Effective]) -> Result<(), String> {
        let mut omitted = BTreeMap::new();
        for it in self.ended(after) {
            if !is_written(values, &it.key) {
                let Safeguard {
                    key, off, effect, ..
                } = it;
                let line = format!(
                    "`{key}` is left out, so {effect}; put it back, or write `{key} = {off}` if that is intended"
                );
                omitted.entry(key).or_insert(line);
            }
        }
        let lines: Vec<_> = omitted.into_values().collect();
        if lines.is_empty() {
            Ok(())
        } else {
            Err(lines.join("\n"))
        }
    }

    fn ended(&self, after: &Config) -> Vec<Safeguard> {
        let mut all = safeguards(after);
        let is_gone = |subject: &&String| {
            subject.starts_with(SOURCE) && all.iter().all(|it| it.subject != **subject)
        };
        let gone = self.0.iter().filter(is_gone);
        let gone: Vec<_> = gone.map(|it| source(it.clone(), false)).collect();
        all.extend(gone);
        all.retain(|it| !it.is_on && self.0.contains(&it.subject));
        all
    }
}

/// The stored form.
impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list: serde_json::Value = self.0.iter().map(String::as_str).collect();
        writeln!(f, "{list:#}")
    }
}

impl Safeguard {
    /// One that concerns all clients.
    fn new(subject: &str, is_on: bool, (key, off): (&str, &'static str), effect: &str) -> Self {
        Self {
            subject: subject.to_owned(),
            is_on,
            key: key.to_owned(),
            off,
            effect: effect.to_owned(),
            affected: Affected::Clients,
            part_of: None,
        }
    }

    fn into_loss(self) -> Loss {
        Loss {
            effect: self.effect,
            affected: self.affected,
        }
    }
}

impl Config {
    /// Whether the ACL can refuse anything to a client without rules of its own.
    #[must_use]
    pub fn has_acl(&self) -> bool {
        match self.authorization.no_match {
            Permission::Allow => self.authorization.sources.iter().any(|it| it.enable),
            Permission::Auto => !self.authorization.sources.is_empty(),
            Permission::Deny => true,
        }
    }

    /// The effective value of `allow_anonymous`, which is never `auto`.
    #[must_use]
    pub fn anonymous_clients(&self) -> AnonymousClients {
        match self.authentication_settings.allow_anonymous {
            Auto if self.authentication.is_empty() => Loopback,
            Auto | No => No,
            Loopback => Loopback,
            Yes => Yes,
        }
    }
}

/// Describes the protection that `before` has and `after` lacks.
#[must_use]
pub fn ended_protection(before: &Config, after: &Config) -> Vec<String> {
    let losses = Protection::of(before).losses(after);
    losses.into_iter().map(|it| it.effect).collect()
}

fn safeguards(config: &Config) -> Vec<Safeguard> {
    let uses_database = |it: &AuthenticationConfig| {
        let has_backend = matches!(it.mechanism, Mechanism::PasswordBased | Mechanism::Scram);
        it.enable && has_backend && it.backend == PasswordBackend::BuiltInDatabase
    };
    let chain = (AUTHENTICATION, "[]");
    let mut all = vec![
        Safeguard::new(
            AUTHENTICATION,
            !config.authentication.is_empty(),
            chain,
            "authentication ends: no authenticator is left, so no password is checked",
        ),
        Safeguard {
            affected: Affected::StoredUsers,
            part_of: Some(AUTHENTICATION),
            ..Safeguard::new(
                "built-in users",
                config.authentication.iter().any(uses_database),
                chain,
                "stored users and devices can't log in: `authentication` lacks `{ backend = built_in_database }`",
            )
        },
        Safeguard::new(
            "isolation",
            config.tenants.isolated_by().is_some(),
            ("tenants.isolate", "false"),
            "isolation ends: each tenant can read the messages of the others",
        ),
    ];
    all.extend(config.listening().flat_map(|it| of_listener(config, it)));
    all.extend(of_acl(config));
    all.extend(tls::safeguards(config));
    all
}

/// Whether the clients of a listener need credentials: all of them, the remote ones, and those for a gateway's own chain.
fn of_listener(config: &Config, listener: &Listener) -> Vec<Safeguard> {
    let (name, path) = (listener.to_string(), listener.path());
    let anonymous = anonymous_on(config, listener);
    let effect = format!("authentication ends on {name}: clients can connect without credentials");
    let switch = format!("{path}.enable_authn");
    let safeguard = |kind: &str, is_on, cause: (&str, &'static str)| {
        let has_authn = listener.config.enable_authn;
        let cause = if has_authn {
            cause
        } else {
            (&*switch, "false")
        };
        Safeguard {
            part_of: Some(AUTHENTICATION),
            ..Safeguard::new(&format!("{kind} on {name}"), is_on, cause, &effect)
        }
    };
    let has_own_chain = config.listeners_with_own_chain().any(|it| it == name);
    let mut all = Vec::new();
    if let Some((gateway, _)) = path.split_once(".listeners.")
        && listener.gateway.is_some()
        && (has_own_chain || anonymous != No)
    {
        let chain = format!("{gateway}.{AUTHENTICATION}");
        all.push(safeguard(
            "own credentials",
            anonymous == No,
            (&chain, "[]"),
        ));
    }
    if !has_own_chain {
        let cause = match config.authentication_settings.allow_anonymous {
            Auto => (AUTHENTICATION, "[]"),
            Loopback | No | Yes => ("authentication_settings.allow_anonymous", "true"),
        };
        all.push(safeguard("credentials", anonymous == No, cause));
        all.push(safeguard("remote credentials", anonymous != Yes, cause));
    }
    all
}

fn of_acl(config: &Config) -> Vec<Safeguard> {
    let allows = config.authorization.no_match == Permission::Allow;
    let cause = if allows {
        (NO_MATCH, "allow")
    } else {
        (SOURCES, "[]")
    };
    let mut all = vec![
        Safeguard::new(
            ACL,
            config.has_acl(),
            cause,
            "the ACL ends: every client may use every topic",
        ),
        Safeguard {
            part_of: Some(ACL),
            ..Safeguard::new(
                "ACL default",
                config.has_acl() && !allows,
                cause,
                "the ACL ends for topics without a rule: every client may use them",
            )
        },
    ];
    let mut counts = BTreeMap::new();
    for it in config.authorization.sources.iter().filter(|it| it.enable) {
        let number = counts.entry(it.r#type).or_insert(0);
        *number += 1;
        all.push(source(format!("{SOURCE}{} {number}", it.r#type), true));
    }
    all
}

fn source(subject: String, is_on: bool) -> Safeguard {
    let kind = subject[SOURCE.len()..]
        .split(' ')
        .next()
        .unwrap_or_default();
    let effect = format!("an ACL source ends: the rules of a `{kind}` source no longer apply");
    Safeguard {
        subject,
        part_of: Some(ACL),
        ..Safeguard::new("", is_on, (SOURCES, "[]"), &effect)
    }
}

/// Where the clients of a listener can connect from without credentials.
///
/// The default of a broker without authenticators counts as `Yes`, because it has no authentication that could end.
fn anonymous_on(config: &Config, listener: &Listener) -> AnonymousClients {
    let (name, anonymous) = (listener.to_string(), config.anonymous_clients());
    if !listener.config.enable_authn {
        Yes
    } else if config.listeners_with_own_chain().any(|it| it == name) {
        No
    } else if anonymous == Loopback && config.authentication.is_empty() {
        Yes
    } else {
        anonymous
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: (&str, &str) = ("AUTHENTICATION", "[{backend = built_in_database}]");
    const ACL: (&str, &str) = ("AUTHORIZATION__SOURCES", "[{type = built_in_database}]");
    const DISABLED_ACL: (&str, &str) = (ACL.0, "[{type = built_in_database, enable = false}]");
    const ALLOW: (&str, &str) = ("AUTHORIZATION__NO_MATCH", "allow");
    const ANONYMOUS: (&str, &str) = ("AUTHENTICATION_SETTINGS__ALLOW_ANONYMOUS", "true");
    const LOCAL: (&str, &str) = (ANONYMOUS.0, "loopback");
    const CLOSED: (&str, &str) = (ANONYMOUS.0, "false");
    const OPEN: (&str, &str) = ("LISTENERS__TCP__DEFAULT__ENABLE_AUTHN", "false");

    const TENANT: [(&str, &str); 2] = [
        (
            "MQTT__CLIENT_ATTRS_INIT",
            "[{expression = username, set_as_attr = tenant}]",
        ),
        ("TENANTS__ATTRIBUTE", "tenant"),
    ];

    fn load(values: &[(&str, &str)]) -> crate::Loaded {
        let variables = values
            .iter()
            .map(|(name, value)| (format!("SKEIN__{name}"), (*value).to_owned()));
        crate::load(None, variables).unwrap()
    }

    fn ended_by(before: &[(&str, &str)], after: &[(&str, &str)]) -> Vec<String> {
        let all = ended_protection(&load(before).config, &load(after).config);
        let subjects = all.iter().filter_map(|it| it.split(": ").next());
        subjects.map(str::to_owned).collect()
    }

    #[test]
    fn a_file_ends_protection_only_by_writing_it_out() {
        const STOMP: (&str, &str) = ("GATEWAY__STOMP__LISTENERS__TCP__A__BIND", "1");
        const OWN: (&str, &str) = ("GATEWAY__STOMP__AUTHENTICATION", USERS.1);
        let isolated = ("TENANTS__ISOLATE", "true");
        // What stays, what is left out, and what confirms that.
        for (rest, omitted, (name, off)) in [
            (&[][..], USERS, (USERS.0, "[]")),
            (&[ANONYMOUS], USERS, (USERS.0, "[]")),
            (&[], CLOSED, (USERS.0, "[]")),
            (&[], ACL, (ACL.0, "[]")),
            (&[ALLOW], ACL, (ACL.0, "[]")),
            (&[], (ALLOW.0, "deny"), (ACL.0, "[]")),
            (&TENANT, isolated, (isolated.0, "false")),
            (&[STOMP], OWN, (OWN.0, "[]")),
            (&[STOMP, ANONYMOUS], OWN, (OWN.0, "[]")),
        ] {
            let before = Protection::of(&load(&[rest, &[omitted]].concat()).config);
            let check = |more: &[(&str, &str)]| {
                let after = load(&[rest, more].concat());
                before.check_written_out(&after.config, &after.values)
            };
            let key = name.to_lowercase().replace("__", ".");
            let refusal = check(&[]).unwrap_err();
            assert_eq!(refusal.lines().count(), 1, "{refusal}");
            assert!(refusal.contains(&format!("`{key} = {off}`")), "{refusal}");
            assert_eq!((check(&[omitted]), check(&[(name, off)])), (Ok(()), Ok(())));
        }
    }

    #[test]
    fn stored_users_are_cut_off_without_their_authenticator() {
        let other = (USERS.0, "[{file = users}]");
        let ended = ended_by(&[USERS], &[other]);
        assert_eq!(ended, ["stored users and devices can't log in"]);
        assert!(ended_by(&[other], &[USERS]).is_empty());
        // A list that is written confirms what it lacks.
        let after = load(&[other, (ACL.0, r#"[{rules = "allow all"}]"#)]);
        let before = Protection::of(&load(&[USERS, ACL]).config);
        assert_eq!(
            before.check_written_out(&after.config, &after.values),
            Ok(())
        );
    }

    #[test]
    fn the_stored_sample_is_written_and_read() {
        let sample = include_str!("../tests/samples/protection.json");
        let isolated = ("TENANTS__ISOLATE", "true");
        let config = load(&[USERS, ACL, TENANT[0], TENANT[1], isolated]).config;
        let protection = Protection::of(&config);
        assert_eq!(protection.to_string(), sample);
        assert_eq!(Protection::parse(sample.as_bytes()), Some(protection));
    }

    #[test]
    fn an_acl_that_allows_by_default_is_less_protection() {
        const TWO: (&str, &str) = (
            ACL.0,
            r#"[{type = built_in_database}, {type = file, rules = "allow all"}]"#,
        );
        assert_eq!(
            ended_by(&[ACL], &[ACL, ALLOW]),
            ["the ACL ends for topics without a rule"]
        );
        assert_eq!(
            ended_by(&[TWO, ALLOW], &[ACL, ALLOW]),
            ["an ACL source ends"]
        );
        assert_eq!(ended_by(&[TWO], &[ACL]), ["an ACL source ends"]);
        assert!(ended_by(&[], &[ACL, ALLOW]).is_empty());
        assert!(ended_by(&[ACL, ALLOW], &[TWO, ALLOW]).is_empty());
    }

    #[test]
    fn only_protection_that_was_in_force_can_end() {
        assert_eq!(
            ended_by(&[USERS, ACL], &[]),
            ["authentication ends", "the ACL ends"]
        );
        assert_eq!(ended_by(&[ACL], &[DISABLED_ACL, ALLOW]), ["the ACL ends"]);
        assert_eq!(ended_by(&[ACL], &[DISABLED_ACL]), ["an ACL source ends"]);
        for setting in [ANONYMOUS, LOCAL, OPEN] {
            assert_eq!(
                ended_by(&[USERS], &[USERS, setting]),
                ["authentication ends on tcp:default"]
            );
            assert!(ended_by(&[], &[setting]).is_empty());
            assert!(ended_by(&[USERS, setting], &[USERS, ACL, setting]).is_empty());
        }
        assert_eq!(ended_by(&[USERS, LOCAL], &[USERS, ANONYMOUS]).len(), 1);
        assert!(ended_by(&[USERS, ANONYMOUS], &[USERS, LOCAL]).is_empty());
        // Such a broker admits only clients with a certificate or a pre-shared key.
        assert_eq!(ended_by(&[CLOSED], &[ANONYMOUS]).len(), 1);
    }
}
