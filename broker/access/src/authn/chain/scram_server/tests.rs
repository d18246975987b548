//! Tests of SCRAM with an HTTP backend.

use shard_engine::{AuthState, AuthenticationStep};
use store_model::UnixMillis;
use wire_message::Seed;

use super::*;
use crate::authn::chain::passwords::Passwords;
use crate::authn::chain::{Authenticator, Chain};
use crate::authn::scram::tests::prove;
use crate::backend::{BackendId, Purpose, QueryTemplate, RequestSettings, RequestTemplate};
use crate::credentials::{AuthContext, Password, UserKey, Users, scram_password};

const HASH: ScramHash = ScramHash::Sha256;
const SALT: &[u8] = b"0123456789abcdef";

fn query(url: &str, on_timeout: OnTimeout) -> BackendQuery {
    let settings = RequestSettings {
        url: url.to_owned(),
        ..RequestSettings::default()
    };
    let request = RequestTemplate::new(&settings, Purpose::Authentication).expect("valid");
    BackendQuery {
        backend: BackendId(3),
        template: QueryTemplate::Http(request),
        on_timeout,
        config_text: Box::default(),
    }
}

/// A SCRAM backend followed by a static user list.
fn chain(on_timeout: OnTimeout) -> Chain {
    let server = ScramServer::new(
        query("http://h/${username}", on_timeout),
        ScramSettings::default(),
    );
    let bob = format!("bob:{}", scram_password(HASH, b"b", SALT));
    let users = Users::parse(&bob, Seed(7)).expect("valid");
    Chain::from_iter([
        Authenticator::Scram(server.expect("valid")),
        Authenticator::Passwords(Passwords::of(UserKey::Username, users)),
    ])
}

/// Runs one client message, replying to backend requests with `answer`. Also returns the number of
/// requests.
fn send(
    chain: &Chain,
    data: &str,
    auth_state: Option<AuthState>,
    (answer, now): (Option<Answer>, u64),
) -> (usize, Step) {
    let step = AuthenticationStep {
        method: HASH.method().into(),
        data: data.as_bytes().into(),
        auth_state,
    };
    let auth = AuthRequest {
        username: Some("somebody"),
        step: Some(&step),
        ..AuthRequest::anonymous()
    };
    let context = AuthContext {
        nonce: "ours",
        secret: b"secret",
        ..AuthContext::at(UnixMillis(now))
    };
    let (mut progress, mut requests) = (Progress::default(), 0);
    loop {
        match chain.advance(&auth, &mut progress, &context) {
            Step::Ask(BackendId(3), Request::ScramVerifier(request, _)) => {
                let name = data.split(['=', ',']).nth(3).expect("a name");
                assert_eq!(request.url, format!("http://h/{name}"));
                progress.set_answer(answer.clone());
                requests += 1;
            }
            step @ (Step::Ask(..) | Step::Challenge(..) | Step::Done(_)) => {
                return (requests, step);
            }
        }
    }
}

/// Runs a whole exchange, and returns the server-first message and the result.
fn connect(
    chain: &Chain,
    (name, password): (&str, &[u8]),
    answer: Option<Answer>,
    elapsed_ms: u64,
) -> Result<(String, Result<Grant, Refusal>), Refusal> {
    let first = format!("n,,n={name},r=x");
    let (challenge, auth_state) = match send(chain, &first, None, (answer, 0)) {
        (1, Step::Challenge(challenge, auth_state)) => (challenge, auth_state),
        (1, Step::Done(Err(refusal))) => return Err(refusal),
        other => panic!("{other:?}"),
    };
    let challenge = String::from_utf8(challenge.into()).expect("text");
    let last = prove(HASH, password, &first, &challenge);
    match send(chain, &last, Some(auth_state), (None, elapsed_ms)) {
        (0, Step::Done(verdict)) => Ok((challenge, verdict)),
        other => panic!("expected a result without a request: {other:?}"),
    }
}

