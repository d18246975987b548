//! Golden samples of the requests and responses between members.
//!
//! A sample must decode, and encode again with all of its fields. Further fields are allowed, because readers ignore them.
//! The JSON in this file only creates missing samples.

use std::sync::Arc;

use openraft::EntryPayload;
use openraft::raft::{SnapshotResponse, TransferLeaderResponse, VoteResponse};
use openraft::type_config::alias::EntryOf;
use scripts_golden::{Samples, assert_every_variant};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shard_replication::{Command, MapDelta, PartitionMap};

use crate::group::Status;
use crate::map::MapChange;
use crate::network::AppendReply;
use crate::network::{MemberRequest, Request};
use crate::raft::Change;
use crate::{Parent, State, Types};

fn pin<T: Serialize + DeserializeOwned>(samples: &mut Samples, name: &str, value: &Value) -> T {
    let decode = |text: &str| {
        serde_json::from_str::<T>(text).unwrap_or_else(|error| panic!("{name}: {error}"))
    };
    let sample = samples.text(name, || {
        serde_json::to_string(&decode(&value.to_string())).unwrap()
    });
    let decoded = decode(&sample);
    let encoded = json!(decoded);
    assert!(
        contains(&encoded, &sample.parse().unwrap()),
        "{name} has changed: {encoded}"
    );
    decoded
}

fn contains(encoded: &Value, sample: &Value) -> bool {
    match (encoded, sample) {
        (Value::Object(encoded), Value::Object(sample)) => sample
            .iter()
            .all(|(key, field)| encoded.get(key).is_some_and(|it| contains(it, field))),
        (Value::Array(encoded), Value::Array(sample)) => {
            encoded.len() == sample.len()
                && encoded
                    .iter()
                    .zip(sample)
                    .all(|(it, item)| contains(it, item))
        }
        _ => encoded == sample,
    }
}

fn node(number: u8) -> String {
    format!("{number:032x}")
}

fn vote() -> Value {
    json!({"leader_id": {"term": 2, "node_id": u64::MAX}, "committed": true})
}

fn log_id(index: u64) -> Value {
    json!({"leader_id": {"term": 1, "node_id": 7}, "index": index})
}

fn membership() -> Value {
    json!({"configs": [[7], [7, 8]], "nodes": {"7": {"node": node(1)}, "8": {"node": node(2)}}})
}

fn member() -> Value {
    json!({"node": node(1), "incarnation": 2})
}

fn registration() -> Value {
    json!({"member": member(), "rack": "a", "weight": 3, "lost_data": true, "min_version": 4})
}

fn map_id(random: u64) -> Value {
    json!({"created_ms": 1_700_000_000_000_u64, "random": random})
}

fn map() -> Value {
    json!({
        "id": map_id(2),
        "parent": {"id": map_id(1), "survivors": [node(1)], "is_lossless": true},
        "map": {
            "version": 9, "epoch": 8, "replication_factor": 3, "importing": [node(2)],
            "nodes": [{"registration": registration(), "failed": false, "generation": 5}],
            "partitions": [{
                "replicas": [node(1), node(2)], "isr": [node(1)], "min_isr": 1, "revision": 4,
                "leader": {"member": member(), "epoch": 7},
                "dropped": [node(3)], "former_isr": [node(2)], "history": 6,
            }],
        },
    })
}

/// From feature level 2 on.
fn delta() -> Value {
    json!({
        "base": 9, "version": 11, "epoch": 10, "level": 2, "replication_factor": 3,
        "nodes": map()["map"]["nodes"], "importing": [node(2)], "ids": [node(1), node(2), node(3)],
        "partitions": [{
            "id": 0, "replicas": [0, 1], "isr": [0], "min_isr": 1, "leader": [0, 2, 7],
            "revision": 4, "dropped": [2], "former_isr": [1], "history": 6,
        }],
    })
}

fn proposal() -> Value {
    json!({
        "revision": {
            "id": 1, "version": 3, "by": "admin", "at": "noon", "at_ms": 4, "node": "north-1",
            "restores": 2,
        },
        "diff": {"set": {"value": "1", "by": "admin", "at": "noon"}, "removed": null},
    })
}

fn state() -> Value {
    let change = proposal();
    json!({
        "version": 3, "values": {"set": change["diff"]["set"]}, "since_ms": 4, "origin": 5,
        "restored_ms": 6, "history": [[change["revision"], change["diff"]]], "partitions": map(),
    })
}

