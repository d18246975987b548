//! Backend answers, and their encoding in HTTP responses.

use std::sync::Arc;

use serde_json::{Map, Value};
use shard_engine::Grant;

use super::claims::Claims;
use super::record::ReplyError;
use crate::acl::RuleSet;
use crate::credentials::{KeySet, Password};

/// A backend's answer.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Allow. The grant is used only for authentication.
    Allow(Grant),
    /// Deny.
    Deny,
    /// No decision: continue with the next authenticator or source.
    Ignore,
    /// The user's SCRAM verifier, and the grant if the exchange succeeds.
    ScramVerifier(Password, Grant),
    /// Keys for verifying tokens.
    Keys(Arc<KeySet>),
    /// The client's ACL rules.
    Rules(Arc<RuleSet>),
    /// An invalid reply. The client's input may have caused it, so unlike a timeout it always
    /// denies.
    Unusable,
    /// A user whose password the broker must still verify.
    User(StoredUser),
}

/// A user as a database or a directory stores it.
#[derive(Clone, Debug)]
pub struct StoredUser {
    /// Its password.
    pub password: Password,
    /// Other passwords that are accepted too: an LDAP entry can have several.
    pub alternatives: Vec<Password>,
    /// Whether it is exempt from all rules.
    pub superuser: bool,
}

/// Interprets an HTTP response: `{"result": "allow", "is_superuser": false, "expire_at": 1999999999, "acl": [...]}`
/// with status 200, where only `result` is required. 204 allows. 4xx defers to the next authenticator or source,
/// unless the request was too long, which the client can cause. `None`: the status carries no answer.
///
/// # Errors
///
/// [`ReplyError::Field`] names the field of a 200 response that is missing or invalid.
pub fn read_answer(status: u16, body: &[u8]) -> Result<Option<Answer>, ReplyError> {
    Ok(match status {
        200 => {
            let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
            Some(match fields.get("result").and_then(Value::as_str) {
                Some("allow") => Answer::Allow(grant(&fields).map_err(ReplyError::Field)?),
                Some("deny") => Answer::Deny,
                Some("ignore") => Answer::Ignore,
                _ => return Err(ReplyError::Field("result")),
            })
        }
        204 => Some(Answer::Allow(Grant::default())),
        408 | 429 => None,
        413 | 414 | 431 => Some(Answer::Unusable),
        400..=499 => Some(Answer::Ignore),
        _ => None,
    })
}

/// What a response grants, or the name of an invalid field.
pub(crate) fn grant(fields: &Map<String, Value>) -> Result<Grant, &'static str> {
    let claims = Claims::new(fields);
    Ok(Grant {
        superuser: claims.flag("is_superuser")?,
        rules: claims.rules("acl")?,
        attributes: claims.attributes()?,
        // Go writes an unset integer as 0.
        expires_at: claims.time("expire_at")?.filter(|at| at.0 != 0),
        client_id: claims.client_id("clientid_override")?,
        ..Grant::default()
    })
}

#[cfg(test)]
mod tests {
    use store_model::UnixMillis;

    use super::*;

    #[test]
    fn status_and_body_determine_the_answer() {
        for (status, body, expected) in [
            (200, r#"{"result": "allow"}"#, "allow"),
            (200, r#"{"result": "allow", "other": {}}"#, "allow"),
            (200, r#"{"result": "deny", "is_superuser": 7}"#, "deny"),
            (200, r#"{"result": "ignore"}"#, "ignore"),
            (200, r#"{"result": "yes"}"#, "none"),
            (200, r#"{"result": true}"#, "none"),
            (
                200,
                r#"{"result": "allow", "is_superuser": "true"}"#,
                "none",
            ),
            (200, r#"{"result": "allow", "acl": "all"}"#, "none"),
            (200, r#"{"result": "allow", "expire_at": "soon"}"#, "none"),
            (
                200,
                r#"{"result": "allow", "clientid_override": 7}"#,
                "none",
            ),
            (
                200,
                r#"{"result": "allow", "clientid_override": "a\u0000"}"#,
                "none",
            ),
            (200, "{}", "none"),
            (200, "<html>", "none"),
            (200, "", "none"),
            (204, "", "allow"),
            (302, "", "none"),
            (401, "", "ignore"),
            (404, r#"{"result": "allow"}"#, "ignore"),
            (408, "", "none"),
            (413, "", "unusable"),
            (414, "", "unusable"),
            (429, "", "none"),
            (431, "", "unusable"),
            (500, r#"{"result": "allow"}"#, "none"),
            (503, "", "none"),
        ] {
            let found = match read_answer(status, body.as_bytes()).unwrap_or_default() {
                Some(Answer::Allow(_)) => "allow",
                Some(Answer::Deny) => "deny",
                Some(Answer::Ignore) => "ignore",
                Some(Answer::Unusable) => "unusable",
                Some(
                    Answer::Keys(_)
                    | Answer::ScramVerifier(..)
                    | Answer::Rules(_)
                    | Answer::User(_),
                )
                | None => "none",
            };
            assert_eq!(found, expected, "{status} {body}");
        }
    }

    #[test]
    fn a_response_can_override_the_client_id() {
        for (id, expected) in [("\"d\"", Some("d")), ("\"\"", None), ("null", None)] {
            let body = format!(r#"{{"result": "allow", "clientid_override": {id}}}"#);
            let Ok(Some(Answer::Allow(grant))) = read_answer(200, body.as_bytes()) else {
                panic!("expected an allow answer");
            };
            assert_eq!(grant.client_id.as_deref(), expected);
        }
    }

    #[test]
    fn empty_fields_count_as_absent() {
        for fields in [
            r#""acl": null, "expire_at": null, "client_attrs": null, "is_superuser": null"#,
            r#""expire_at": 0, "client_attrs": {"tenant": null}"#,
        ] {
            let body = format!(r#"{{"result": "allow", {fields}}}"#);
            let Ok(Some(Answer::Allow(grant))) = read_answer(200, body.as_bytes()) else {
                panic!("{fields} allows");
            };
            assert!(!grant.superuser && grant.rules.is_none() && grant.expires_at.is_none());
            assert_eq!(grant.attributes.iter().count(), 0);
        }
    }

    #[test]
    fn an_invalid_field_is_named() {
        for name in [
            "acl",
            "client_attrs",
            "clientid_override",
            "expire_at",
            "is_superuser",
        ] {
            let body = format!(r#"{{"result": "allow", "{name}": [7]}}"#);
            let error = read_answer(200, body.as_bytes()).err();
            assert_eq!(error, Some(ReplyError::Field(name)));
        }
        let error = read_answer(200, b"<html>").err();
        assert_eq!(error, Some(ReplyError::Field("result")));
    }

    #[test]
    fn a_response_can_set_superuser_rules_and_expiry() {
        let body = br#"{"result": "allow", "is_superuser": true, "expire_at": 7,
            "acl": [{"permission": "allow", "action": "publish", "topic": "a"}]}"#;
        let Ok(Some(Answer::Allow(grant))) = read_answer(200, body) else {
            panic!("expected an allow answer");
        };
        assert!(grant.superuser && grant.rules.is_some());
        assert_eq!(grant.expires_at, Some(UnixMillis(7000)));
    }
}
