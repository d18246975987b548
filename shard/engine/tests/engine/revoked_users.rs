//! Revoking users: connected clients, and logins in progress.

use std::sync::Arc;

use shard_engine::limits::REVOCATIONS_MAX;
use shard_engine::{AdminQuery, AdminReply, Grant, RevokedUsers, UserKey};
use wire_mqtt::Connect;

use super::acl::denying;
use super::grants::{accept_authentication, with_password};
use super::harness::{Broker, Client};

/// Revokes a user on the only shard, and returns the number of queries that it took.
fn revoke(broker: &mut Broker, users: &mut RevokedUsers, name: &str) -> usize {
    *users = users.with([Box::from(name)].into());
    let (mut next, mut queries) = (Some(0), 0);
    while let Some(from) = next {
        let query = AdminQuery::Revoke(Arc::new(users.clone()), from);
        let AdminReply::Revoked(rest) = broker.query(0, query) else {
            unreachable!("expected the progress of the revocation");
        };
        (next, queries) = (rest, queries + 1);
    }
    broker.settle();
    queries
}

fn begin_login(broker: &mut Broker, client: &str, user: &str) -> Client {
    broker.connect(&Connect {
        username: Some(user),
        ..with_password(client)
    })
}

fn accept(broker: &mut Broker, user_key: Option<UserKey>) {
    let grant = Grant {
        is_user: user_key != Some(UserKey::ClientId),
        user_key,
        ..Grant::default()
    };
    accept_authentication(broker, grant);
}

#[test]
fn only_the_clients_of_a_revoked_user_are_disconnected() {
    let (mut broker, mut users) = (Broker::with(denying(&["x"]), 1), RevokedUsers::default());
    let mut login = |client: &str, user: &str, key| {
        let client = begin_login(&mut broker, client, user);
        accept(&mut broker, key);
        client
    };
    let by_name = Some(UserKey::Username);
    let mut revoked: Vec<_> = (0..300)
        .map(|number| login(&format!("c{number}"), "ann", by_name))
        .collect();
    revoked.push(login("ann", "any", Some(UserKey::ClientId)));
    let spared = [
        login("bob", "bob", by_name),
        login("other", "ann", Some(UserKey::ClientId)),
        login("external", "ann", None),
    ];
    assert!(revoke(&mut broker, &mut users, "ann") > 1);
    assert!(revoked.iter().all(|it| broker.is_closed(*it)));
    assert!(spared.iter().all(|it| !broker.is_closed(*it)));
}

#[test]
fn a_revocation_that_overtakes_a_login_refuses_it() {
    let (mut broker, mut users) = (Broker::with(denying(&["x"]), 1), RevokedUsers::default());
    for (revoked, later, is_refused) in [
        ("ann", 0, true),
        ("ann", 3, true),
        // The earlier revocations do not apply to this login.
        ("bob", 3, false),
        ("bob", REVOCATIONS_MAX, true),
    ] {
        let client = begin_login(&mut broker, "c", "ann");
        revoke(&mut broker, &mut users, revoked);
        for _ in 0..later {
            revoke(&mut broker, &mut users, "carol");
        }
        accept(&mut broker, Some(UserKey::Username));
        assert_eq!(broker.is_closed(client), is_refused, "{revoked}, {later}");
    }
}
