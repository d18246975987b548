//! Tests of the authentication workers: replies, timeouts, overload and login back-off.

use broker_access::{
    Anonymous, AttributeRules, Authenticator, Chain, Link, Passwords, Policy, PolicySettings,
    Purpose, UserKey, Users,
};
use shard_engine::{CredentialKind, TenantSettings};
use wire_message::{ClientId, Seed};
use wire_mqtt::Version;

use super::queues::QUEUED_MAX;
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

fn start(access: AccessChain, timeout: Duration, replies: &ReplySender) -> AuthWorkers {
    let settings = AuthSettings {
        threads: NonZeroUsize::MIN,
        hash_threads: NonZeroUsize::new(8).expect("not zero"),
        caches_passwords: true,
        timeout,
        backoff: BackoffSettings {
            free: 2,
            delay: Duration::from_mins(1),
            delay_max: Duration::from_mins(1),
            shared: Vec::new(),
        },
    };
    AuthWorkers::start(settings, access, replies, Denials::new().0).expect("starts")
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
        kind: CredentialKind::Password,
        is_name_verified: false,
        reauth_attributes: None,
        user_properties: Box::default(),
    }
}

fn verdict(input: ControlInput) -> (ConnectionKey, Result<bool, ReasonCode>) {
    let ControlInput::Authenticated {
        connection,
        verdict,
        ..
    } = input
    else {
        panic!("unexpected input: {input:?}");
    };
    (connection, verdict.map(|grant| grant.superuser))
}

#[test]
fn replies_go_to_the_requesting_shard() {
    let (replies, mut receiver) = mpsc::channel(8);
    let auth = start(access(), Duration::from_mins(1), &replies);
    let wrong = Err(ReasonCode::BadUserNameOrPassword);
    for (shard, password, expected) in [(0, "open", Ok(true)), (3, "shut", wrong)] {
        let connection = ConnectionKey::from_bits(shard);
        let shard = ShardId(u8::try_from(shard).expect("small"));
        assert!(
            auth.authenticate(shard, connection, credentials(password))
                .is_none()
        );
        let (to, input) = receiver.blocking_recv().expect("a reply arrives");
        assert_eq!((to, verdict(input)), (shard, (connection, expected)));
    }
}

#[test]
fn fast_checks_do_not_wait_for_slow_hashes() {
    const SLOW: u64 = 20;
    let slow = broker_access::hash_password(b"open", b"0123456789abcdef").expect("valid");
    let mut lines: Vec<_> = (0..SLOW).map(|number| format!("{number}:{slow}")).collect();
    lines.push(format!("{SLOW}:$plain$open"));
    let access = access_of(UserKey::Username, &lines.join("\n"));
    let (replies, mut receiver) = mpsc::channel(32);
    let auth = start(access, Duration::from_mins(5), &replies);
    for number in 0..=SLOW {
        let name = number.to_string();
        let credentials = Credentials {
            username: Some(name.into()),
            ..credentials("open")
        };
        auth.authenticate(ShardId(0), ConnectionKey::from_bits(number), credentials);
    }
    let result = (0..=SLOW).map(|_| verdict(receiver.blocking_recv().expect("a reply arrives").1));
    let result: Vec<_> = result.collect();
    assert!(
        result.iter().all(|(_, verdict)| verdict.is_ok()),
        "{result:?}"
    );
    let last = result.last().map(|(connection, _)| *connection);
    assert_ne!(last, Some(ConnectionKey::from_bits(SLOW)));
}

#[test]
fn authenticator_results_are_counted() {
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
    let (replies, mut receiver) = mpsc::channel(8);
    let auth = start(access.clone(), Duration::from_mins(1), &replies);
    for password in ["open", "shut", "open"] {
        let connection = ConnectionKey::from_bits(1);
        auth.authenticate(ShardId(0), connection, credentials(password));
        receiver.blocking_recv().expect("a reply arrives");
    }
    let all = access.providers.of(Purpose::Authentication);
    let stats: Vec<_> = all.map(Provider::stats).collect();
    let stats_of = |allowed, denied, no_match| ProviderStats {
        allowed,
        denied,
        no_match,
    };
    assert_eq!(stats, [stats_of(0, 0, 3), stats_of(2, 1, 0)]);
}

