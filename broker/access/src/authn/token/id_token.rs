//! Validation of an `OpenID` Connect ID token (Core 1.0, section 3.1.3.7).

use serde_json::{Map, Value};
use store_model::UnixMillis;

use super::Token;
use crate::authn::claim_values::claim_values;
use crate::backend::claims::Claims;
use crate::credentials::KeySet;

/// The login that an ID token must belong to.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedLogin<'a> {
    /// The provider's issuer identifier.
    pub issuer: &'a str,
    /// The ID of this client at the provider.
    pub client_id: &'a str,
    /// The nonce of the authorization request.
    pub nonce: &'a str,
}

/// The claims of a valid ID token.
#[derive(Debug)]
pub struct IdToken(Map<String, Value>);

impl IdToken {
    /// Verifies the signature, issuer, audience, nonce and expiry.
    ///
    /// # Errors
    ///
    /// Names the check that fails.
    pub fn verify(
        text: &str,
        keys: &KeySet,
        expected: ExpectedLogin<'_>,
        now: UnixMillis,
    ) -> Result<Self, String> {
        let token =
            Token::parse(text).ok_or("the ID token is malformed, encrypted or too large")?;
        let id = token.header.get("kid").and_then(Value::as_str);
        let claims = token.verified_claims(|it| {
            keys.verify(id, it.algorithm(), it.signing_input(), &it.signature)
        });
        let token = Self(claims.ok_or("the ID token is not signed with a key of the provider")?);
        let audiences = token.values("aud")?;
        let expiry = Claims::new(&token.0).time("exp").ok().flatten();
        let checks = [
            ("iss", token.text("iss") == Some(expected.issuer)),
            ("aud", audiences.iter().any(|it| it == expected.client_id)),
            (
                "azp",
                token.text("azp").is_none_or(|it| it == expected.client_id),
            ),
            ("nonce", token.text("nonce") == Some(expected.nonce)),
            ("exp", expiry.is_some_and(|at| now < at)),
            ("sub", token.text("sub").is_some_and(|it| !it.is_empty())),
        ];
        match checks.into_iter().find(|(_, is_valid)| !is_valid) {
            Some((claim, _)) => Err(format!(
                "the ID token's claim `{claim}` is missing or not valid for this login"
            )),
            None => Ok(token),
        }
    }

    /// Adds the claims of a `UserInfo` response that the token lacks, if it is about the same user.
    pub fn add_user_info(&mut self, info: Map<String, Value>) {
        if info.get("sub") == self.0.get("sub") {
            for (name, value) in info {
                self.0.entry(name).or_insert(value);
            }
        }
    }

    /// A claim that is a string.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// The values of a claim that may be nested or a list.
    ///
    /// # Errors
    ///
    /// The claim is ambiguous or an object, or the provider has left it out.
    pub fn values(&self, path: &str) -> Result<Vec<String>, String> {
        claim_values(&self.0, path).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    /// Verifies a valid token in which `claim` is replaced, and which the key from `seed` has signed.
    fn verify(seed: u8, claim: &str, value: Value) -> Result<IdToken, String> {
        let [trusted, signer] =
            [1, seed].map(|it| Ed25519KeyPair::from_seed_unchecked(&[it; 32]).unwrap());
        let x = URL_SAFE_NO_PAD.encode(trusted.public_key());
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]});
        let keys = KeySet::parse(keys.to_string().as_bytes()).unwrap();
        let mut claims =
            json!({"iss": "https://a", "aud": "skein", "nonce": "n", "exp": 2, "sub": "1"});
        claims[claim] = value;
        let parts =
            [json!({"alg": "EdDSA"}), claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
        let input = parts.join(".");
        let signature = URL_SAFE_NO_PAD.encode(signer.sign(input.as_bytes()));
        let expected = ExpectedLogin {
            issuer: "https://a",
            client_id: "skein",
            nonce: "n",
        };
        IdToken::verify(
            &format!("{input}.{signature}"),
            &keys,
            expected,
            UnixMillis(1000),
        )
    }

    #[test]
    fn a_token_of_another_key_issuer_client_or_login_is_refused() {
        assert!(verify(1, "aud", json!(["other", "skein"])).is_ok());
        assert!(
            verify(2, "sub", json!("1"))
                .unwrap_err()
                .contains("not signed")
        );
        for (claim, value) in [
            ("iss", json!("https://a/")),
            ("aud", json!(["other"])),
            ("azp", json!("other")),
            ("nonce", json!("m")),
            ("nonce", Value::Null),
            ("exp", json!(1)),
            ("exp", Value::Null),
            ("sub", json!("")),
        ] {
            let error = verify(1, claim, value).unwrap_err();
            assert!(error.contains(&format!("`{claim}`")), "{error}");
        }
    }

    #[test]
    fn user_info_only_adds_claims_of_the_same_user() {
        for (subject, expected) in [("1", Some("a")), ("2", None)] {
            let mut token = verify(1, "email", json!("signed")).unwrap();
            let info = json!({"sub": subject, "groups": "a", "email": "other"});
            token.add_user_info(serde_json::from_value(info).unwrap());
            assert_eq!(
                (token.text("groups"), token.text("email")),
                (expected, Some("signed"))
            );
        }
    }
}