fn status() -> Value {
    json!({
        "group": {"lineage": 1, "founded_ms": 2, "generation": 3, "founder": 4},
        "id": 7, "is_core": true, "rack": 5, "since_ms": 6, "map": map_id(2),
        "backup": {"lineage": 8, "version": 9, "changed_ms": 10},
    })
}

#[test]
fn commands_and_log_entries_match_their_samples() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "entries");
    let step = |step: &str| json!({"Move": {"partition": 1, "revision": 2, "step": step, "node": node(3)}});
    // From feature level 2 on.
    let mut with_shards = registration();
    with_shards["shards"] = json!(5);
    let commands = [
        ("register", json!({"Register": registration()})),
        ("register-shards", json!({"Register": with_shards})),
        ("mark-failed", json!({"MarkFailed": member()})),
        ("add-replica", step("AddReplica")),
        ("drop-replica", step("DropReplica")),
        ("lead", step("Lead")),
        ("remove", json!({"Remove": node(1)})),
        ("abandon", json!({"Abandon": node(1)})),
        ("imported", json!({"Imported": node(1)})),
        ("suspend", json!({"Suspend": [1, 2]})),
        (
            "resign",
            json!({"Resign": [1, {"member": member(), "epoch": 2}]}),
        ),
        (
            "change-isr",
            json!({"ChangeIsr": {"partition": 1, "revision": 2, "isr": [node(3)]}}),
        ),
    ];
    assert_every_variant!(
        commands.map(|(name, it)| pin::<Command>(samples, name, &it)),
        Command::Register(_),
        Command::MarkFailed(_),
        Command::Move(_),
        Command::Remove(_),
        Command::Abandon(_),
        Command::Imported(_),
        Command::Resign(..),
        Command::Suspend(_),
        Command::ChangeIsr { .. }
    );
    let payloads = [
        ("blank", json!("Blank")),
        ("membership", json!({"Membership": membership()})),
        ("configuration", json!({"Normal": proposal()})),
        ("create-map", json!({"Normal": {"Create": map()}})),
        (
            "update-map",
            json!({"Normal": {"Update": {"base": 9, "commands": [step("Lead")]}}}),
        ),
        ("map-delta", json!({"Normal": {"Delta": delta()}})),
        ("adopt", json!({"Normal": {"base": 2, "state": state()}})),
    ];
    let entries = payloads.map(|(name, it)| {
        pin::<EntryOf<Types>>(samples, name, &json!({"log_id": log_id(5), "payload": it}))
    });
    assert_every_variant!(
        entries.map(|it| it.payload),
        EntryPayload::Blank,
        EntryPayload::Membership(_),
        EntryPayload::Normal(Change::Configuration(_)),
        EntryPayload::Normal(Change::Map(MapChange::Create(_))),
        EntryPayload::Normal(Change::Map(MapChange::Update { .. })),
        EntryPayload::Normal(Change::Map(MapChange::Delta(_))),
        EntryPayload::Normal(Change::Adopt { .. })
    );
}

#[test]
fn requests_to_a_node_match_their_samples() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "node_requests");
    let report = json!({
        "follows": map_id(2), "may_create": true, "importing": [node(2)],
        "proposals": [{"Imported": node(1)}],
        "heartbeat": {
            "registration": registration(), "store_failed": true, "unreachable": [node(3)],
            "stopping": true, "release_rate": 5,
            "health": {
                "stalls": {"store_ms": 6, "commit_ms": 7}, "map_version": 8, "wall_ms": 9,
                "is_flapping": true, "lossy_paths": 10,
            },
        },
    });
    let requests = [
        ("status", json!("Status")),
        ("state", json!("State")),
        ("member", json!({"Member": [7, "Version"]})),
        ("report", json!({"Report": report})),
        ("adopt", json!({"Adopt": [status(), state()]})),
        ("stopping", json!({"Stopping": 7})),
    ];
    assert_every_variant!(
        requests.map(|(name, it)| pin::<Request>(samples, name, &it)),
        Request::Status,
        Request::State,
        Request::Member(..),
        Request::Report(_),
        Request::Adopt(_),
        Request::Stopping(_)
    );
}

