//! Tests of the authenticator chain.

use std::sync::Arc;

use shard_engine::AuthenticationStep;
use store_model::UnixMillis;
use wire_message::Seed;
use wire_mqtt::Version;

use super::*;
use crate::backend::record::tests::row;
use crate::backend::{
    Answer, Dialect, OnTimeout, Purpose, QueryTemplate, RequestSettings, RequestTemplate,
    SqlTemplate,
};
use crate::credentials::{HashSettings, ScramHash, User, UserKey, Users, scram_password};

const T0: UnixMillis = UnixMillis(0);

fn users(text: &str) -> Users {
    Users::parse(text, Seed(7)).expect("valid")
}

fn passwords(key: UserKey, text: &str) -> Authenticator {
    Authenticator::Passwords(Passwords::of(key, users(text)))
}

/// The line of a user whose password is stored for SCRAM.
fn scram_user(name: &str, hash: ScramHash, password: &[u8]) -> String {
    let stored = scram_password(hash, password, b"0123456789abcdef");
    format!("{name}:{stored}")
}

fn auth<'a>(username: Option<&'a str>, password: Option<&'a str>) -> AuthRequest<'a> {
    AuthRequest {
        username,
        password: password.map(str::as_bytes),
        peer: "192.0.2.1:5000".parse().expect("valid"),
        ..AuthRequest::anonymous()
    }
}

/// Runs a chain that needs no backend request.
fn authenticate(chain: &Chain, auth: &AuthRequest<'_>) -> Result<Grant, Refusal> {
    match chain.advance(auth, &mut Progress::default(), &AuthContext::at(T0)) {
        Step::Done(verdict) => verdict,
        Step::Ask(..) | Step::Challenge(..) => panic!("expected a final result"),
    }
}

/// User name, password, and the expected superuser flag or refusal.
type Row = (
    Option<&'static str>,
    Option<&'static str>,
    Result<bool, Refusal>,
);

#[test]
fn the_first_authenticator_that_knows_the_client_decides() {
    let chain = Chain::from_iter([
        passwords(UserKey::Username, "alice:$plain$a\nroot:$plain$r:superuser"),
        passwords(UserKey::Username, "alice:$plain$other\nbob:$plain$b"),
    ]);
    let wrong = Err(Refusal::UNKNOWN);
    let table: [Row; 9] = [
        (Some("alice"), Some("a"), Ok(false)),
        // The first authenticator has this user, so the second is not tried.
        (Some("alice"), Some("other"), wrong),
        (Some("bob"), Some("b"), Ok(false)),
        (Some("bob"), Some("a"), wrong),
        (Some("root"), Some("r"), Ok(true)),
        (Some("carol"), Some("a"), wrong),
        (Some("alice"), None, wrong),
        (None, Some("a"), wrong),
        (None, None, wrong),
    ];
    for (username, password, expected) in table {
        let auth = auth(username, password);
        let result = authenticate(&chain, &auth).map(|grant| grant.superuser);
        assert_eq!(result, expected, "{auth:?}");
    }
}

#[test]
fn users_can_be_keyed_by_client_id() {
    let chain = Chain::from_iter([passwords(UserKey::ClientId, "c:$plain$x")]);
    let granted = authenticate(&chain, &auth(Some("whoever"), Some("x")));
    assert!(
        !granted.expect("the password is right").is_user,
        "only the client ID is verified"
    );
    assert!(authenticate(&chain, &auth(Some("c"), Some("y"))).is_err());
}

#[test]
fn placeholders_inside_names_are_not_expanded() {
    let auth = AuthRequest {
        client: "${username}",
        username: Some("${clientid}"),
        ..auth(None, None)
    };
    let filled = auth.fill("a-${clientid}-${username}-${other}-$");
    assert_eq!(
        filled.as_deref(),
        Some("a-${username}-${clientid}-${other}-$")
    );
}

