//! Backend answers, and their encoding in HTTP responses.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};
use shard_engine::Grant;

use super::claims::Claims;
use super::record::ReplyError;
use crate::acl::RuleSet;
use crate::credentials::{KeySet, Password};

/// The fields of a response that have a meaning.
const FIELDS: [&str; 6] = [
    "acl",
    "client_attrs",
    "clientid_override",
    "expire_at",
    "is_superuser",
    "result",
];

/// A backend's answer.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Allow. The grant is used only for authentication.
    Allow(Grant),
    /// Deny.
    Deny,
    /// No decision: continue with the next authenticator or source.
    Ignore,
    /// An HTTP response with this 4xx status, which may come from a proxy. The next authenticator is tried, but no
    /// later ACL source, and a refusal is not final.
    ClientError(u16),
    /// The user's SCRAM verifier, and the grant if the exchange succeeds.
    ScramVerifier(Password, Grant),
    /// Keys for verifying tokens.
    Keys(Arc<KeySet>),
    /// The client's ACL rules.
    Rules(Arc<RuleSet>),
    /// An invalid reply, and what is wrong with it. The client's input may have caused it, so
    /// unlike a timeout it never passes the request on.
    Unusable(Box<str>),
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
/// with status 200, where only `result` is required. 204 allows. 4xx is an [`Answer::ClientError`],
/// unless the request was too long, which the client can cause. `None`: the status carries no answer.
///
/// # Errors
///
/// [`ReplyError::Field`] names the field of a 200 response that is missing or invalid.
pub fn read_answer(status: u16, body: &[u8]) -> Result<Option<Answer>, ReplyError> {
    Ok(match status {
        200 => Some(answer(&serde_json::from_slice(body).unwrap_or_default())?),
        204 => Some(Answer::Allow(Grant::default())),
        408 | 429 => None,
        413 | 414 | 431 => Some(Answer::Unusable(format!("status {status}").into())),
        400..=499 => Some(Answer::ClientError(status)),
        _ => None,
    })
}

/// Interprets the form-encoded body of a response with status 200: `result=allow&is_superuser=false`.
///
/// # Errors
///
/// [`ReplyError::Field`] names the field that is missing, invalid or repeated.
pub fn read_form_answer(body: &[u8]) -> Result<Answer, ReplyError> {
    let decode = |text: &str| {
        let text = text.replace('+', " ");
        percent_decode_str(&text)
            .decode_utf8()
            .ok()
            .map(String::from)
    };
    let body = str::from_utf8(body).unwrap_or_default().trim_end();
    let mut fields = Map::new();
    for (name, text) in body.split('&').filter_map(|pair| pair.split_once('=')) {
        let name = decode(name).unwrap_or_default();
        // A nested field such as `acl[0][topic]` must not be ignored, since it may restrict the client.
        let outer = name.split(['[', '.']).next();
        let Some(field) = FIELDS.into_iter().find(|field| outer == Some(field)) else {
            continue;
        };
        // A repetition may be a client's input that the server did not escape.
        let text = decode(text).filter(|_| name == field && !fields.contains_key(field));
        let text = text.ok_or(ReplyError::Field(field))?;
        let value = match text.parse::<u64>() {
            _ if text.is_empty() => Value::Null,
            Ok(seconds) if field == "expire_at" => seconds.into(),
            Ok(_) | Err(_) => text.into(),
        };
        fields.insert(name, value);
    }
    answer(&fields)
}

fn answer(fields: &Map<String, Value>) -> Result<Answer, ReplyError> {
    match fields.get("result").and_then(Value::as_str) {
        Some("allow") => grant(fields).map(Answer::Allow).map_err(ReplyError::Field),
        Some("deny") => Ok(Answer::Deny),
        Some("ignore") => Ok(Answer::Ignore),
        _ => Err(ReplyError::Field("result")),
    }
}

/// What a response grants, or the name of an invalid field.
pub(crate) fn grant(fields: &Map<String, Value>) -> Result<Grant, &'static str> {
    let claims = Claims::new(fields);
    Ok(Grant {
        superuser: claims.flag("is_superuser")?,
        rules: claims.rules("acl", None)?,
        // Go writes an unset integer as 0.
        expires_at: claims.time("expire_at")?.filter(|at| at.0 != 0),
        client_id: claims.client_id("clientid_override")?,
        ..claims.grant_with_attributes()?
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
                r#"{"result": "allow", "is_superuser": "maybe"}"#,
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
                Some(Answer::ClientError(_) | Answer::Ignore) => "ignore",
                Some(Answer::Unusable(_)) => "unusable",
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
    fn is_superuser_may_be_a_number_or_a_string() {
        for (forms, expected) in [
            (r#"0 "0" "false" "False" """#, false),
            (r#"1 "1" "true""#, true),
        ] {
            for form in forms.split(' ') {
                let body = format!(r#"{{"result": "allow", "is_superuser": {form}}}"#);
                let Ok(Some(Answer::Allow(grant))) = read_answer(200, body.as_bytes()) else {
                    panic!("{form} allows");
                };
                assert_eq!(grant.superuser, expected, "{form}");
            }
        }
    }

    #[test]
    fn a_form_is_decoded_and_no_restriction_in_it_is_ignored() {
        let body = b"x=1&x=2&acl=&expire_at=7&clientid_override=a+%26b&result=allow\n";
        let Ok(Answer::Allow(grant)) = read_form_answer(body) else {
            panic!("expected an allow answer");
        };
        assert_eq!(grant.expires_at, Some(UnixMillis(7000)));
        assert_eq!(grant.client_id.as_deref(), Some("a &b"));
        for (body, field) in [
            ("", "result"),
            ("result=deny&user=a&result=allow", "result"),
            ("result=allow&acl%5B0%5D=a", "acl"),
            ("result=allow&acl=a", "acl"),
            ("result=allow&expire_at=soon", "expire_at"),
            ("result=allow&clientid_override=%ff", "clientid_override"),
        ] {
            let error = read_form_answer(body.as_bytes()).err();
            assert_eq!(error, Some(ReplyError::Field(field)), "{body}");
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
