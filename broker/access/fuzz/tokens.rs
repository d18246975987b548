//! A validly signed token with arbitrary claims grants no more than they state.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_access::{
    AuthContext, AuthRequest, Authenticator, Chain, Progress, Step, TokenKey, TokenSettings, Tokens,
};
use ring::hmac;
use serde_json::Value;
use shard_engine::{AclAction, Permission, Principal};
use store_model::UnixMillis;
use wire_message::Qos;

const SECRET: &[u8] = b"a secret of thirty-two bytes or more";
const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

static CHAIN: LazyLock<Chain> = LazyLock::new(|| {
    let key = TokenKey::secret(SECRET).expect("it is long enough");
    let settings = TokenSettings {
        in_username: false,
        claims: vec![("sub".into(), "${username}".into())],
        acl_claim: "acl".into(),
        is_required: false,
        disconnect_after_expire: true,
        nbf_leeway: core::time::Duration::ZERO,
    };
    Chain::from_iter([Authenticator::Tokens(Tokens::new(key, settings))])
});

pub fn tokens(claims: &[u8]) {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#);
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET);
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    let token = format!("{signed}.{signature}");
    let auth = AuthRequest {
        username: Some("alice"),
        password: Some(token.as_bytes()),
        ..AuthRequest::anonymous()
    };
    let step = CHAIN.advance(&auth, &mut Progress::default(), &AuthContext::at(NOW));
    let Step::Done(Ok(grant)) = step else {
        return;
    };
    let payload: Value = serde_json::from_slice(claims).expect("accepted claims are JSON");
    assert_eq!(payload["sub"], "alice", "the subject must match");
    assert_eq!(
        grant.superuser,
        payload["is_superuser"] == Value::Bool(true)
    );
    assert!(grant.expires_at.is_none_or(|at| at > NOW));
    assert_eq!(grant.rules.is_some(), !payload["acl"].is_null());
    let Some(rules) = &grant.rules else { return };
    let principal = Principal {
        client: "c",
        username: Some("alice"),
        is_user: true,
        address: [192, 0, 2, 1].into(),
        listener: "tcp:default",
        zone: "",
        grant: Some(&grant),
    };
    // Only a wildcard rule can match this topic.
    let topic = "a topic that nobody has heard of";
    let qos = Qos::AtMostOnce;
    let is_wide = claims.contains(&b'#') || claims.contains(&b'+') || claims.contains(&b'\\');
    for action in [
        AclAction::Publish {
            topic,
            qos,
            retain: false,
        },
        AclAction::Subscribe { filter: topic, qos },
    ] {
        let permission = rules.permit(&principal, &action);
        assert!(permission == Permission::Undecided || is_wide);
    }
}
