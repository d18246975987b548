//! What is known of clients beside their names, made of what they come with:
//! `tenant` is `nth(1, tokens(username, '-'))`.

mod formula;
mod parse;

use serde_json::{Map, Value};
use shard_engine::{ClientAttributes, Grant};

use super::chain::Progress;
use crate::credentials::AuthRequest;
use formula::{Inputs, Text};

pub use parse::FormulaError;

/// How attributes are made. Immutable.
#[derive(Debug, Default)]
pub struct AttributeRules(Vec<(Box<str>, Text)>);

impl AttributeRules {
    /// Has clients get an attribute of that name. Later expressions can use it.
    ///
    /// # Errors
    ///
    /// What is wrong, in a sentence without a dot; nothing has changed.
    pub fn add(&mut self, name: &str, expression: &str) -> Result<(), FormulaError> {
        if !ClientAttributes::can_have(name) {
            return Err(FormulaError::name(name));
        }
        self.0.push((name.into(), Text::parse(expression)?));
        Ok(())
    }

    /// Whether no client gets any.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether clients can get one of that name.
    #[must_use]
    pub fn make_any(&self, name: &str) -> bool {
        self.0.iter().any(|(made, _)| **made == *name)
    }

    /// Whether a client can choose the attribute without proof: by its client ID, its protocol version or a user property.
    #[must_use]
    pub fn is_client_chosen(&self, name: &str) -> bool {
        let mut chosen = Vec::new();
        for (made, text) in &self.0 {
            if text.is_client_chosen(&chosen) {
                chosen.push(&**made);
            }
        }
        chosen.contains(&name)
    }

    /// What can be said of a client that has proved nothing yet, for those who are asked about it.
    #[must_use]
    pub fn claimed(&self, auth: &AuthRequest<'_>) -> ClientAttributes {
        let username = auth.claimed_username();
        self.make(&ClientAttributes::default(), auth, &username, None)
    }

    /// What is known of a client that may connect. What its authentication has brought counts before what is made here; a
    /// user name that it has not proved is none.
    #[must_use]
    pub fn proved(
        &self,
        auth: &AuthRequest<'_>,
        progress: &Progress,
        grant: &Grant,
    ) -> ClientAttributes {
        let username = grant.username.as_deref().or(auth.username);
        let username = username.filter(|_| grant.is_user || auth.is_named);
        let (brought, claims) = (&grant.attributes, progress.claims.as_ref());
        // With another id it is another client.
        let client = grant.client_id.as_deref().unwrap_or(auth.client);
        let auth = &AuthRequest { client, ..*auth };
        self.make(brought, auth, username.unwrap_or_default(), claims)
    }

    fn make(
        &self,
        brought: &ClientAttributes,
        auth: &AuthRequest<'_>,
        username: &str,
        claims: Option<&Map<String, Value>>,
    ) -> ClientAttributes {
        let mut attributes = brought.clone();
        for (name, text) in &self.0 {
            let known = Inputs {
                auth,
                username,
                claims,
                attributes: &attributes,
            };
            if brought.find(name).is_none()
                && let Some(text) = text.of(&known)
            {
                // What can't be one is none: a part of it may be another client's.
                attributes.set(name, &text);
            }
        }
        attributes
    }
}

#[cfg(test)]
mod tests;
