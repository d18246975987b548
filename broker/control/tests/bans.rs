//! Tests of bans that are added at run time.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests use the real clock and panic on failure"
)]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_access::BannedBy;
use broker_control::{AccessChain, Ban, BrokerHandle, Control, ControlSettings, Mailboxes};
use shard_engine::{ControlInput, Principal};
use store_model::UnixMillis;
use tokio::sync::mpsc;
use wire_message::ClientId;

fn settings(broker: &Arc<Mutex<Option<BrokerHandle>>>) -> ControlSettings {
    let broker = Arc::clone(broker);
    ControlSettings {
        guard: Box::new(move |given, routes| {
            *broker.lock().unwrap() = Some(given);
            routes
        }),
        ..crate::control::settings()
    }
}

#[tokio::test]
async fn a_ban_takes_effect_even_if_the_request_is_cancelled() {
    let (to_shards, mut inputs) = mpsc::channel(16);
    let (_answer, from_shards) = mpsc::unbounded_channel();
    let mailboxes = Mailboxes {
        shards: 1,
        to_shards,
        from_shards,
        turns: vec![Arc::default()],
    };
    let broker = Arc::default();
    let _control = Control::start(settings(&broker), mailboxes).await.unwrap();
    // The guard gets the handle when the router is built.
    let broker = loop {
        tokio::task::yield_now().await;
        if let Some(broker) = broker.lock().unwrap().take() {
            break broker;
        }
    };
    let ban = Ban {
        by: BannedBy::ClientId,
        who: "c".into(),
        until: None,
        since: UnixMillis(0),
        author: "".into(),
        reason: "".into(),
    };
    // Cancel the call immediately, as a closed HTTP connection would.
    let request = tokio::time::timeout(Duration::ZERO, broker.ban(vec![ban], UnixMillis(0)));
    assert!(request.await.is_err(), "the call is cancelled");
    let access = loop {
        match inputs.recv().await.unwrap() {
            (_, ControlInput::ClientAccess(access, clients)) => {
                assert!(clients.iter().map(ClientId::as_str).eq(["c"]));
                break access;
            }
            (_, other) => assert!(
                matches!(other, ControlInput::Report(_) | ControlInput::Query { .. }),
                "{other:?}"
            ),
        }
    };
    let who = Principal {
        client: "c",
        username: None,
        is_user: false,
        address: [127, 0, 0, 1].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    };
    assert!(access.disconnect_reason(&who, UnixMillis(0)).is_some());
}

#[tokio::test]
async fn only_a_new_policy_has_all_clients_rechecked() {
    let (to_shards, mut inputs) = mpsc::channel(16);
    let (_answer, from_shards) = mpsc::unbounded_channel();
    let mailboxes = Mailboxes {
        shards: 1,
        to_shards,
        from_shards,
        turns: vec![Arc::default()],
    };
    let control = Control::start(crate::control::settings(), mailboxes)
        .await
        .unwrap();
    let chain = AccessChain::default();
    let transition = Some(Arc::clone(&chain.policy));
    for (before, expected) in [
        (None, true),
        (None, false),
        (transition, true),
        (None, true),
        (None, false),
    ] {
        let change = async {
            control.change_access(before, chain.clone()).await;
            core::future::pending().await
        };
        let is_for_all = async {
            loop {
                let (_, input) = inputs.recv().await.unwrap();
                if matches!(
                    input,
                    ControlInput::Access(_) | ControlInput::ClientAccess(..)
                ) {
                    break matches!(input, ControlInput::Access(_));
                }
            }
        };
        let is_for_all = tokio::select! {
            it = is_for_all => it,
            it = change => it,
        };
        assert_eq!(is_for_all, expected);
    }
}
