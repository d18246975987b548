//! Detects a change that ends authentication or the ACL.

use crate::value::AnonymousClients::{self, Auto, Loopback, No, Yes};
use crate::value::Permission;
use crate::{Config, Listener};

impl Config {
    /// Whether the ACL can refuse anything to a client without rules of its own.
    #[must_use]
    pub fn has_acl(&self) -> bool {
        match self.authorization.no_match {
            Permission::Allow => enabled_sources(self) > 0,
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

/// Describes the access control that `before` has and `after` lacks.
#[must_use]
pub fn ended_protection(before: &Config, after: &Config) -> Vec<String> {
    let mut ended = Vec::new();
    if !before.authentication.is_empty() && after.authentication.is_empty() {
        ended.push(
            "authentication ends: no authenticator is left, so no password is checked".to_owned(),
        );
    } else {
        let is_opened = |listener: &&Listener| {
            let former = before.listening().find(|it| it.path() == listener.path());
            let former = former.map(|it| anonymous_on(before, it));
            matches!(
                (former, anonymous_on(after, listener)),
                (Some(No), Loopback | Yes) | (Some(Loopback), Yes)
            )
        };
        let opened: Vec<_> = after
            .listening()
            .filter(is_opened)
            .map(ToString::to_string)
            .collect();
        if !opened.is_empty() {
            ended.push(format!(
                "authentication ends on {}: clients can connect without credentials",
                opened.join(", ")
            ));
        }
    }
    ended.extend(ended_acl(before, after).map(str::to_owned));
    ended
}

fn ended_acl(before: &Config, after: &Config) -> Option<&'static str> {
    let allows = |config: &Config| config.authorization.no_match == Permission::Allow;
    if !before.has_acl() {
        None
    } else if !after.has_acl() {
        Some("the ACL ends: every client may use every topic")
    } else if allows(after) && !allows(before) {
        Some("the ACL ends for topics without a rule: every client may use them")
    } else if allows(after) && enabled_sources(after) < enabled_sources(before) {
        Some("an ACL source ends: every client may use the topics that only it denies")
    } else {
        None
    }
}

fn enabled_sources(config: &Config) -> usize {
    let sources = config.authorization.sources.iter();
    sources.filter(|source| source.enable).count()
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

    fn ended_by(before: &[(&str, &str)], after: &[(&str, &str)]) -> Vec<String> {
        let [before, after] = [before, after].map(|values| {
            let variables = values
                .iter()
                .map(|(name, value)| (format!("SKEIN__{name}"), (*value).to_owned()));
            crate::load(None, variables).unwrap().config
        });
        let all = ended_protection(&before, &after);
        let subjects = all.iter().filter_map(|it| it.split(": ").next());
        subjects.map(str::to_owned).collect()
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
        assert!(ended_by(&[TWO], &[ACL]).is_empty());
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
        assert!(ended_by(&[ACL], &[DISABLED_ACL]).is_empty());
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
