//! Who may resume, take over or discard the session of a client ID.

use shard_engine::{DenyReason, Grant, UserKey};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::acl::{change, denying};
use super::clients::persistent;
use super::grants::accept_authentication;
use super::harness::{Broker, Client};

/// How a client is authenticated.
#[derive(Clone, Copy, Debug)]
enum Login {
    /// By the account of its user name.
    Account,
    /// By the account of its client ID.
    Device,
    /// By a service that accepts its user name.
    Service,
    /// By a token that says nothing about its user name.
    Token,
}

/// Connects with the client ID `c`. Returns the client if it is admitted.
fn log_in(broker: &mut Broker, (name, how): (&str, Login), clean_start: bool) -> Option<Client> {
    let client = broker.connect(&Connect {
        username: Some(name),
        password: Some(b"x".as_slice()),
        clean_start,
        ..persistent(Version::V311, "c")
    });
    let (is_user, user_key) = match how {
        Login::Account => (true, Some(UserKey::Username)),
        Login::Device => (false, Some(UserKey::ClientId)),
        Login::Service => (true, None),
        Login::Token => (false, None),
    };
    let grant = Grant {
        is_user,
        user_key,
        ..Grant::default()
    };
    accept_authentication(broker, grant);
    (!broker.is_closed(client)).then_some(client)
}

#[test]
fn a_session_is_kept_for_its_owner() {
    use Login::{Account, Device, Service, Token};
    // The owner, the next client, and whether that is admitted if the ACL allows the subscription, and if it denies it.
    for (owner, next, admitted) in [
        (Account, ("ann", Account), [true, true]),
        (Account, ("bob", Account), [false, false]),
        (Account, ("bob", Service), [false, false]),
        (Account, ("ann", Token), [true, false]),
        (Account, ("c", Account), [true, true]),
        (Service, ("bob", Account), [false, false]),
        (Service, ("ann", Service), [true, true]),
        (Service, ("bob", Service), [true, false]),
        (Token, ("ann", Token), [true, true]),
        (Device, ("bob", Device), [true, true]),
    ] {
        for (rules, is_admitted) in [["x"], ["t/#"]].iter().zip(admitted) {
            for (has_crashed, clean_start) in [(false, false), (false, true), (true, true)] {
                let case = format!("{owner:?}, {next:?}, {rules:?}, {has_crashed}, {clean_start}");
                let mut broker = Broker::stored(denying(&["x"]), 1, Disk::new());
                let first =
                    log_in(&mut broker, ("ann", owner), false).expect("there is no session");
                broker.subscribe(first, "t/#", Qos::AtLeastOnce);
                if has_crashed {
                    let disk = broker.store.take().expect("it has a store").crash();
                    broker = Broker::stored(denying(&["x"]), 1, disk);
                }
                change(&mut broker, rules);
                let second = log_in(&mut broker, next, clean_start);
                assert_eq!(second.is_some(), is_admitted, "{case}");
                if !is_admitted {
                    let reason = broker.denials.last().map(|it| it.deny_reason);
                    assert_eq!(reason, Some(DenyReason::Owner), "{case}");
                    assert_eq!(broker.gauge(|it| it.subscriptions), 1, "{case}");
                    assert!(has_crashed || !broker.is_closed(first), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_session_without_a_user_name_goes_to_the_first_user() {
    let mut broker = Broker::with(denying(&["x"]), 1);
    broker.connect(&persistent(Version::V311, "c"));
    assert!(log_in(&mut broker, ("ann", Login::Account), false).is_some());
    assert!(log_in(&mut broker, ("bob", Login::Account), false).is_none());
    let anonymous = broker.connect(&Connect::new(Version::V5, "c"));
    assert!(broker.is_closed(anonymous));
}
