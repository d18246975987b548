//! Clients of whose passwords a server elsewhere knows something.

use shard_engine::{AuthState, AuthenticationStep};
use store_model::UnixMillis;
use wire_message::Seed;

use super::*;
use crate::authn::chain::passwords::Passwords;
use crate::authn::chain::{Authenticator, Chain};
use crate::authn::scram::tests::prove;
use crate::backend::{BackendId, Purpose, QueryTemplate, RequestForm, RequestTemplate};
use crate::credentials::{AuthContext, Password, UserKey, Users, scram_password};

const HASH: ScramHash = ScramHash::Sha256;
const SALT: &[u8] = b"0123456789abcdef";

fn query(url: &str, on_timeout: OnTimeout) -> BackendQuery {
    let form = RequestForm {
        url: url.to_owned(),
        ..RequestForm::default()
    };
    let request = RequestTemplate::new(&form, Purpose::Authentication).expect("valid");
    BackendQuery {
        backend: BackendId(3),
        question: QueryTemplate::Http(request),
        on_timeout,
        written: Box::default(),
    }
}

/// A server, and users behind it.
fn chain(on_timeout: OnTimeout) -> Chain {
    let server = ScramServer::new(
        query("http://h/${username}", on_timeout),
        ScramForm::default(),
    );
    let bob = format!("bob:{}", scram_password(HASH, b"b", SALT));
    let users = Users::parse(&bob, Seed(7)).expect("valid");
    Chain::from_iter([
        Authenticator::Scram(server.expect("valid")),
        Authenticator::Passwords(Passwords::of(UserKey::Username, users)),
    ])
}

/// One step of a client; what the server says if it is asked.
fn say(
    chain: &Chain,
    data: &str,
    memory: Option<AuthState>,
    (answer, now): (Option<Answer>, u64),
) -> (usize, Step) {
    let step = AuthenticationStep {
        method: HASH.method().into(),
        data: data.as_bytes().into(),
        memory,
    };
    let auth = AuthRequest {
        username: Some("somebody"),
        step: Some(&step),
        ..AuthRequest::nobody()
    };
    let context = AuthContext {
        nonce: "ours",
        secret: b"secret",
        ..AuthContext::at(UnixMillis(now))
    };
    let (mut progress, mut asked) = (Progress::default(), 0);
    loop {
        match chain.go_on(&auth, &mut progress, &context) {
            Step::Ask(BackendId(3), Request::Kept(request, _)) => {
                let name = data.split(['=', ',']).nth(3).expect("a name");
                assert_eq!(request.url, format!("http://h/{name}"));
                progress.hear(answer.clone());
                asked += 1;
            }
            step @ (Step::Ask(..) | Step::Challenge(..) | Step::Done(_)) => return (asked, step),
        }
    }
}

/// What becomes of somebody with that name and password, and what he was told first.
fn connect(
    chain: &Chain,
    (name, password): (&str, &[u8]),
    answer: Option<Answer>,
    takes_ms: u64,
) -> Result<(String, Result<Grant, Refusal>), Refusal> {
    let first = format!("n,,n={name},r=x");
    let (told, memory) = match say(chain, &first, None, (answer, 0)) {
        (1, Step::Challenge(told, memory)) => (told, memory),
        (1, Step::Done(Err(refusal))) => return Err(refusal),
        other => panic!("{other:?}"),
    };
    let told = String::from_utf8(told.into()).expect("text");
    let last = prove(HASH, password, &first, &told);
    match say(chain, &last, Some(memory), (None, takes_ms)) {
        (0, Step::Done(verdict)) => Ok((told, verdict)),
        other => panic!("it was asked before: {other:?}"),
    }
}

fn kept(expires_at: Option<UnixMillis>) -> Answer {
    let password = Password::new(&scram_password(HASH, b"a", SALT)).expect("valid");
    let grant = Grant {
        superuser: true,
        expires_at,
        ..Grant::default()
    };
    Answer::Kept(password, grant)
}

#[test]
fn the_server_tells_what_is_kept_and_is_asked_once() {
    let chain = chain(OnTimeout::Deny);
    let (unknown, outdated) = (Err(Refusal::UNKNOWN), Err(Refusal::OUTDATED));
    let alice = ("alice", &b"a"[..]);
    for (who, answer, takes_ms, expected) in [
        (alice, kept(None), 0, Ok(("alice", true))),
        (("alice", b"x"), kept(None), 0, unknown),
        (alice, kept(None), 60_001, outdated),
        (alice, kept(Some(UnixMillis(5))), 5, outdated),
        (("bob", b"b"), Answer::Ignore, 0, Ok(("bob", false))),
        (("bob", b"x"), Answer::Ignore, 0, unknown),
        (("carol", b"a"), Answer::Ignore, 0, unknown),
    ] {
        let (_, verdict) = connect(&chain, who, Some(answer), takes_ms).expect("a conversation");
        let verdict = verdict.map(|grant| {
            assert!(grant.is_user && grant.answer.is_some() && grant.method.is_some());
            (grant.username, grant.superuser)
        });
        let expected = expected.map(|(name, superuser)| (Some(name.into()), superuser));
        assert_eq!(verdict, expected, "{who:?} {takes_ms}");
    }
}

#[test]
fn nobody_learns_who_is_no_user_there() {
    let chain = chain(OnTimeout::Deny);
    let told = |name, answer| {
        let (told, verdict) = connect(&chain, (name, b"x"), answer, 0).expect("a conversation");
        assert_eq!(verdict.map(drop), Err(Refusal::UNKNOWN));
        told
    };
    let known = told("alice", Some(kept(None)));
    let unknown = told("carol", Some(Answer::Ignore));
    assert_eq!(
        unknown,
        told("carol", Some(Answer::Ignore)),
        "the same salt each time"
    );
    assert_ne!(unknown, told("dave", Some(Answer::Ignore)));
    let form = |told: &str| {
        let (salt, rest) = told
            .split_once(",s=")
            .expect("a salt")
            .1
            .split_once(',')
            .expect("more");
        (salt.len(), rest.to_owned())
    };
    assert_eq!(form(&known), form(&unknown));
}

#[test]
fn a_silent_server_makes_nobody_guess() {
    let unable = connect(&chain(OnTimeout::Deny), ("alice", b"a"), None, 0);
    assert_eq!(unable.map(drop), Err(Refusal::UNANSWERED));
    let unable = connect(
        &chain(OnTimeout::Ignore),
        ("alice", b"a"),
        Some(Answer::Unusable),
        0,
    );
    assert_eq!(unable.map(drop), Err(Refusal::UNANSWERED));
    let chain = chain(OnTimeout::Ignore);
    for (who, expected) in [
        (("bob", &b"b"[..]), Ok(())),
        (("bob", b"x"), Err(Refusal::UNKNOWN)),
        // She may have been right.
        (("alice", b"a"), Err(Refusal::OUTDATED)),
    ] {
        let (_, verdict) = connect(&chain, who, None, 0).expect("a conversation");
        assert_eq!(verdict.map(drop), expected, "{who:?}");
    }
}

#[test]
fn the_user_is_named_and_the_password_is_not() {
    for url in [
        "http://h/",
        "http://h/${clientid}",
        "http://h/${username}/${password}",
    ] {
        let server = ScramServer::new(query(url, OnTimeout::Deny), ScramForm::default());
        assert!(server.is_err(), "{url}");
    }
}