/// An HTTP backend that receives user name and password, followed by a static user list.
fn with_backend(on_timeout: OnTimeout) -> Chain {
    let settings = RequestSettings {
        url: "http://h/".to_owned(),
        body: vec![("u".to_owned(), "${username}:${password}".to_owned())],
        ..RequestSettings::default()
    };
    let request = RequestTemplate::new(&settings, Purpose::Authentication).expect("valid");
    Chain::from_iter([
        Authenticator::Backend(BackendQuery {
            backend: BackendId(3),
            template: QueryTemplate::Http(request),
            on_timeout,
            config_text: Box::default(),
        }),
        passwords(UserKey::Username, "alice:$plain$a"),
    ])
}

#[test]
fn a_listener_with_only_disabled_authenticators_does_not_fall_back_to_others() {
    let disabled = |listeners| Link {
        listeners,
        ..Link::from(Authenticator::Disabled)
    };
    let alice = auth(Some("alice"), Some("a"));
    for (listeners, expected) in [
        (Vec::new(), Ok(())),
        (vec![alice.listener.into()], Err(Refusal::UNAVAILABLE)),
    ] {
        let mut chain = with_backend(OnTimeout::Deny);
        chain.0[0] = disabled(listeners);
        let step = chain.advance(&alice, &mut Progress::default(), &AuthContext::at(T0));
        let Step::Done(verdict) = step else {
            panic!("expected a final result");
        };
        assert_eq!(verdict.map(drop), expected);
    }
}

