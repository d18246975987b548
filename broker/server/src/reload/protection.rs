//! Detects a change that ends authentication or the ACL.

use anyhow::bail;
use broker_access::Anonymous::{self, Anywhere, Loopback, Nowhere};
use broker_config::{Config, Listener};
use broker_control::{ConfigChange, UNCONFIRMED};

use crate::access;

/// Describes the access control that `before` has and `after` lacks.
pub(super) fn ended(before: &Config, after: &Config) -> Vec<String> {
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
                (Some(Nowhere), Loopback | Anywhere) | (Some(Loopback), Anywhere)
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
    if access::has_acl(before) && !access::has_acl(after) {
        ended.push("the ACL ends: every client may use every topic".to_owned());
    }
    ended
}

/// Refuses a request that ends access control, unless it is confirmed or a dry run.
pub(super) fn check_confirmed(
    request: &ConfigChange,
    before: &Config,
    after: &Config,
) -> anyhow::Result<()> {
    if request.is_confirmed || request.is_dry_run {
        return Ok(());
    }
    let ended = ended(before, after);
    if !ended.is_empty() {
        bail!("{UNCONFIRMED}{}", ended.join("; "));
    }
    Ok(())
}

/// Where the clients of a listener can connect from without credentials.
///
/// The default of a broker without authenticators counts as `Anywhere`, because it has no authentication that could end.
fn anonymous_on(config: &Config, listener: &Listener) -> Anonymous {
    let (name, anonymous) = (listener.to_string(), access::anonymous(config));
    if !listener.config.enable_authn {
        Anywhere
    } else if config.listeners_with_own_chain().any(|it| it == name) {
        Nowhere
    } else if anonymous == Loopback && config.authentication.is_empty() {
        Anywhere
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
            broker_config::load(None, variables).unwrap().config
        });
        let all = ended(&before, &after);
        let subjects = all.iter().filter_map(|it| it.split(": ").next());
        subjects.map(str::to_owned).collect()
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
