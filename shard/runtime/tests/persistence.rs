//! Persistence across restarts.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]
#![allow(clippy::disallowed_methods, reason = "tests drive real sockets")]

use std::fs;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::harness::{Client, Running, publish_qos_1, runs_here, stored};
use shard_engine::{CommitSettings, Settings};
use shard_runtime::{Shards, ShardsSettings, StartError};
use store_model::StoreState;

/// Larger than any shard count in these tests.
const CLIENTS: usize = 12;

fn name(number: usize) -> String {
    format!("keeper-{number}")
}

/// Creates offline sessions, each with one subscription and one queued message.
fn queue_messages(running: &Running) {
    for number in 0..CLIENTS {
        let mut client = running.client();
        client.resume(&name(number), false);
        client.subscribe_at(&format!("to/{number}"), 1);
    }
    let mut publisher = running.client();
    publisher.connect(4, "publisher");
    for number in 0..CLIENTS {
        publisher.publish_acked(&format!("to/{number}"), b"while away", false);
    }
}

fn expect_messages(running: &Running) {
    for number in 0..CLIENTS {
        let mut client = running.client();
        client.resume(&name(number), true);
        let (head, topic) = (client.read_byte(), format!("to/{number}"));
        assert_eq!(
            head & !0x08,
            0x32,
            "a PUBLISH with QoS 1, with or without DUP"
        );
        let packet = publish_qos_1(&topic, b"while away", 0, false);
        let mut rest = vec![0; packet.len() - 1];
        client.stream.read_exact(&mut rest).unwrap();
        let id = 3 + topic.len();
        assert_eq!(rest[..id], packet[1..=id]);
        assert_eq!(rest[id + 2..], packet[id + 3..]);
        client.send(&[0x40, 2, rest[id], rest[id + 1]]);
        // The PINGRESP proves that the PUBACK was processed: a stopping shard ignores input.
        client.send(&[0xc0, 0]);
        client.expect(&[0xd0, 0]);
    }
}

#[test]
fn sessions_and_messages_survive_a_restart_with_another_shard_count() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let running = Running::start(&stored(3, folder.path())).unwrap();
    queue_messages(&running);
    running.finish();
    let running = Running::start(&stored(2, folder.path())).unwrap();
    expect_messages(&running);
    // Acknowledged messages are not redelivered.
    running.finish();
    let running = Running::start(&stored(4, folder.path())).unwrap();
    let mut publisher = running.client();
    publisher.connect(4, "publisher");
    for number in 0..CLIENTS {
        let topic = format!("to/{number}");
        let mut client = running.client();
        client.resume(&name(number), true);
        publisher.publish_acked(&topic, b"now", false);
        client.expect(&[0x32]);
        let mut rest = vec![0; publish_qos_1(&topic, b"now", 0, false).len() - 1];
        client.stream.read_exact(&mut rest).unwrap();
        assert_eq!(&rest[rest.len() - 3..], b"now");
    }
    running.finish();
}

#[test]
fn an_idle_shard_does_not_wait_for_the_commit_interval() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let commit = CommitSettings {
        interval: Duration::from_hours(1),
        linger: Duration::from_hours(1),
    };
    let settings = ShardsSettings {
        engine: Arc::new(Settings {
            commit,
            ..Settings::default()
        }),
        ..stored(3, folder.path())
    };
    let running = Running::start(&settings).unwrap();
    queue_messages(&running);
    expect_messages(&running);
    running.finish();
}

#[test]
fn retained_messages_survive_a_restart() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let running = Running::start(&stored(2, folder.path())).unwrap();
    let mut publisher = running.client();
    publisher.connect(4, "publisher");
    for topic in ["a", "b", "c"] {
        publisher.publish_acked(topic, topic.as_bytes(), true);
    }
    publisher.publish_acked("b", b"", true);
    running.finish();
    let running = Running::start(&stored(3, folder.path())).unwrap();
    for (topic, is_retained) in [("a", true), ("b", false), ("c", true)] {
        let mut client: Client = running.client();
        client.connect(4, "reader");
        client.subscribe(topic);
        if is_retained {
            client.expect(&[0x31, 4, 0, 1, topic.as_bytes()[0], topic.as_bytes()[0]]);
        }
        // The PINGRESP proves that nothing else was sent before it.
        client.send(&[0xc0, 0]);
        client.expect(&[0xd0, 0]);
    }
    running.finish();
}

#[test]
fn a_folder_belongs_to_one_process_at_a_time() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let settings = stored(2, folder.path());
    let running = Running::start(&settings).unwrap();
    let Err(StartError::Store(reason)) = Running::start(&settings) else {
        panic!("the folder is taken");
    };
    assert!(reason.contains("in use by another process"), "{reason}");
    assert!(
        reason.contains(&*folder.path().to_string_lossy()),
        "{reason}"
    );
    running.finish();
    Running::start(&settings).unwrap().finish();
}

#[test]
fn a_cancelled_start_leaves_the_store_usable() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let settings = stored(2, folder.path());
    let running = Running::start(&settings).unwrap();
    running.client().resume("keeper", false);
    running.finish();
    let cancelled = Shards::start(&settings, &AtomicBool::new(true));
    assert!(matches!(cancelled, Err(StartError::Cancelled)));
    let running = Running::start(&settings).unwrap();
    running.client().resume("keeper", true);
    running.finish();
}

#[test]
fn an_error_names_the_folder_that_cannot_be_created() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, "").unwrap();
    let Err(StartError::Store(reason)) = Running::start(&stored(1, &file.join("store"))) else {
        panic!("a file is no folder");
    };
    assert!(reason.contains(&*file.to_string_lossy()), "{reason}");
    assert!(reason.contains("Not a directory"), "{reason}");
}

#[test]
fn the_store_reports_metrics_until_it_is_closed() {
    if !runs_here() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let shards = Shards::start(&stored(1, folder.path()), &AtomicBool::new(false)).unwrap();
    let handle = shards.store_handle().unwrap();
    let before = handle.metrics().unwrap();
    let mut client = Client::new(shards.addresses()[0]);
    client.resume("keeper", false);
    let after = handle.metrics().unwrap();
    assert_eq!(after.state, StoreState::Healthy);
    assert!(after.groups > before.groups && after.syncs > before.syncs);
    assert_eq!(after.latency.count, after.groups);
    let slowest = after.latency.up_to.last().unwrap();
    assert_eq!(slowest.1, after.latency.count, "none takes half a minute");
    let sessions = |found: &shard_runtime::StoreMetrics| {
        let space = found.space.clone().unwrap();
        let of = |family: &(&str, u64)| (family.0 == "sessions").then_some(family.1);
        space.records.iter().find_map(of).unwrap()
    };
    assert!(sessions(&after) > sessions(&before));
    shards.stop_signal().stop();
    assert_eq!(shards.join(), Ok(()));
    assert_eq!(handle.metrics(), None);
}