/// Both kinds of client also count towards their tenant's connection limit.
#[test]
fn authenticated_and_anonymous_clients_get_attributes() {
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
        tenants: Arc::new(Tenants::new("tenant", limits, None)),
        ..access()
    };
    let (replies, mut receiver) = mpsc::channel(8);
    let auth = start(access, Duration::from_mins(1), &replies);
    let known = Credentials {
        user_properties: [("tenant".into(), "acme".into())].into(),
        ..credentials("open")
    };
    let anonymous = Credentials {
        username: None,
        password: None,
        kind: CredentialKind::Nothing,
        ..known.clone()
    };
    let reauthenticating = Credentials {
        reauth_attributes: Some(ClientAttributes::default()),
        ..known.clone()
    };
    let mut grants = Vec::new();
    for (credentials, expected) in [
        (known.clone(), Ok((vec!["acme", "alice"], Some(true)))),
        (anonymous.clone(), Ok((vec!["acme"], Some(true)))),
        (anonymous, Ok((vec!["acme"], Some(false)))),
        (known, Ok((vec!["acme", "alice"], Some(false)))),
        (reauthenticating, Ok((vec![], None))),
    ] {
        let result = auth.authenticate(ShardId(0), ConnectionKey::from_bits(1), credentials);
        let result = result.unwrap_or_else(|| receiver.blocking_recv().expect("a reply arrives").1);
        let ControlInput::Authenticated { verdict, .. } = result else {
            panic!("unexpected input: {result:?}");
        };
        let texts = verdict.as_ref().map(|grant| {
            let texts = grant.attributes.iter().map(|(_, text)| text);
            let has_slot = grant.tenant.as_ref().map(|it| it.has_slot());
            (texts.collect::<Vec<_>>(), has_slot)
        });
        assert_eq!(texts.map_err(|reason| *reason), expected);
        grants.push(verdict);
    }
}

#[test]
fn repeated_failures_trigger_the_login_backoff() {
    let (replies, mut receiver) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &replies);
    let mut verdicts = Vec::new();
    // The last password is correct, but arrives during the back-off.
    for password in ["a", "b", "c", "d", "open"] {
        auth.authenticate(
            ShardId(0),
            ConnectionKey::from_bits(1),
            credentials(password),
        );
        let (_, input) = receiver.blocking_recv().expect("a reply arrives");
        verdicts.push(verdict(input).1);
    }
    let (wrong, early) = (
        Err(ReasonCode::BadUserNameOrPassword),
        Err(ReasonCode::ConnectionRateExceeded),
    );
    assert_eq!(verdicts, [wrong, wrong, wrong, early, early]);
    let stats = auth.counters().stats();
    assert_eq!((stats.refused, stats.delayed), (3, 2));
}

/// Varying the user name must not bypass the back-off.
#[test]
fn failures_count_against_the_client_id_if_it_is_the_account_name() {
    let access = access_of(UserKey::ClientId, "c:$plain$open");
    let (replies, mut receiver) = mpsc::channel(1);
    let auth = start(access, Duration::from_mins(1), &replies);
    let mut verdicts = Vec::new();
    for (name, password) in [("a", "a"), ("b", "b"), ("c", "c"), ("d", "open")] {
        let credentials = Credentials {
            username: Some(name.into()),
            // Each attempt comes from a different address.
            peer: ([192, 0, 2, password.as_bytes()[0]], 5).into(),
            ..credentials(password)
        };
        auth.authenticate(ShardId(0), ConnectionKey::from_bits(1), credentials);
        let (_, input) = receiver.blocking_recv().expect("a reply arrives");
        verdicts.push(verdict(input).1);
    }
    let wrong = Err(ReasonCode::BadUserNameOrPassword);
    let early = Err(ReasonCode::ConnectionRateExceeded);
    assert_eq!(verdicts, [wrong, wrong, wrong, early]);
}

#[test]
fn a_job_that_times_out_gets_server_busy() {
    let (replies, mut receiver) = mpsc::channel(1);
    let auth = start(access(), Duration::ZERO, &replies);
    let connection = ConnectionKey::from_bits(1);
    assert!(
        auth.authenticate(ShardId(0), connection, credentials("open"))
            .is_none()
    );
    let (_, input) = receiver.blocking_recv().expect("a reply arrives");
    assert_eq!(verdict(input).1, Err(ReasonCode::ServerBusy));
}

#[test]
fn a_full_queue_gets_server_busy_immediately() {
    // The replies are never read, so the worker blocks after two jobs.
    let (replies, _unread) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &replies);
    let connection = ConnectionKey::from_bits(1);
    let busy = (0..QUEUED_MAX + 3)
        .filter_map(|_| auth.authenticate(ShardId(0), connection, credentials("open")))
        .map(|input| verdict(input).1);
    let busy: Vec<_> = busy.collect();
    assert!(!busy.is_empty() && busy.len() <= 3, "{}", busy.len());
    assert!(
        busy.iter()
            .all(|result| *result == Err(ReasonCode::ServerBusy))
    );
}

#[test]
fn large_credentials_fill_the_queue_sooner() {
    let (replies, _unread) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &replies);
    let (connection, large) = (
        ConnectionKey::from_bits(1),
        credentials(&"x".repeat(SECRET_BYTES_MAX)),
    );
    let is_refused = |_| {
        auth.authenticate(ShardId(0), connection, large.clone())
            .is_some()
    };
    assert!((0..QUEUED_MAX / 16).any(is_refused));
}

#[test]
fn an_oversized_password_is_refused_without_hashing() {
    let (replies, _) = mpsc::channel(1);
    let auth = start(access(), Duration::from_mins(1), &replies);
    let long = credentials(&"x".repeat(SECRET_BYTES_MAX + 1));
    let result = auth.authenticate(ShardId(0), ConnectionKey::from_bits(1), long);
    let result = result.map(|input| verdict(input).1);
    assert_eq!(result, Some(Err(ReasonCode::BadUserNameOrPassword)));
}
