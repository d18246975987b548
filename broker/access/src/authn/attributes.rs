//! Client attributes computed at connect time, such as `tenant` from
//! `nth(1, tokens(username, '-'))`.

mod formula;
mod parse;

use serde_json::{Map, Value};
use shard_engine::{ClientAttributes, Grant};

use super::chain::Progress;
use super::claim_values::ClaimAttribute;
use crate::credentials::AuthRequest;
use formula::{Formula, Inputs};
use parse::Definition;

pub use parse::FormulaError;

/// The definitions of client attributes.
#[derive(Debug, Default)]
pub struct AttributeRules {
    /// In evaluation order.
    formulas: Vec<(Box<str>, Formula)>,
    /// The attributes that the formulas refer to.
    references: Vec<Box<str>>,
    /// The attributes that JWT authenticators read.
    claims: Vec<ClaimAttribute>,
    /// The attribute that holds the tenant, or an empty string.
    tenant: Box<str>,
}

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
        // A formula over a list would have no value, and a deny rule that tests it would not match.
        match Definition::parse(expression)? {
            Definition::Claim(path) => {
                if self.references.iter().any(|it| **it == *name) {
                    return Err(FormulaError::list(name));
                }
                match self.claims.iter_mut().find(|it| *it.name == *name) {
                    Some(known) => known.paths.push(path),
                    None => self.claims.push(ClaimAttribute {
                        name: name.into(),
                        paths: vec![path],
                        is_tenant: false,
                    }),
                }
            }
            Definition::Formula(formula, references) => {
                if let Some(list) = references.iter().find(|it| self.is_from_claims(it)) {
                    return Err(FormulaError::list(list));
                }
                self.references.extend(references);
                self.formulas.push((name.into(), formula));
            }
        }
        Ok(())
    }

    /// Names the attribute that holds the tenant, after all have been added.
    pub fn set_tenant(&mut self, name: &str) {
        self.tenant = name.into();
        for attribute in &mut self.claims {
            attribute.is_tenant = *attribute.name == *name;
        }
    }

    /// The attribute that holds the tenant, or an empty string.
    #[must_use]
    pub fn tenant(&self) -> &str {
        &self.tenant
    }

    /// The attributes that are defined with `jwt_values`.
    #[must_use]
    pub fn claims(&self) -> &[ClaimAttribute] {
        &self.claims
    }

    /// Whether this attribute is defined with `jwt_values`.
    #[must_use]
    pub fn is_from_claims(&self, name: &str) -> bool {
        self.claims.iter().any(|it| *it.name == *name)
    }

    /// Whether there is no formula to evaluate.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.formulas.is_empty()
    }

    /// Whether a formula computes this attribute.
    #[must_use]
    pub fn defines(&self, name: &str) -> bool {
        self.formulas.iter().any(|(defined, _)| **defined == *name)
    }

    /// Whether the attribute depends on unverified input: the client ID, protocol version or a user
    /// property.
    #[must_use]
    pub fn is_client_chosen(&self, name: &str) -> bool {
        let mut chosen = Vec::new();
        for (defined, formula) in &self.formulas {
            if formula.is_client_chosen(&chosen) {
                chosen.push(&**defined);
            }
        }
        chosen.contains(&name)
    }

    /// Whether the user name alone determines a client's tenant.
    #[must_use]
    pub fn is_tenant_from_username(&self) -> bool {
        let mut known = Vec::new();
        for (name, _) in &self.formulas {
            let mut definitions = self.formulas.iter().filter(|(defined, _)| defined == name);
            if definitions.all(|(_, formula)| formula.needs_only_username(&known)) {
                known.push(&**name);
            }
        }
        known.contains(&self.tenant())
    }

    /// Whether a user belongs to `tenant`. Meaningful only if [`Self::is_tenant_from_username`].
    #[must_use]
    pub fn is_user_of_tenant(&self, username: &str, tenant: &str) -> bool {
        let attributes = self.compute(&Grant::default(), &AuthRequest::anonymous(), username, None);
        attributes.find(&self.tenant) == Some(tenant)
    }

    /// Computes the attributes before authentication, from unverified input, for use by
    /// authenticators.
    #[must_use]
    pub fn claimed(&self, auth: &AuthRequest<'_>) -> ClientAttributes {
        let username = auth.claimed_username();
        self.compute(&Grant::default(), auth, &username, None)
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
        let claims = progress.claims.as_ref();
        // Authentication may have overridden the client ID.
        let client = grant.client_id.as_deref().unwrap_or(auth.client);
        let auth = &AuthRequest { client, ..*auth };
        self.compute(grant, auth, username.unwrap_or_default(), claims)
    }

    fn compute(
        &self,
        grant: &Grant,
        auth: &AuthRequest<'_>,
        username: &str,
        claims: Option<&Map<String, Value>>,
    ) -> ClientAttributes {
        let mut attributes = grant.attributes.clone();
        for (name, formula) in &self.formulas {
            let inputs = Inputs {
                auth,
                username,
                claims,
                attributes: &attributes,
            };
            // An empty trusted attribute stays unset, or the client could choose its mount point.
            if grant.attributes.values(name).next().is_none()
                && !grant.trusts_attribute(name)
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
