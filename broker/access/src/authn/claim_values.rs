//! Reads claims that may be nested or lists, such as roles and groups.
//!
//! A list is read completely or not at all, because a deny rule could depend on any member.

use serde_json::{Map, Value};
use shard_engine::ClientAttributes;
use shard_engine::limits::{ATTRIBUTE_BYTES_MAX, ATTRIBUTE_VALUES_MAX, ATTRIBUTES_MAX};

use crate::backend::claims::text;

/// A client attribute that is defined with `jwt_values`.
#[derive(Clone, Debug)]
pub struct ClaimAttribute {
    pub(super) name: Box<str>,
    /// The claims whose values it unites.
    pub(super) paths: Vec<Box<str>>,
    /// Whether it names the tenant, of which a client has only one.
    pub(super) is_tenant: bool,
}

/// Why a token's values are unusable. Holds only names from the configuration.
#[derive(Debug, thiserror::Error)]
pub(super) enum ValuesError<'a> {
    #[error("the token has several claims with the path `{0}`")]
    Ambiguous(&'a str),
    #[error("the token's claim `{0}` is neither a value nor a list of values")]
    Nested(&'a str),
    #[error("the issuer has left the claim `{0}` out of the token (groups overage)")]
    Overage(&'a str),
    #[error("the token's values for `{0}` must name one tenant")]
    Tenant(&'a str),
    #[error(
        "the token's values for `{0}` exceed a limit: {values} values of {bytes} bytes without control characters, in {attributes} attributes",
        values = ATTRIBUTE_VALUES_MAX, bytes = ATTRIBUTE_BYTES_MAX, attributes = ATTRIBUTES_MAX
    )]
    Limit(&'a str),
}

impl ClaimAttribute {
    /// Adds the values in `claims` to any that the attribute already has.
    pub(super) fn read(
        &self,
        claims: &Map<String, Value>,
        attributes: &mut ClientAttributes,
    ) -> Result<(), ValuesError<'_>> {
        let mut all: Vec<_> = attributes.values(&self.name).map(str::to_owned).collect();
        for path in &self.paths {
            all.extend(claim_values(claims, path)?);
        }
        let mut all: Vec<_> = all.iter().map(String::as_str).collect();
        all.sort_unstable();
        all.dedup();
        if !all.is_empty() && !attributes.set_list(&self.name, &all) {
            return Err(ValuesError::Limit(&self.name));
        }
        if self.is_tenant && attributes.is_list(&self.name) {
            return Err(ValuesError::Tenant(&self.name));
        }
        Ok(())
    }
}

/// The values of the claim at `path`, without `null` and empty strings. A string is never split.
pub(super) fn claim_values<'a>(
    claims: &Map<String, Value>,
    path: &'a str,
) -> Result<Vec<String>, ValuesError<'a>> {
    let members = match find(claims, path)[..] {
        [] if is_left_out(claims, path) => return Err(ValuesError::Overage(path)),
        [] => return Ok(Vec::new()),
        [Value::Array(members)] => members.as_slice(),
        [value] => core::slice::from_ref(value),
        _ => return Err(ValuesError::Ambiguous(path)),
    };
    let members = members
        .iter()
        .filter(|it| !it.is_null() && it.as_str() != Some(""));
    members
        .map(|it| text(it).ok_or(ValuesError::Nested(path)))
        .collect()
}

/// The claims that `path` can mean: each dot either separates two names or is part of one.
fn find<'a>(claims: &'a Map<String, Value>, path: &str) -> Vec<&'a Value> {
    let mut found = Vec::from_iter(claims.get(path));
    for (dot, _) in path.match_indices('.') {
        if let Some(Value::Object(inner)) = claims.get(&path[..dot]) {
            found.extend(find(inner, &path[dot + 1..]));
        }
    }
    found
}

/// Whether the token says that the claim must be fetched elsewhere, as Entra does for a user with many groups.
fn is_left_out(claims: &Map<String, Value>, path: &str) -> bool {
    let elsewhere = claims.get("_claim_names");
    elsewhere.is_some_and(|names| names.get(path).is_some())
        || path == "groups" && claims.contains_key("hasgroups")
}
