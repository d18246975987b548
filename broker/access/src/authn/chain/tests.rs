//! Who decides about a client, and what it gets.

use std::sync::Arc;

use shard_engine::AuthenticationStep;
use store_model::UnixMillis;
use wire_message::Seed;
use wire_mqtt::Version;

use super::*;
use crate::backend::record::tests::row;
use crate::backend::{
    Answer, Dialect, OnTimeout, Purpose, QueryTemplate, RequestForm, RequestTemplate, SqlTemplate,
};
use crate::credentials::{HashForm, ScramHash, User, UserKey, Users, scram_password};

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
        ..AuthRequest::nobody()
    }
}

/// What comes of a client that no backend is asked about.
fn authenticate(chain: &Chain, auth: &AuthRequest<'_>) -> Result<Grant, Refusal> {
    match chain.go_on(auth, &mut Progress::default(), &AuthContext::at(T0)) {
        Step::Done(verdict) => verdict,
        Step::Ask(..) | Step::Challenge(..) => panic!("there is nobody to ask"),
    }
}

/// User name, password, and what comes of it: a grant with or without the right to everything, or why
/// not.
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
        // The first one knew her, so the second is not asked.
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
        let judged = authenticate(&chain, &auth).map(|grant| grant.superuser);
        assert_eq!(judged, expected, "{auth:?}");
    }
}

#[test]
fn users_can_be_known_by_their_client_id() {
    let chain = Chain::from_iter([passwords(UserKey::ClientId, "c:$plain$x")]);
    let granted = authenticate(&chain, &auth(Some("whoever"), Some("x")));
    assert!(
        !granted.expect("the password is right").is_user,
        "only the client id is proved"
    );
    assert!(authenticate(&chain, &auth(Some("c"), Some("y"))).is_err());
}

