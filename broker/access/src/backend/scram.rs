//! Parses SCRAM verifiers from HTTP responses.

use core::num::NonZeroU32;

use serde_json::{Map, Value};
use shard_engine::Grant;

use super::record::ReplyError;
use super::reply::{Answer, grant};
use crate::credentials::{ITERATIONS_MAX, Password, ScramHash, ScramSettings, Verifier};

impl ScramSettings {
    /// Parses `{"salt": "0a1b", "stored_key": "2c3d", "server_key": "4e5f", "iterations": 4096}`,
    /// whose first three values are hexadecimal. The optional fields of an HTTP authentication
    /// response may be present too.
    ///
    /// # Errors
    ///
    /// [`ReplyError::Field`], or [`ReplyError::Salt`] if the salt's length would reveal that the
    /// user exists.
    pub fn read(self, body: &[u8]) -> Result<Answer, ReplyError> {
        let fields = serde_json::from_slice::<Map<String, Value>>(body).unwrap_or_default();
        let bytes = |name| {
            let digits = fields.get(name).and_then(Value::as_str);
            let bytes = digits.and_then(|digits| hex::decode(digits).ok());
            bytes.ok_or(ReplyError::Field(name))
        };
        let (salt, stored_key, server_key) =
            (bytes("salt")?, bytes("stored_key")?, bytes("server_key")?);
        if salt.len() != usize::from(self.salt_bytes) {
            return Err(ReplyError::Salt(salt.len(), self.salt_bytes));
        }
        let mut hashes = ScramHash::ALL.into_iter();
        let hash = hashes.find(|hash| hash.digest().output_len() == stored_key.len());
        let hash = hash.ok_or(ReplyError::Field("stored_key"))?;
        if server_key.len() != stored_key.len() {
            return Err(ReplyError::Field("server_key"));
        }
        let verifier = Verifier {
            hash,
            iterations: self.iterations(&fields)?,
            salt,
            stored_key,
            server_key,
        };
        let password = Password::new(&verifier.to_string())?;
        let grant = grant(&fields).map_err(ReplyError::Field)?;
        // Enhanced authentication cannot override the client ID.
        let client_id = None;
        Ok(Answer::ScramVerifier(
            password,
            Grant { client_id, ..grant },
        ))
    }

    fn iterations(self, fields: &Map<String, Value>) -> Result<NonZeroU32, ReplyError> {
        let Some(count) = fields.get("iterations").filter(|it| !it.is_null()) else {
            return Ok(self.iterations);
        };
        let count = count.as_u64().and_then(|count| u32::try_from(count).ok());
        let count = count.filter(|count| *count <= ITERATIONS_MAX);
        let count = count.and_then(NonZeroU32::new);
        count.ok_or(ReplyError::Field("iterations"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(change: &Value) -> Result<(Password, Grant), String> {
        let mut fields = json!({"salt": "0A".repeat(16), "stored_key": "1b".repeat(32), "server_key": "2c".repeat(32)});
        let all = fields.as_object_mut().expect("an object");
        all.extend(change.as_object().expect("fields").clone());
        match ScramSettings::default().read(fields.to_string().as_bytes()) {
            Ok(Answer::ScramVerifier(password, grant)) => Ok((password, grant)),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn a_response_is_parsed_into_a_verifier() {
        let (password, grant) = read(&json!({})).expect("valid");
        let start = "SCRAM-SHA-256$4096:CgoKCgoKCgoKCgoKCgoKCg==$Gxsb";
        assert!(
            password.to_text().starts_with(start),
            "{}",
            password.to_text()
        );
        assert!(!grant.superuser && grant.rules.is_none());
        let more = json!({"stored_key": "1b".repeat(64), "server_key": "2c".repeat(64), "iterations": 10_000,
            "is_superuser": true, "acl": [], "clientid_override": "x", "expire_at": 7});
        let (password, grant) = read(&more).expect("valid");
        assert!(password.to_text().starts_with("SCRAM-SHA-512$10000:"));
        assert!(grant.superuser && grant.rules.is_some() && grant.expires_at.is_some());
        assert!(grant.client_id.is_none());
    }

    #[test]
    fn an_invalid_field_is_named() {
        for (change, expected) in [
            (json!({"salt": null}), "`salt` is"),
            (json!({"salt": "xy"}), "`salt` is"),
            (json!({"salt": "0a".repeat(32)}), "`salt` has 32 bytes, but"),
            (json!({"stored_key": "1b".repeat(20)}), "`stored_key` is"),
            (json!({"stored_key": "1b1"}), "`stored_key` is"),
            (json!({"server_key": "1b".repeat(64)}), "`server_key` is"),
            (json!({"iterations": 0}), "`iterations` is"),
            (json!({"iterations": 10_000_001}), "`iterations` is"),
            (json!({"is_superuser": "yes"}), "`is_superuser` is"),
            (json!({"acl": "all"}), "`acl` is"),
        ] {
            let problem = read(&change).expect_err(expected);
            assert!(problem.starts_with(expected), "{change}: {problem}");
        }
        let nothing = ScramSettings::default().read(b"<html>").map(drop);
        assert_eq!(nothing, Err(ReplyError::Field("salt")));
    }
}