#[test]
fn a_backend_decides_or_leaves_it_to_others() {
    let allow = |expires_at| {
        Some(Answer::Allow(Grant {
            expires_at,
            ..Grant::default()
        }))
    };
    let (deny, ignore) = (OnTimeout::Deny, OnTimeout::Ignore);
    let inconclusive_guess = Refusal {
        is_password_guess: true,
        ..Refusal::UNAVAILABLE
    };
    for (on_timeout, answer, password, expected) in [
        (deny, allow(None), "x", Ok(true)),
        (deny, allow(Some(UnixMillis(1))), "x", Ok(true)),
        (deny, allow(Some(T0)), "a", Err(Refusal::STALE)),
        (deny, Some(Answer::Deny), "a", Err(Refusal::UNKNOWN)),
        (deny, Some(Answer::Ignore), "a", Ok(true)),
        (deny, Some(Answer::Ignore), "x", Err(Refusal::UNKNOWN)),
        (deny, None, "a", Err(Refusal::UNAVAILABLE)),
        (ignore, None, "a", Ok(true)),
        (ignore, None, "x", Err(inconclusive_guess)),
        (deny, Some(Answer::ClientError(404)), "a", Ok(true)),
        (
            deny,
            Some(Answer::ClientError(404)),
            "x",
            Err(inconclusive_guess),
        ),
    ] {
        let chain = with_backend(on_timeout);
        let (auth, mut progress) = (auth(Some("alice"), Some(password)), Progress::default());
        let step = chain.advance(&auth, &mut progress, &AuthContext::at(T0));
        let Step::Ask(BackendId(3), Request::Http(request)) = step else {
            panic!("expected a backend request");
        };
        assert_eq!(request.body, Some(format!(r#"{{"u":"alice:{password}"}}"#)));
        progress.set_answer(answer.clone());
        let Step::Done(verdict) = chain.advance(&auth, &mut progress, &AuthContext::at(T0)) else {
            panic!("expected a final result");
        };
        let verdict = verdict.map(|grant| grant.is_user);
        assert_eq!(verdict, expected, "{on_timeout:?} {answer:?} {password}");
    }
    // It does not count as a guess if the user may be unknown only because the backend failed.
    let chain = with_backend(ignore);
    let (bob, mut progress) = (auth(Some("bob"), Some("x")), Progress::default());
    chain.advance(&bob, &mut progress, &AuthContext::at(T0));
    progress.set_answer(None);
    let step = chain.advance(&bob, &mut progress, &AuthContext::at(T0));
    assert!(matches!(step, Step::Done(Err(refusal)) if refusal == Refusal::UNAVAILABLE));
}

#[test]
fn a_backend_that_needs_a_password_is_skipped_without_one() {
    let chain = with_backend(OnTimeout::Deny);
    assert_eq!(
        authenticate(&chain, &auth(Some("alice"), None)).map(|_| ()),
        Err(Refusal::UNKNOWN)
    );
    let binary = AuthRequest {
        password: Some(b"\xff"),
        ..auth(Some("alice"), None)
    };
    assert!(authenticate(&chain, &binary).is_err());
}

/// Runs one step of enhanced authentication for client `c`.
fn send(chain: &Chain, method: &str, data: &[u8], auth_state: Option<AuthState>) -> Step {
    send_with(&mut Progress::default(), chain, method, data, auth_state)
}

/// Runs one step with the caller's `progress`.
fn send_with(
    progress: &mut Progress,
    chain: &Chain,
    method: &str,
    data: &[u8],
    auth_state: Option<AuthState>,
) -> Step {
    let step = AuthenticationStep {
        method: method.into(),
        data: data.into(),
        auth_state,
    };
    let auth = AuthRequest {
        step: Some(&step),
        ..auth(Some("whoever"), Some("x"))
    };
    let context = AuthContext {
        nonce: "ours",
        ..AuthContext::at(T0)
    };
    chain.advance(&auth, progress, &context)
}

#[test]
fn an_unsupported_method_is_refused() {
    let (alice, bob) = ("alice:$plain$a", b"n,,n=bob,r=x");
    let both = format!("{alice}\n{}", scram_user("bob", ScramHash::Sha512, b"b"));
    let plain = Chain::from_iter([passwords(UserKey::Username, alice)]);
    let mixed = Chain::from_iter([passwords(UserKey::Username, &both)]);
    for (chain, method, is_known) in [
        (&plain, "SCRAM-SHA-512", false),
        (&mixed, "SCRAM-SHA-256", false),
        (&mixed, "SCRAM-SHA-512", true),
        (&mixed, "SCRAM-SHA-1", false),
        (&mixed, "GSSAPI", false),
    ] {
        let progress = &mut Progress::default();
        let step = send_with(progress, chain, method, bob, None);
        // The result is not attributed to any authenticator.
        assert_eq!(chain.name_at(progress), None, "{method}");
        match step {
            Step::Challenge(..) => assert!(is_known, "{method}"),
            Step::Done(Err(refusal)) => {
                assert_eq!((refusal, is_known), (Refusal::BAD_METHOD, false));
            }
            other @ (Step::Ask(..) | Step::Done(_)) => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_client_final_message_without_an_exchange_is_refused() {
    let text = scram_user("bob", ScramHash::Sha256, b"b");
    let chain = Chain::from_iter([passwords(UserKey::Username, &text)]);
    let last = b"c=biws,r=xours,p=AAAA";
    for auth_state in [None, Some(AuthState(Arc::new(7)))] {
        let step = send(&chain, "SCRAM-SHA-256", last, auth_state);
        assert!(
            matches!(step, Step::Done(Err(Refusal::UNKNOWN))),
            "{step:?}"
        );
    }
}

#[test]
fn a_user_deleted_or_changed_during_an_exchange_is_refused() {
    let hash = ScramHash::Sha256;
    let user = |password: &[u8]| {
        let line = scram_user("bob", hash, password) + ":superuser";
        Some(User::parse(&line).expect("valid").1)
    };
    let chain = Chain::from_iter([Authenticator::Passwords(Passwords {
        user_key: UserKey::Username,
        source: UserSource::Dynamic,
        scram_only: false,
    })]);
    let send = |data: &[u8], auth_state, dynamic: &dyn Fn(&str) -> Option<User>| {
        let step = AuthenticationStep {
            method: hash.method().into(),
            data: data.into(),
            auth_state,
        };
        let auth = AuthRequest {
            step: Some(&step),
            ..auth(None, None)
        };
        let context = AuthContext {
            nonce: "ours",
            dynamic,
            ..AuthContext::at(T0)
        };
        chain.advance(&auth, &mut Progress::default(), &context)
    };
    let first = "n,,n=bob,r=x";
    for (later, expected) in [
        (user(b"b"), Ok(true)),
        (None, Err(Refusal::STALE)),
        (user(b"other"), Err(Refusal::STALE)),
    ] {
        let Step::Challenge(challenge, auth_state) = send(first.as_bytes(), None, &|_| user(b"b"))
        else {
            panic!("expected a challenge");
        };
        let challenge = core::str::from_utf8(&challenge).expect("text");
        let last = scram::tests::prove(hash, b"b", first, challenge);
        let Step::Done(verdict) = send(last.as_bytes(), Some(auth_state), &|_| later.clone())
        else {
            panic!("expected a final result");
        };
        assert_eq!(verdict.map(|grant| grant.superuser), expected);
    }
}

#[test]
fn failures_count_against_the_claimed_name() {
    let step = AuthenticationStep {
        method: "SCRAM-SHA-256".into(),
        data: b"n,,n=bob,r=x"[..].into(),
        auth_state: None,
    };
    let mut auth = auth(Some("alice"), None);
    assert_eq!((&*auth.name(), auth.has_secret()), ("alice", false));
    auth.step = Some(&step);
    assert_eq!((&*auth.name(), auth.has_secret()), ("bob", true));
}

#[test]
fn users_may_have_to_use_scram() {
    let text = scram_user("bob", ScramHash::Sha256, b"b");
    for scram_only in [false, true] {
        let chain = Chain::from_iter([Authenticator::Passwords(Passwords {
            scram_only,
            ..Passwords::of(UserKey::Username, users(&text))
        })]);
        let sent = authenticate(&chain, &auth(Some("bob"), Some("b")));
        assert_eq!(sent.is_ok(), !scram_only);
    }
}

#[test]
fn database_hashes_are_verified_locally() {
    let sql = |text: &str| {
        let hash = HashSettings {
            function: Some("sha256"),
            salt: "prefix",
            ..HashSettings::default()
        };
        let template = SqlTemplate::new(text, Dialect::MySql, Purpose::Authentication, hash);
        Chain::from_iter([Authenticator::Backend(BackendQuery {
            backend: BackendId(0),
            template: QueryTemplate::Sql(template.expect("valid")),
            on_timeout: OnTimeout::Deny,
            config_text: Box::default(),
        })])
    };
    // SHA-256 of `NaClcorrect horse`.
    let hash = "cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504";
    let known = row(&[
        ("username", "alice"),
        ("password_hash", hash),
        ("salt", "NaCl"),
        ("is_superuser", "1"),
    ]);
    let by_name = "SELECT * FROM u WHERE name = ${username}";
    let by_either = "SELECT * FROM u WHERE name = ${username} OR id = ${clientid}";
    let by_certificate = "SELECT * FROM u WHERE name IN (${username}, ${cert_common_name})";
    let right = "correct horse";
    for (text, rows, password, expected) in [
        (by_name, vec![known.clone()], right, Ok((true, true))),
        (by_either, vec![known.clone()], right, Ok((false, true))),
        (
            by_certificate,
            vec![known.clone()],
            right,
            Ok((false, true)),
        ),
        (by_name, vec![known.clone()], "wrong", Err(Refusal::UNKNOWN)),
        (by_name, vec![], right, Err(Refusal::UNKNOWN)),
        (
            by_name,
            vec![known.clone(), known],
            "x",
            Err(Refusal::UNAVAILABLE),
        ),
    ] {
        let (chain, auth) = (sql(text), auth(Some("alice"), Some(password)));
        let mut progress = Progress::default();
        let step = chain.advance(&auth, &mut progress, &AuthContext::at(T0));
        let Step::Ask(_, Request::Sql(request)) = step else {
            panic!("expected an SQL request");
        };
        assert!(!request.values.contains(&Some(password.to_owned())));
        progress.set_answer(request.read(&rows).ok());
        let Step::Done(verdict) = chain.advance(&auth, &mut progress, &AuthContext::at(T0)) else {
            panic!("expected a final result");
        };
        let verdict = verdict.map(|grant| (grant.is_user, grant.superuser));
        assert_eq!(verdict, expected, "{text} {password}");
    }
}

#[test]
fn an_authenticator_can_be_for_some_clients_only() {
    let link = |users_: &str, listeners: &[&str], precondition: Option<&str>| Link {
        precondition: precondition.map(|text| Expression::parse(text).expect("valid")),
        listeners: listeners.iter().map(|name| (*name).into()).collect(),
        ..passwords(UserKey::Username, users_).into()
    };
    let chain = Chain::from_iter([
        link("alice:$plain$gateway", &[], Some("clientid ~ 'gw-.*'")),
        link("alice:$plain$open", &[], None),
        link(
            "alice:$plain$inside",
            &["ssl:a", "ssl:b"],
            Some("protocol == '5.0'"),
        ),
        link("bob:$plain$open", &["ssl:b"], None),
    ]);
    let (yes, no) = (true, false);
    for (listener, client, username, password, is_accepted) in [
        // The first applicable authenticator decides.
        ("tcp:a", "gw-1", "alice", "gateway", yes),
        ("tcp:a", "gw-1", "alice", "open", no),
        ("tcp:a", "c", "alice", "open", yes),
        ("tcp:a", "c", "alice", "gateway", no),
        // Listeners with their own authenticators use only those.
        ("ssl:a", "c", "alice", "inside", yes),
        ("ssl:a", "c", "alice", "open", no),
        ("ssl:a", "c", "bob", "open", no),
        ("ssl:b", "c", "bob", "open", yes),
        ("tcp:a", "c", "bob", "open", no),
    ] {
        let auth = AuthRequest {
            client,
            listener,
            ..auth(Some(username), Some(password))
        };
        let verdict = authenticate(&chain, &auth);
        assert_eq!(
            verdict.is_ok(),
            is_accepted,
            "{listener} {client} {username} {password}"
        );
    }
    let old = AuthRequest {
        listener: "ssl:a",
        version: Version::V311,
        ..auth(Some("alice"), Some("inside"))
    };
    assert_eq!(authenticate(&chain, &old).err(), Some(Refusal::UNKNOWN));
}

/// A client that cannot reach an authenticator must not affect or observe the back-off of its
/// users.
#[test]
fn skipped_authenticators_add_no_backoff_names() {
    let chain = Chain::from_iter([Link {
        precondition: Some(Expression::parse("listener == 'ssl:a'").expect("valid")),
        ..passwords(UserKey::ClientId, "c:$plain$x").into()
    }]);
    let auth = auth(Some("alice"), Some("x"));
    assert_eq!(chain.names(&auth).len(), 1);
    let inside = AuthRequest {
        listener: "ssl:a",
        ..auth
    };
    assert_eq!(chain.names(&inside).len(), 2);
}

/// The SCRAM user name replaces the one in CONNECT.
#[test]
fn preconditions_use_the_scram_user_name() {
    let hash = ScramHash::Sha256;
    let admin = scram_user("admin", hash, b"a");
    let chain = Chain::from_iter([Link {
        precondition: Some(Expression::parse("username != 'admin'").expect("valid")),
        ..passwords(UserKey::Username, &admin).into()
    }]);
    for (name, is_challenged) in [("admin", false), ("bob", true)] {
        let step = AuthenticationStep {
            method: hash.method().into(),
            data: format!("n,,n={name},r=x").into_bytes().into(),
            auth_state: None,
        };
        for username in [None, Some("bob"), Some("admin")] {
            let auth = AuthRequest {
                step: Some(&step),
                ..auth(username, None)
            };
            let next = chain.advance(&auth, &mut Progress::default(), &AuthContext::at(T0));
            assert_eq!(
                matches!(next, Step::Challenge(..)),
                is_challenged,
                "{next:?}"
            );
        }
    }
}
