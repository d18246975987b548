//! Arbitrary client input never authenticates, and never changes the structure of a backend
//! request.
//!
//! The input has four lines: client ID, user name, password or token, and tab-separated SCRAM
//! messages.

use std::sync::LazyLock;

use broker_access::{
    AuthContext, AuthRequest, Authenticator, Chain, Passwords, Progress, Purpose, RequestSettings,
    RequestTemplate, ScramHash, Step, TemplateValues, TokenKey, TokenSettings, Tokens, UserKey,
    Users, scram_password,
};
use shard_engine::AuthenticationStep;
use store_model::UnixMillis;
use wire_message::Seed;

/// A chain with JWT, passwords and both SCRAM mechanisms, whose secrets are not in the corpus.
static CHAIN: LazyLock<Chain> = LazyLock::new(|| {
    let key = TokenKey::secret(b"a secret of thirty-two bytes or more").expect("it is long enough");
    let settings = TokenSettings {
        in_username: false,
        claims: vec![("sub".into(), "${username}".into())],
        acl_claim: "acl".into(),
        is_required: false,
        disconnect_after_expire: true,
        nbf_leeway: core::time::Duration::ZERO,
    };
    let verifier = |hash| scram_password(hash, b"another secret", b"0123456789abcdef");
    let users = format!(
        "alice:{}\nbob:{}\n",
        verifier(ScramHash::Sha256),
        verifier(ScramHash::Sha512)
    );
    let users = Users::parse(&users, Seed(1)).expect("valid");
    Chain::from_iter([
        Authenticator::Tokens(Tokens::new(key, settings)),
        Authenticator::Passwords(Passwords::of(UserKey::Username, users)),
    ])
});

/// A request with placeholders in the path, query string, headers and body.
static TEMPLATE: LazyLock<RequestTemplate> = LazyLock::new(|| {
    let pair = |name: &str, text: &str| (name.to_owned(), text.to_owned());
    let settings = RequestSettings {
        url: "http://h/c/${clientid}?u=${username}&p=${password}".to_owned(),
        headers: vec![pair("x-user", "${username}")],
        body: vec![pair("user", "${username}"), pair("secret", "${password}")],
        ..RequestSettings::default()
    };
    RequestTemplate::new(&settings, Purpose::Authentication).expect("valid")
});

pub fn clients(data: &[u8]) {
    let mut lines = data.splitn(4, |byte| *byte == b'\n');
    let mut next = || lines.next().unwrap_or_default();
    let (client, username, password) = (next(), next(), next());
    let (Ok(client), Ok(username)) = (core::str::from_utf8(client), core::str::from_utf8(username))
    else {
        return;
    };
    let steps = next();
    let auth = AuthRequest {
        client,
        username: Some(username),
        password: Some(password),
        ..AuthRequest::anonymous()
    };
    let context = AuthContext {
        nonce: "chance",
        secret: b"chance that stays",
        ..AuthContext::at(UnixMillis(1_700_000_000_000))
    };
    let authenticate =
        |auth: &AuthRequest<'_>| CHAIN.advance(auth, &mut Progress::default(), &context);
    assert!(
        !matches!(authenticate(&auth), Step::Done(Ok(_))),
        "a guessed password was accepted"
    );
    for method in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let mut auth_state = None;
        for message in steps.split(|byte| *byte == b'\t') {
            let step = AuthenticationStep {
                method: method.into(),
                data: message.into(),
                auth_state: auth_state.take(),
            };
            let auth = AuthRequest {
                step: Some(&step),
                ..auth
            };
            let next_step = authenticate(&auth);
            assert!(
                !matches!(next_step, Step::Done(Ok(_)) | Step::Ask(..)),
                "an invalid SCRAM message was accepted"
            );
            let Step::Challenge(_, state) = next_step else {
                break;
            };
            auth_state = Some(state);
        }
    }
    check_request(client, username, core::str::from_utf8(password).ok());
}

/// Checks that the request has the configured structure for any values.
fn check_request(client: &str, username: &str, password: Option<&str>) {
    let inputs = TemplateValues {
        client,
        username: Some(username),
        password,
        peer: ([192, 0, 2, 1], 5000).into(),
        acl_request: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
        mountpoint: "",
    };
    let Some(request) = TEMPLATE.fill(&inputs) else {
        return;
    };
    let url = request
        .url
        .strip_prefix("http://h/c/")
        .expect("the host is unchanged");
    let (path, query) = url.split_once('?').expect("there is one question mark");
    assert!(!path.contains('/') && !query.contains(['?', '#', ' ']));
    assert_eq!(query.split('&').count(), 2);
    assert!(url.is_ascii() && !url.contains(|sign: char| sign.is_ascii_control()));
    let texts = request.headers.iter().map(|(_, text)| text);
    assert!(texts.clone().all(|text| !text.contains(char::is_control)));
    let body = request.body.expect("POST has a body");
    let body: serde_json::Value = serde_json::from_str(&body).expect("it is JSON");
    assert_eq!(body["user"], username);
    assert_eq!(body.as_object().map(serde_json::Map::len), Some(2));
}