fn verifier_answer(expires_at: Option<UnixMillis>) -> Answer {
    let password = Password::new(&scram_password(HASH, b"a", SALT)).expect("valid");
    let grant = Grant {
        superuser: true,
        expires_at,
        ..Grant::default()
    };
    Answer::ScramVerifier(password, grant)
}

#[test]
fn the_verifier_is_fetched_once_per_exchange() {
    let chain = chain(OnTimeout::Deny);
    let (unknown, outdated) = (Err(Refusal::UNKNOWN), Err(Refusal::STALE));
    let alice = ("alice", &b"a"[..]);
    for (credentials, answer, elapsed_ms, expected) in [
        (alice, verifier_answer(None), 0, Ok(("alice", true))),
        (("alice", b"x"), verifier_answer(None), 0, unknown),
        (alice, verifier_answer(None), 60_001, outdated),
        (alice, verifier_answer(Some(UnixMillis(5))), 5, outdated),
        (("bob", b"b"), Answer::Ignore, 0, Ok(("bob", false))),
        (("bob", b"x"), Answer::Ignore, 0, unknown),
        (("carol", b"a"), Answer::Ignore, 0, unknown),
        (("carol", b"a"), Answer::ClientError(404), 0, unknown),
    ] {
        let (_, verdict) =
            connect(&chain, credentials, Some(answer), elapsed_ms).expect("a challenge");
        let verdict = verdict.map(|grant| {
            assert!(grant.is_user && grant.answer.is_some() && grant.method.is_some());
            (grant.username, grant.superuser)
        });
        let expected = expected.map(|(name, superuser)| (Some(name.into()), superuser));
        assert_eq!(verdict, expected, "{credentials:?} {elapsed_ms}");
    }
}

#[test]
fn unknown_users_get_a_stable_and_plausible_challenge() {
    let chain = chain(OnTimeout::Deny);
    let challenge = |name, answer| {
        let (challenge, verdict) = connect(&chain, (name, b"x"), answer, 0).expect("a challenge");
        assert_eq!(verdict.map(drop), Err(Refusal::UNKNOWN));
        challenge
    };
    let known = challenge("alice", Some(verifier_answer(None)));
    let unknown = challenge("carol", Some(Answer::Ignore));
    assert_eq!(
        unknown,
        challenge("carol", Some(Answer::Ignore)),
        "the same salt each time"
    );
    assert_ne!(unknown, challenge("dave", Some(Answer::Ignore)));
    let shape = |challenge: &str| {
        let (salt, rest) = challenge
            .split_once(",s=")
            .expect("a salt")
            .1
            .split_once(',')
            .expect("more");
        (salt.len(), rest.to_owned())
    };
    assert_eq!(shape(&known), shape(&unknown));
}

#[test]
fn a_backend_failure_does_not_count_as_a_guess() {
    let failed = connect(&chain(OnTimeout::Deny), ("alice", b"a"), None, 0);
    assert_eq!(failed.map(drop), Err(Refusal::UNAVAILABLE));
    let failed = connect(
        &chain(OnTimeout::Ignore),
        ("alice", b"a"),
        Some(Answer::Unusable("status 500".into())),
        0,
    );
    assert_eq!(failed.map(drop), Err(Refusal::UNAVAILABLE));
    let chain = chain(OnTimeout::Ignore);
    for (credentials, expected) in [
        (("bob", &b"b"[..]), Ok(())),
        (("bob", b"x"), Err(Refusal::UNKNOWN)),
        // The password may have been correct.
        (("alice", b"a"), Err(Refusal::UNAVAILABLE)),
    ] {
        let (_, verdict) = connect(&chain, credentials, None, 0).expect("a challenge");
        assert_eq!(verdict.map(drop), expected, "{credentials:?}");
    }
}

#[test]
fn the_request_needs_the_user_name_and_no_password() {
    for url in [
        "http://h/",
        "http://h/${clientid}",
        "http://h/${username}/${password}",
    ] {
        let server = ScramServer::new(query(url, OnTimeout::Deny), ScramSettings::default());
        assert!(server.is_err(), "{url}");
    }
}