#[test]
fn requests_to_a_member_match_their_samples() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "member_requests");
    let append = json!({
        "vote": vote(), "prev_log_id": log_id(4), "leader_commit": log_id(3),
        "entries": [{"log_id": log_id(5), "payload": "Blank"}],
    });
    let ballot =
        json!({"vote": vote(), "last_log_id": log_id(5), "leadership_transfer_from": vote()});
    let meta = json!({
        "last_log_id": log_id(5), "snapshot_id": "",
        "last_membership": {"log_id": log_id(1), "membership": membership()},
    });
    let transfer = json!({"from_leader": vote(), "to_node_id": 8, "last_log_id": log_id(5)});
    let requests = [
        ("append", json!({"Append": append})),
        ("pre-vote", json!({"PreVote": ballot})),
        ("vote", json!({"Vote": ballot})),
        ("snapshot", json!({"Snapshot": [vote(), meta, state()]})),
        ("transfer", json!({"Transfer": transfer})),
        ("version", json!("Version")),
        ("propose", json!({"Propose": proposal()})),
        ("retire", json!({"Retire": 8})),
        ("adopt", json!({"Adopt": [status(), state()]})),
    ];
    assert_every_variant!(
        requests.map(|(name, it)| pin::<MemberRequest>(samples, name, &it)),
        MemberRequest::Append(_),
        MemberRequest::PreVote(_),
        MemberRequest::Vote(_),
        MemberRequest::Snapshot(..),
        MemberRequest::Transfer(_),
        MemberRequest::Version,
        MemberRequest::Propose(_),
        MemberRequest::Retire(_),
        MemberRequest::Adopt(_)
    );
}

fn response<T: Serialize + DeserializeOwned>(
    samples: &mut Samples,
    name: &str,
    value: &Value,
) -> T {
    pin::<Result<T, String>>(samples, name, &json!({"Ok": value})).unwrap()
}

#[test]
fn responses_match_their_samples() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "responses");
    response::<Status>(samples, "status", &status());
    response::<(Status, Arc<State>)>(samples, "state", &json!([status(), state()]));
    response::<(Status, Arc<State>)>(
        samples,
        "state-empty",
        &json!([Status::default(), State::default()]),
    );
    let granted = json!({"vote": vote(), "vote_granted": true, "last_log_id": log_id(5)});
    response::<VoteResponse<Types>>(samples, "vote", &granted);
    response::<SnapshotResponse<Types>>(samples, "snapshot", &json!({"vote": vote()}));
    let appends = [
        ("append-success", json!("Success")),
        ("append-partial", json!({"PartialSuccess": log_id(5)})),
        ("append-conflict", json!("Conflict")),
        ("append-higher-vote", json!({"HigherVote": vote()})),
    ];
    assert_every_variant!(
        appends.map(|(name, it)| response::<AppendReply>(samples, name, &it)),
        AppendReply::Success,
        AppendReply::PartialSuccess(_),
        AppendReply::Conflict,
        AppendReply::HigherVote(_)
    );
    for (name, value) in [
        ("transfer", json!({"Ok": null})),
        (
            "transfer-vote-changed",
            json!({"Err": {"VoteChanged": {"expected": vote(), "actual": vote()}}}),
        ),
        (
            "transfer-behind",
            json!({"Err": {"LogNotFlushed": {"expected": log_id(5), "actual": log_id(4)}}}),
        ),
    ] {
        let decoded = response::<TransferLeaderResponse<Types>>(samples, name, &value);
        assert_eq!(decoded.is_ok(), name == "transfer");
    }
}

#[test]
fn a_suspended_partition_matches_its_samples() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "suspension");
    let [map, delta] = [map()["map"].take(), delta()].map(|mut it| {
        it["level"] = json!(2);
        it["partitions"][0]["is_suspended"] = json!(true);
        it
    });
    let map: PartitionMap = pin(samples, "map", &map);
    assert_eq!(map.suspended().len(), 1);
    pin::<MapDelta>(samples, "delta", &delta);
}

#[test]
fn the_parent_of_a_map_that_was_recovered_again_matches_its_sample() {
    let samples = &mut Samples::open(env!("CARGO_MANIFEST_DIR"), "recovery");
    let parent = json!({
        "id": map_id(3), "earlier": [map_id(2), map_id(1)], "survivors": [node(1)], "is_lossless": false,
    });
    assert_eq!(pin::<Parent>(samples, "parent", &parent).earlier.len(), 2);
}
