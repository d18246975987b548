//! Answers in time, or a word that there is none.

use broker_access::{
    Anonymous, AttributeRules, Authenticator, Chain, Link, Passwords, Policy, PolicySettings,
    Purpose, UserKey, Users,
};
use shard_engine::{CredentialKind, TenantSettings};
use wire_message::{ClientId, Seed};
use wire_mqtt::Version;

use super::queues::WAITING_MAX;
use super::*;
use crate::access::providers::{Provider, ProviderStats, Providers};
use crate::access::tenants::Tenants;

fn access() -> AccessChain {
    access_of(UserKey::Username, "alice:$plain$open:superuser")
}

fn passwords(key: UserKey, users: &str) -> Authenticator {
    let users = Users::parse(users, Seed(1)).expect("valid");
    Authenticator::Passwords(Passwords::of(key, users))
}

fn access_of(key: UserKey, users: &str) -> AccessChain {
    AccessChain {
        chain: Arc::new(Chain::from_iter([passwords(key, users)])),
        ..AccessChain::default()
    }
}

fn start(access: AccessChain, timeout: Duration, answers: &Answers) -> AuthWorkers {
    let settings = AuthSettings {
        threads: NonZeroUsize::MIN,
        timeout,
        backoff: BackoffSettings {
            free: 2,
            delay: Duration::from_mins(1),
            delay_max: Duration::from_mins(1),
            shared: Vec::new(),
        },
    };
    AuthWorkers::open(settings, access, answers, Denials::new().0).expect("starts")
}

pub(in crate::access) fn credentials(password: &str) -> Credentials {
    Credentials {
        client: ClientId::new("c"),
        username: Some("alice".into()),
        password: Some(password.as_bytes().into()),
        version: Version::V5,
        listener: "tcp:default".into(),
        zone: Box::default(),
        peer: "192.0.2.1:5".parse().expect("valid"),
        process: None,
        certificate: None,
        step: None,
        proof: CredentialKind::Password,
        is_named: false,
        known: None,
        user_properties: Box::default(),
    }
}

fn verdict(input: ControlInput) -> (ConnectionKey, Result<bool, ReasonCode>) {
    let ControlInput::Authenticated {
        connection,
        verdict,
    } = input
    else {
        panic!("{input:?} is no answer");
    };
    (connection, verdict.map(|grant| grant.superuser))
}

#[test]
fn answers_go_to_the_shard_that_asked() {
    let (answers, mut answered) = mpsc::channel(8);
    let auth = start(access(), Duration::from_mins(1), &answers);
    let wrong = Err(ReasonCode::BadUserNameOrPassword);
    for (shard, password, expected) in [(0, "open", Ok(true)), (3, "shut", wrong)] {
        let connection = ConnectionKey::from_bits(shard);
        let shard = ShardId(u8::try_from(shard).expect("small"));
        assert!(
            auth.check(shard, connection, credentials(password))
                .is_none()
        );
        let (to, input) = answered.blocking_recv().expect("it answers");
        assert_eq!((to, verdict(input)), (shard, (connection, expected)));
    }
}

#[test]
fn who_is_known_quickly_does_not_wait_for_others_passwords() {
    const SLOW: u64 = 20;
    let slow = broker_access::hash_password(b"open", b"0123456789abcdef").expect("valid");
    let lines = format!("alice:{slow}\nbob:$plain$open");
    let access = access_of(UserKey::Username, &lines);
    let (answers, mut answered) = mpsc::channel(32);
    let auth = start(access, Duration::from_mins(5), &answers);
    for number in 0..=SLOW {
        let name = if number == SLOW { "bob" } else { "alice" };
        let credentials = Credentials {
            username: Some(name.into()),
            ..credentials("open")
        };
        auth.check(ShardId(0), ConnectionKey::from_bits(number), credentials);
    }
    let told = (0..=SLOW).map(|_| verdict(answered.blocking_recv().expect("it answers").1));
    let told: Vec<_> = told.collect();
    assert!(told.iter().all(|(_, verdict)| verdict.is_ok()), "{told:?}");
    let last = told.last().map(|(connection, _)| *connection);
    assert_ne!(last, Some(ConnectionKey::from_bits(SLOW)));
}

#[test]
fn what_authenticators_say_is_counted() {
    let link = |name: &str, line| Link {
        name: name.into(),
        ..passwords(UserKey::Username, line).into()
    };
    let mut providers = Providers::default();
    for key in ["first", "second"] {
        providers.add(Purpose::Authentication, "file", key, true);
    }
    let access = AccessChain {
        chain: Arc::new(Chain::from_iter([
            link("first", "bob:$plain$builder"),
            link("second", "alice:$plain$open"),
        ])),
        providers: Arc::new(providers),
        ..AccessChain::default()
    };
    let (answers, mut answered) = mpsc::channel(8);
    let auth = start(access.clone(), Duration::from_mins(1), &answers);
    for password in ["open", "shut", "open"] {
        let connection = ConnectionKey::from_bits(1);
        auth.check(ShardId(0), connection, credentials(password));
        answered.blocking_recv().expect("it answers");
    }
    let all = access.providers.of(Purpose::Authentication);
    let stats: Vec<_> = all.map(Provider::stats).collect();
    let stats_of = |allowed, denied, unsure| ProviderStats {
        allowed,
        denied,
        unsure,
    };
    assert_eq!(stats, [stats_of(0, 0, 3), stats_of(2, 1, 0)]);
}

