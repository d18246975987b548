//! Client attributes computed at connect time, such as `tenant` from
//! `nth(1, tokens(username, '-'))`.

mod formula;
mod parse;

use serde_json::{Map, Value};
use shard_engine::{ClientAttributes, Grant};

use super::chain::Progress;
use crate::credentials::AuthRequest;
use formula::{Formula, Inputs};

pub use parse::FormulaError;

/// The formulas that compute client attributes, in evaluation order.
#[derive(Debug, Default)]
pub struct AttributeRules(Vec<(Box<str>, Formula)>);

impl AttributeRules {
    /// Defines an attribute, which later expressions can refer to.
    ///
    /// # Errors
    ///
    /// If the name or the expression is invalid. Nothing is added then.
    pub fn add(&mut self, name: &str, expression: &str) -> Result<(), FormulaError> {
        if !ClientAttributes::is_valid_name(name) {
            return Err(FormulaError::name(name));
        }
        self.0.push((name.into(), Formula::parse(expression)?));
        Ok(())
    }

    /// Whether no attribute is defined.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an attribute with this name is defined.
    #[must_use]
    pub fn defines(&self, name: &str) -> bool {
        self.0.iter().any(|(defined, _)| **defined == *name)
    }

    /// Whether the attribute depends on unverified input: the client ID, protocol version or a user
    /// property.
    #[must_use]
    pub fn is_client_chosen(&self, name: &str) -> bool {
        let mut chosen = Vec::new();
        for (defined, formula) in &self.0 {
            if formula.is_client_chosen(&chosen) {
                chosen.push(&**defined);
            }
        }
        chosen.contains(&name)
    }

    /// Computes the attributes before authentication, from unverified input, for use by
    /// authenticators.
    #[must_use]
    pub fn claimed(&self, auth: &AuthRequest<'_>) -> ClientAttributes {
        let username = auth.claimed_username();
        self.compute(&ClientAttributes::default(), auth, &username, None)
    }

    /// Computes the attributes of an accepted client. Those in `grant` take precedence, and an
    /// unverified user name counts as absent.
    #[must_use]
    pub fn verified(
        &self,
        auth: &AuthRequest<'_>,
        progress: &Progress,
        grant: &Grant,
    ) -> ClientAttributes {
        let username = grant.username.as_deref().or(auth.username);
        let username = username.filter(|_| grant.is_user || auth.is_name_verified);
        let (granted, claims) = (&grant.attributes, progress.claims.as_ref());
        // Authentication may have overridden the client ID.
        let client = grant.client_id.as_deref().unwrap_or(auth.client);
        let auth = &AuthRequest { client, ..*auth };
        self.compute(granted, auth, username.unwrap_or_default(), claims)
    }

    fn compute(
        &self,
        granted: &ClientAttributes,
        auth: &AuthRequest<'_>,
        username: &str,
        claims: Option<&Map<String, Value>>,
    ) -> ClientAttributes {
        let mut attributes = granted.clone();
        for (name, formula) in &self.0 {
            let inputs = Inputs {
                auth,
                username,
                claims,
                attributes: &attributes,
            };
            if granted.find(name).is_none()
                && let Some(value) = formula.evaluate(&inputs)
            {
                // An invalid value is dropped. Truncating it could produce another client's value.
                attributes.set(name, &value);
            }
        }
        attributes
    }
}

#[cfg(test)]
mod tests;
