//! Whatever a client says of itself: by that alone it does not come in, and whoever is asked about it gets a question
//! with the same parts as always.
//!
//! Four lines, each whatever is in it: client id, user name, password or token, and what it says in steps of its own,
//! with a tab between them.

use std::sync::LazyLock;

use broker_access::{
    AuthContext, AuthRequest, Authenticator, Chain, Facts, Passwords, Progress, Purpose,
    RequestForm, RequestTemplate, ScramHash, Step, TokenKey, TokenSettings, Tokens, UserKey, Users,
    scram_password,
};
use shard_engine::AuthenticationStep;
use store_model::UnixMillis;
use wire_message::Seed;

/// Tokens, passwords, and both methods of steps. Nobody knows the secrets.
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
    let kept = |hash| scram_password(hash, b"another secret", b"0123456789abcdef");
    let users = format!(
        "alice:{}\nbob:{}\n",
        kept(ScramHash::Sha256),
        kept(ScramHash::Sha512)
    );
    let users = Users::parse(&users, Seed(1)).expect("they are right");
    Chain::from_iter([
        Authenticator::Tokens(Tokens::new(key, settings)),
        Authenticator::Passwords(Passwords::of(UserKey::Username, users)),
    ])
});

/// Asks with each name in each place.
static QUESTION: LazyLock<RequestTemplate> = LazyLock::new(|| {
    let pair = |name: &str, text: &str| (name.to_owned(), text.to_owned());
    let form = RequestForm {
        url: "http://h/c/${clientid}?u=${username}&p=${password}".to_owned(),
        headers: vec![pair("x-user", "${username}")],
        body: vec![pair("user", "${username}"), pair("secret", "${password}")],
        ..RequestForm::default()
    };
    RequestTemplate::new(&form, Purpose::Authentication).expect("it is right")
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
        ..AuthRequest::nobody()
    };
    let context = AuthContext {
        nonce: "chance",
        secret: b"chance that stays",
        ..AuthContext::at(UnixMillis(1_700_000_000_000))
    };
    let judge = |auth: &AuthRequest<'_>| CHAIN.go_on(auth, &mut Progress::default(), &context);
    assert!(
        !matches!(judge(&auth), Step::Done(Ok(_))),
        "a guess opens nothing"
    );
    for method in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let mut memory = None;
        for said in steps.split(|byte| *byte == b'\t') {
            let step = AuthenticationStep {
                method: method.into(),
                data: said.into(),
                memory: memory.take(),
            };
            let auth = AuthRequest {
                step: Some(&step),
                ..auth
            };
            let said = judge(&auth);
            assert!(
                !matches!(said, Step::Done(Ok(_)) | Step::Ask(..)),
                "nothing is proved"
            );
            let Step::Challenge(_, kept) = said else {
                break;
            };
            memory = Some(kept);
        }
    }
    ask(client, username, core::str::from_utf8(password).ok());
}

/// A question has the parts that the operator gave it, whatever stands in them.
fn ask(client: &str, username: &str, password: Option<&str>) {
    let facts = Facts {
        client,
        username: Some(username),
        password,
        peer: ([192, 0, 2, 1], 5000).into(),
        wish: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
    };
    let Some(request) = QUESTION.fill(&facts) else {
        return;
    };
    let url = request
        .url
        .strip_prefix("http://h/c/")
        .expect("the server is the operator's");
    let (path, query) = url.split_once('?').expect("there is one question mark");
    assert!(!path.contains('/') && !query.contains(['?', '#', ' ']));
    assert_eq!(query.split('&').count(), 2);
    assert!(url.is_ascii() && !url.contains(|sign: char| sign.is_ascii_control()));
    let texts = request.headers.iter().map(|(_, text)| text);
    assert!(texts.clone().all(|text| !text.contains(char::is_control)));
    let body = request.body.expect("it is posted");
    let body: serde_json::Value = serde_json::from_str(&body).expect("it is JSON");
    assert_eq!(body["user"], username);
    assert_eq!(body.as_object().map(serde_json::Map::len), Some(2));
}