/// And has a place among those of its tenant, if there is one.
#[test]
fn a_client_comes_with_its_attributes_whether_it_proves_anything_or_not() {
    let mut attributes = AttributeRules::default();
    for (name, expression) in [("tenant", "user_property.tenant"), ("user", "username")] {
        attributes.add(name, expression).expect("valid");
    }
    let limits = TenantSettings {
        connections_max: 2,
        ..TenantSettings::default()
    };
    let access = AccessChain {
        policy: Arc::new(Policy::new(PolicySettings {
            anonymous: Anonymous::Anywhere,
            authenticated: true,
            has_attributes: true,
            ..PolicySettings::default()
        })),
        attributes: Arc::new(attributes),
        tenants: Arc::new(Tenants::new("tenant", limits)),
        ..access()
    };
    let (answers, mut answered) = mpsc::channel(8);
    let auth = start(access, Duration::from_mins(1), &answers);
    let known = Credentials {
        user_properties: [("tenant".into(), "acme".into())].into(),
        ..credentials("open")
    };
    let nobody = Credentials {
        username: None,
        password: None,
        proof: CredentialKind::Nothing,
        ..known.clone()
    };
    let again = Credentials {
        known: Some(ClientAttributes::default()),
        ..known.clone()
    };
    let mut grants = Vec::new();
    for (credentials, expected) in [
        (known.clone(), Ok(vec!["acme", "alice"])),
        (nobody.clone(), Ok(vec!["acme"])),
        (nobody, Err(ReasonCode::QuotaExceeded)),
        (known, Err(ReasonCode::QuotaExceeded)),
        (again, Ok(vec![])),
    ] {
        let told = auth.check(ShardId(0), ConnectionKey::from_bits(1), credentials);
        let told = told.unwrap_or_else(|| answered.blocking_recv().expect("it answers").1);
        let ControlInput::Authenticated { verdict, .. } = told else {
            panic!("{told:?} is no answer");
        };
        let texts = verdict.as_ref().map(|grant| {
            let texts = grant.attributes.iter().map(|(_, text)| text);
            texts.collect::<Vec<_>>()
        });
        assert_eq!(texts.map_err(|reason| *reason), expected);
        grants.push(verdict);
    }
}

#[test]
fn who_guesses_too_often_is_not_looked_at() {
    let (answers, mut answered) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &answers);
    let mut verdicts = Vec::new();
    // The last one is right, and comes too early.
    for password in ["a", "b", "c", "d", "open"] {
        auth.check(
            ShardId(0),
            ConnectionKey::from_bits(1),
            credentials(password),
        );
        let (_, input) = answered.blocking_recv().expect("it answers");
        verdicts.push(verdict(input).1);
    }
    let (wrong, early) = (
        Err(ReasonCode::BadUserNameOrPassword),
        Err(ReasonCode::ConnectionRateExceeded),
    );
    assert_eq!(verdicts, [wrong, wrong, wrong, early, early]);
    let figures = auth.counters().stats();
    assert_eq!((figures.refused, figures.delayed), (3, 2));
}

/// Another user name each time does not help who guesses at a client's password.
#[test]
fn guesses_count_for_the_client_id_that_the_password_is_for() {
    let access = access_of(UserKey::ClientId, "c:$plain$open");
    let (answers, mut answered) = mpsc::channel(1);
    let auth = start(access, Duration::from_mins(1), &answers);
    let mut verdicts = Vec::new();
    for (name, password) in [("a", "a"), ("b", "b"), ("c", "c"), ("d", "open")] {
        let credentials = Credentials {
            username: Some(name.into()),
            // From everywhere.
            peer: ([192, 0, 2, password.as_bytes()[0]], 5).into(),
            ..credentials(password)
        };
        auth.check(ShardId(0), ConnectionKey::from_bits(1), credentials);
        let (_, input) = answered.blocking_recv().expect("it answers");
        verdicts.push(verdict(input).1);
    }
    let wrong = Err(ReasonCode::BadUserNameOrPassword);
    let early = Err(ReasonCode::ConnectionRateExceeded);
    assert_eq!(verdicts, [wrong, wrong, wrong, early]);
}

#[test]
fn who_waited_too_long_is_told_to_come_again() {
    let (answers, mut answered) = mpsc::channel(1);
    let auth = start(access(), Duration::ZERO, &answers);
    let connection = ConnectionKey::from_bits(1);
    assert!(
        auth.check(ShardId(0), connection, credentials("open"))
            .is_none()
    );
    let (_, input) = answered.blocking_recv().expect("it answers");
    assert_eq!(verdict(input).1, Err(ReasonCode::ServerBusy));
}

#[test]
fn who_finds_no_place_to_wait_is_told_at_once() {
    // Nobody takes the answers, so the thread stands still after two.
    let (answers, _unread) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &answers);
    let connection = ConnectionKey::from_bits(1);
    let busy = (0..WAITING_MAX + 3)
        .filter_map(|_| auth.check(ShardId(0), connection, credentials("open")))
        .map(|input| verdict(input).1);
    let busy: Vec<_> = busy.collect();
    assert!(!busy.is_empty() && busy.len() <= 3, "{}", busy.len());
    assert!(busy.iter().all(|told| *told == Err(ReasonCode::ServerBusy)));
}

#[test]
fn nobody_hashes_a_password_that_is_too_long() {
    let (answers, _) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &answers);
    let long = credentials(&"x".repeat(SECRET_BYTES_MAX + 1));
    let told = auth.check(ShardId(0), ConnectionKey::from_bits(1), long);
    let told = told.map(|input| verdict(input).1);
    assert_eq!(told, Some(Err(ReasonCode::BadUserNameOrPassword)));
}