#[test]
fn names_with_placeholders_stand_for_themselves() {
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

/// A backend that is asked for user and password, and users behind it.
fn with_backend(on_timeout: OnTimeout) -> Chain {
    let form = RequestForm {
        url: "http://h/".to_owned(),
        body: vec![("u".to_owned(), "${username}:${password}".to_owned())],
        ..RequestForm::default()
    };
    let request = RequestTemplate::new(&form, Purpose::Authentication).expect("valid");
    Chain::from_iter([
        Authenticator::Backend(BackendQuery {
            backend: BackendId(3),
            question: QueryTemplate::Http(request),
            on_timeout,
            written: Box::default(),
        }),
        passwords(UserKey::Username, "alice:$plain$a"),
    ])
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
    let unsure = Refusal {
        is_guess: false,
        ..Refusal::UNKNOWN
    };
    for (on_timeout, answer, password, expected) in [
        (deny, allow(None), "x", Ok(true)),
        (deny, allow(Some(UnixMillis(1))), "x", Ok(true)),
        (deny, allow(Some(T0)), "a", Err(Refusal::OUTDATED)),
        (deny, Some(Answer::Deny), "a", Err(Refusal::UNKNOWN)),
        (deny, Some(Answer::Ignore), "a", Ok(true)),
        (deny, Some(Answer::Ignore), "x", Err(Refusal::UNKNOWN)),
        (deny, None, "a", Err(Refusal::UNANSWERED)),
        (ignore, None, "a", Ok(true)),
        (ignore, None, "x", Err(Refusal::UNKNOWN)),
    ] {
        let chain = with_backend(on_timeout);
        let (auth, mut progress) = (auth(Some("alice"), Some(password)), Progress::default());
        let asked = chain.go_on(&auth, &mut progress, &AuthContext::at(T0));
        let Step::Ask(BackendId(3), Request::Http(request)) = asked else {
            panic!("the backend has to be asked");
        };
        assert_eq!(request.body, Some(format!(r#"{{"u":"alice:{password}"}}"#)));
        progress.hear(answer.clone());
        let Step::Done(verdict) = chain.go_on(&auth, &mut progress, &AuthContext::at(T0)) else {
            panic!("it was asked already");
        };
        let verdict = verdict.map(|grant| grant.is_user);
        assert_eq!(verdict, expected, "{on_timeout:?} {answer:?} {password}");
    }
    // Whoever is unknown only because nobody answered has not guessed.
    let chain = with_backend(ignore);
    let (bob, mut progress) = (auth(Some("bob"), Some("x")), Progress::default());
    chain.go_on(&bob, &mut progress, &AuthContext::at(T0));
    progress.hear(None);
    let step = chain.go_on(&bob, &mut progress, &AuthContext::at(T0));
    assert!(matches!(step, Step::Done(Err(refusal)) if refusal == unsure));
}

#[test]
fn a_backend_that_wants_a_password_is_not_asked_without_one() {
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

/// What the chain says to one step of a client `c`.
fn say(chain: &Chain, method: &str, data: &[u8], memory: Option<AuthState>) -> Step {
    say_in(&mut Progress::default(), chain, method, data, memory)
}

/// The same, and how far the client has come.
fn say_in(
    progress: &mut Progress,
    chain: &Chain,
    method: &str,
    data: &[u8],
    memory: Option<AuthState>,
) -> Step {
    let step = AuthenticationStep {
        method: method.into(),
        data: data.into(),
        memory,
    };
    let auth = AuthRequest {
        step: Some(&step),
        ..auth(Some("whoever"), Some("x"))
    };
    let context = AuthContext {
        nonce: "ours",
        ..AuthContext::at(T0)
    };
    chain.go_on(&auth, progress, &context)
}

#[test]
fn a_method_that_nobody_here_can_use_is_refused() {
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
        let step = say_in(progress, chain, method, bob, None);
        // It counts for none of them.
        assert_eq!(chain.name_at(progress), None, "{method}");
        match step {
            Step::Challenge(..) => assert!(is_known, "{method}"),
            Step::Done(Err(refusal)) => assert_eq!((refusal, is_known), (Refusal::METHOD, false)),
            other @ (Step::Ask(..) | Step::Done(_)) => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_last_message_without_a_first_one_proves_nothing() {
    let text = scram_user("bob", ScramHash::Sha256, b"b");
    let chain = Chain::from_iter([passwords(UserKey::Username, &text)]);
    let last = b"c=biws,r=xours,p=AAAA";
    for memory in [None, Some(AuthState(Arc::new(7)))] {
        let step = say(&chain, "SCRAM-SHA-256", last, memory);
        assert!(
            matches!(step, Step::Done(Err(Refusal::UNKNOWN))),
            "{step:?}"
        );
    }
}

#[test]
fn who_is_deleted_on_the_way_does_not_come_in() {
    let hash = ScramHash::Sha256;
    let user = |password: &[u8]| {
        let line = scram_user("bob", hash, password) + ":superuser";
        Some(User::parse(&line).expect("valid").1)
    };
    let chain = Chain::from_iter([Authenticator::Passwords(Passwords {
        known_by: UserKey::Username,
        source: UserSource::Dynamic,
        only_by_scram: false,
    })]);
    let say = |data: &[u8], memory, dynamic: &dyn Fn(&str) -> Option<User>| {
        let step = AuthenticationStep {
            method: hash.method().into(),
            data: data.into(),
            memory,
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
        chain.go_on(&auth, &mut Progress::default(), &context)
    };
    let first = "n,,n=bob,r=x";
    for (later, expected) in [
        (user(b"b"), Ok(true)),
        (None, Err(Refusal::OUTDATED)),
        (user(b"other"), Err(Refusal::OUTDATED)),
    ] {
        let Step::Challenge(told, memory) = say(first.as_bytes(), None, &|_| user(b"b")) else {
            panic!("he has to say more");
        };
        let told = core::str::from_utf8(&told).expect("text");
        let last = scram::tests::prove(hash, b"b", first, told);
        let Step::Done(verdict) = say(last.as_bytes(), Some(memory), &|_| later.clone()) else {
            panic!("he has said all");
        };
        assert_eq!(verdict.map(|grant| grant.superuser), expected);
    }
}

#[test]
fn wrong_passwords_count_for_whom_the_client_says_it_is() {
    let step = AuthenticationStep {
        method: "SCRAM-SHA-256".into(),
        data: b"n,,n=bob,r=x"[..].into(),
        memory: None,
    };
    let mut auth = auth(Some("alice"), None);
    assert_eq!((&*auth.name(), auth.has_secret()), ("alice", false));
    auth.step = Some(&step);
    assert_eq!((&*auth.name(), auth.has_secret()), ("bob", true));
}

#[test]
fn users_may_have_to_use_scram() {
    let text = scram_user("bob", ScramHash::Sha256, b"b");
    for only_by_scram in [false, true] {
        let chain = Chain::from_iter([Authenticator::Passwords(Passwords {
            only_by_scram,
            ..Passwords::of(UserKey::Username, users(&text))
        })]);
        let sent = authenticate(&chain, &auth(Some("bob"), Some("b")));
        assert_eq!(sent.is_ok(), !only_by_scram);
    }
}

#[test]
fn a_database_knows_hashes_and_the_password_stays_here() {
    let sql = |text: &str| {
        let hash = HashForm {
            function: Some("sha256"),
            salt: "prefix",
            ..HashForm::default()
        };
        let question = SqlTemplate::new(text, Dialect::MySql, Purpose::Authentication, hash);
        Chain::from_iter([Authenticator::Backend(BackendQuery {
            backend: BackendId(0),
            question: QueryTemplate::Sql(question.expect("valid")),
            on_timeout: OnTimeout::Deny,
            written: Box::default(),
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
            Err(Refusal::UNANSWERED),
        ),
    ] {
        let (chain, auth) = (sql(text), auth(Some("alice"), Some(password)));
        let mut progress = Progress::default();
        let asked = chain.go_on(&auth, &mut progress, &AuthContext::at(T0));
        let Step::Ask(_, Request::Sql(request)) = asked else {
            panic!("the database has to be asked");
        };
        assert!(!request.values.contains(&Some(password.to_owned())));
        progress.hear(request.read(&rows).ok());
        let Step::Done(verdict) = chain.go_on(&auth, &mut progress, &AuthContext::at(T0)) else {
            panic!("it was asked already");
        };
        let verdict = verdict.map(|grant| (grant.is_user, grant.superuser));
        assert_eq!(verdict, expected, "{text} {password}");
    }
}

#[test]
fn an_authenticator_can_be_for_some_clients_only() {
    let link = |users_: &str, listeners: &[&str], precondition: Option<&str>| Link {
        name: Box::default(),
        authenticator: passwords(UserKey::Username, users_),
        precondition: precondition.map(|text| Expression::parse(text).expect("valid")),
        listeners: listeners.iter().map(|name| (*name).into()).collect(),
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
    for (listener, client, username, password, comes_in) in [
        // Whoever it is for decides: the next is not asked.
        ("tcp:a", "gw-1", "alice", "gateway", yes),
        ("tcp:a", "gw-1", "alice", "open", no),
        ("tcp:a", "c", "alice", "open", yes),
        ("tcp:a", "c", "alice", "gateway", no),
        // These have their own, and no others.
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
            comes_in,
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

/// Else it would be told that there are such users, or guess at their passwords for nothing.
#[test]
fn who_is_passed_by_is_not_asked_for_proofs_either() {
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

/// What stands in CONNECT is replaced by the name that is proved.
#[test]
fn nobody_gets_past_a_precondition_under_another_name_than_he_proves() {
    let hash = ScramHash::Sha256;
    let admin = scram_user("admin", hash, b"a");
    let chain = Chain::from_iter([Link {
        precondition: Some(Expression::parse("username != 'admin'").expect("valid")),
        ..passwords(UserKey::Username, &admin).into()
    }]);
    for (name, is_heard) in [("admin", false), ("bob", true)] {
        let step = AuthenticationStep {
            method: hash.method().into(),
            data: format!("n,,n={name},r=x").into_bytes().into(),
            memory: None,
        };
        for username in [None, Some("bob"), Some("admin")] {
            let auth = AuthRequest {
                step: Some(&step),
                ..auth(username, None)
            };
            let said = chain.go_on(&auth, &mut Progress::default(), &AuthContext::at(T0));
            assert_eq!(matches!(said, Step::Challenge(..)), is_heard, "{said:?}");
        }
    }
}
