//! The users that single sign-on creates. They are stored like local ones, so every node accepts their tokens and knows of a logout.

use broker_access::IdToken;
use broker_config::SsoConfig;
use serde::{Deserialize, Serialize};

use super::UserRole;
use crate::auth::keys::hash;

/// Starts the name of such a user. No local user or API key has a colon in its name.
const PREFIX: &str = "sso:";

/// Length of a name, which is also that of the longest `sub`. A claim with a longer one is not used.
const NAME_BYTES_MAX: usize = 255;

/// Who a user is at the identity provider.
#[derive(Clone, Deserialize, PartialEq, Eq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    name: String,
    /// A digest of the claim `sub`. Unlike a name, that never passes to another person.
    pub(crate) subject: String,
    /// A digest of the settings that gave the user its role.
    settings: String,
}

impl Identity {
    /// `None` if the token has no name that fits into an HTTP header.
    pub(crate) fn of(token: &IdToken, settings: &SsoConfig) -> Option<Self> {
        let is_usable = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len())
                && name.bytes().all(|it| it.is_ascii_graphic())
        };
        let claims = ["preferred_username", "email", "sub"].into_iter();
        let name = claims.filter_map(|it| token.text(it)).find(is_usable)?;
        Some(Self {
            name: name.to_owned(),
            subject: digest(token.text("sub")?),
            settings: settings_digest(settings),
        })
    }

    /// The name in the user list and the audit log.
    pub(crate) fn user_name(&self) -> String {
        format!("{PREFIX}{}", self.name)
    }

    /// Whether the provider and the role mapping are still those of its last login.
    pub(super) fn is_current(&self, settings: &SsoConfig) -> bool {
        self.settings == settings_digest(settings)
    }
}

impl UserRole {
    /// The highest role that the `values` of the role claim grant.
    pub(crate) fn granted_by(values: &[String], settings: &SsoConfig) -> Option<Self> {
        let roles = [
            (Self::Administrator, &settings.administrator_roles.0),
            (Self::Viewer, &settings.viewer_roles.0),
        ];
        let granted = roles
            .into_iter()
            .find(|(_, names)| names.iter().any(|it| values.contains(it)));
        granted.map(|(role, _)| role)
    }
}

/// The name of the document that stores a user or key.
pub(crate) fn document_name(name: &str) -> String {
    match name.strip_prefix(PREFIX) {
        Some(name) => format!("sso-{}", digest(name)),
        None => name.to_owned(),
    }
}

fn settings_digest(it: &SsoConfig) -> String {
    let fields = serde_json::json!([
        it.issuer,
        it.clientid,
        it.role_claim,
        it.administrator_roles.0,
        it.viewer_roles.0
    ]);
    digest(&fields.to_string())
}

fn digest(text: &str) -> String {
    hex::encode(&hash(text.as_bytes())[..16])
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use crate::auth::Accounts;

    /// A user as it is stored.
    const SAMPLE: &str = r#"{"description":"","logged_out":[],"password_hash":"","role":"viewer","sso":{"name":"ada@example.org","settings":"e5fa56836675eb3ecedf2b010986ca09","subject":"6b86b273ff34fce19d6b804eff5a3f57"},"token_secret":"00"}"#;

    fn accounts(field: &str, value: &str) -> Result<Accounts, String> {
        let sso = r#"{issuer = "https://id.example.org", clientid = skein, dashboard_url = "https://mqtt.example.org"}"#;
        let variables = [
            ("SKEIN__DASHBOARD__SSO".to_owned(), sso),
            (format!("SKEIN__DASHBOARD__SSO__{field}"), value),
            ("SKEIN__DASHBOARD__USERS__A".to_owned(), SAMPLE),
        ];
        let loaded = broker_config::load(None, variables.map(|(name, it)| (name, it.to_owned())));
        Accounts::read(&loaded.unwrap().config).map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_ends_with_the_settings_that_gave_its_role() {
        let (before, now) = (accounts("SECRET", "a").unwrap(), UnixMillis(0));
        let token = before.sign("sso:ada@example.org", now).unwrap().unwrap();
        let caller = before.verify(&token, now).unwrap();
        for (field, value, is_valid) in [
            ("SECRET", "rotated", true),
            ("ISSUER", "\"\"", false),
            ("ISSUER", "https://other.example.org", false),
            ("ROLE_CLAIM", "roles", false),
            ("VIEWER_ROLES", "staff", false),
        ] {
            let after = accounts(field, value).unwrap();
            assert_eq!(after.verify(&token, now).is_some(), is_valid, "{field}");
            assert_eq!(after.revalidate(&caller).is_some(), is_valid, "{field}");
        }
    }

    #[test]
    fn invalid_settings_are_named() {
        for (field, value) in [
            ("ISSUER", "http://id.example.org"),
            ("CLIENTID", "\"\""),
            ("DASHBOARD_URL", "mqtt.example.org"),
            ("DASHBOARD_URL", "https://mqtt.example.org/?a"),
        ] {
            let error = accounts(field, value).unwrap_err();
            let key = format!("`dashboard.sso.{}`", field.to_lowercase());
            assert!(error.starts_with(&key), "{error}");
        }
    }
}
