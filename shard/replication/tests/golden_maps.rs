//! The maps that command sequences give in 0.3.0. Its log holds the commands, and each node must derive the same map from them.
//!
//! Each step is a sample with the command as JSON, and one with the outcome. The scripts here only create missing samples.

use std::collections::BTreeSet;

use cluster_link::NodeId;
use scripts_golden::{Random, Samples, assert_every_variant};
use serde_json::{Value, from_value, json};
use shard_replication::{Command, Move, MoveStep, PartitionMap, Registration};

use crate::nodes::stored_without_level;

/// Steps in the notation of [`step`].
const SCENARIOS: [(&str, &str); 8] = [
    (
        "growth",
        "new 4 3 1 1, start 2 0 1, start 2 0 1, start 3 0 1, sync 0, sync 1, start 4 0 1, add 0 4, sync 0, lead 0 4, drop 0 1",
    ),
    (
        "failover",
        "new 6 3 3 1, fail 1, fail 1, fail 2, fail 3, return 1, return 3, restart 2, sync 0, shrink 0 1, shrink 0 2, shrink 0 3",
    ),
    (
        "racks",
        "new 16 3 7 3, start 8 1 3, start 9 2 0, fail 1, remove 1, fail 5, remove 5",
    ),
    (
        "lost-disks",
        "new 3 3 3 1, fail 1, wipe 2, wipe 3, return 1, sync 0, wipe 1",
    ),
    (
        "last-copy",
        "new 3 1 3 1, fail 1, remove 1, abandon 1, abandon 1, import 2, import 9, imported 2, imported 2, abandon 9",
    ),
    (
        "moves",
        "new 2 2 3 1, drop 0 2, add 0 3, lead 0 3, sync 0, drop 0 2, add 0 2, stale 0 3, lead 0 3, add 9 1",
    ),
    (
        "two-nodes",
        "new 2 3 2 1, recover 1 1, start 2 0 1, sync 0, sync 1, start 2 0 0, drop 0 2, drop 1 2, remove 2",
    ),
    (
        "minority",
        "new 6 3 5 2, fail 1, import 5, recover 2 0, return 1, switch 4, sync 0, switch 2",
    ),
];

const SEEDS: u64 = 12;
const RANDOM_STEPS: usize = 50;

fn node(number: usize) -> Value {
    json!(format!("{number:032x}"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn registration(number: usize, rack: usize) -> Value {
    json!({
        "member": {"node": node(number), "incarnation": 1},
        "rack": format!("r{rack}"), "weight": 1, "lost_data": false, "min_version": 0,
    })
}

/// Turns a verb with numbers into a step, with the current revisions and incarnations of `map`.
fn step(script: &str, map: &Value) -> Value {
    let (verb, numbers) = script.split_once(' ').expect("a verb and numbers");
    let numbers: Vec<usize> = numbers
        .split(' ')
        .map(|it| it.parse().expect("a number"))
        .collect();
    let registrations = list(&map["nodes"]).iter().map(|it| &it["registration"]);
    let known = registrations
        .clone()
        .find(|it| it["member"]["node"] == node(numbers[0]));
    let mut own = known
        .cloned()
        .unwrap_or_else(|| registration(numbers[0], 0));
    let partition = &map["partitions"][numbers[0]];
    let revision = partition["revision"].as_u64().unwrap_or(0);
    let plus = |value: &Value, more: u64| json!(value.as_u64().expect("a number") + more);
    let change = |isr: Vec<&Value>| json!({"ChangeIsr": {"partition": numbers[0], "revision": revision, "isr": isr}});
    let planned = |step: &str, revision: u64| {
        let (id, node) = (numbers[0], node(numbers[1]));
        json!({"Move": {"partition": id, "revision": revision, "step": step, "node": node}})
    };
    match (verb, &numbers[..]) {
        ("new", &[partitions, replicas, nodes, racks, ..]) => {
            let founders: Vec<_> = (1..=nodes).map(|it| registration(it, it % racks)).collect();
            json!({"new": [partitions, replicas, founders]})
        }
        ("recover", &[survivors, is_current, ..]) => {
            let survivors = registrations
                .take(survivors)
                .map(|it| &it["member"]["node"]);
            json!({"recover": survivors.collect::<Vec<_>>(), "is_current": is_current == 1})
        }
        ("import", &[id, ..]) => json!({"import": [node(id)]}),
        ("start", &[_, rack, weight]) => {
            own["rack"] = json!(format!("r{rack}"));
            own["weight"] = json!(weight);
            json!({"Register": own})
        }
        ("restart" | "wipe", _) => {
            own["member"]["incarnation"] = plus(&own["member"]["incarnation"], 1);
            own["lost_data"] = json!(verb == "wipe");
            json!({"Register": own})
        }
        ("switch", _) => {
            own["min_version"] = plus(&map["version"], 100);
            json!({"Register": own})
        }
        ("return", _) => json!({"Register": own}),
        ("fail", _) => json!({"MarkFailed": own["member"]}),
        ("remove", &[id, ..]) => json!({"Remove": node(id)}),
        ("abandon", &[id, ..]) => json!({"Abandon": node(id)}),
        ("imported", &[id, ..]) => json!({"Imported": node(id)}),
        ("sync", _) => change(list(&partition["replicas"]).iter().collect()),
        ("shrink", &[_, id]) => change(
            list(&partition["isr"])
                .iter()
                .filter(|it| **it != node(id))
                .collect(),
        ),
        ("add", _) => planned("AddReplica", revision),
        ("drop", _) => planned("DropReplica", revision),
        ("lead", _) => planned("Lead", revision),
        ("stale", _) => planned("Lead", revision - 1),
        _ => unreachable!("unknown step {script}"),
    }
}

fn random_script(seed: u64) -> Vec<String> {
    let mut random = Random::new(seed);
    let (partitions, nodes) = (2 + random.below(4), 2 + random.below(5));
    let replicas = [3, 2, 3, 1, 3, 5][random.below(6)];
    let mut script = vec![format!(
        "new {partitions} {replicas} {nodes} {}",
        1 + random.below(3)
    )];
    for _ in 0..RANDOM_STEPS {
        let (id, partition) = (1 + random.below(nodes + 1), random.below(partitions));
        let of_node = [
            "fail", "fail", "return", "restart", "wipe", "switch", "remove", "abandon",
        ];
        let of_partition = [
            "sync", "sync", "sync", "shrink", "add", "add", "drop", "lead",
        ];
        script.push(match random.below(40) {
            0 => format!("recover {id} {}", random.below(2)),
            1..6 => format!("start {id} {} {}", random.below(3), random.below(4)),
            6..22 => format!("{} {id}", of_node[random.below(8)]),
            _ => format!("{} {partition} {id}", of_partition[random.below(8)]),
        });
    }
    script
}

/// Every field that the map has in 0.3.0, with short node IDs.
fn summary(map: &Value) -> String {
    let fields = |of: &Value, paths: &str| -> Value {
        let field = |path| of.pointer(&format!("/{path}")).cloned().unwrap_or_default();
        paths.split(' ').map(field).collect()
    };
    let nodes = list(&map["nodes"]).iter().map(|it| {
        let declared = "member/node member/incarnation rack weight lost_data min_version";
        json!([
            fields(&it["registration"], declared),
            it["failed"],
            it["generation"]
        ])
    });
    let partitions = list(&map["partitions"]).iter().map(|it| {
        let leader = fields(&it["leader"], "member/node member/incarnation epoch");
        json!([
            leader,
            fields(
                it,
                "replicas isr min_isr revision dropped former_isr history"
            )
        ])
    });
    let head = fields(map, "version epoch replication_factor importing");
    let text = format!(
        "{head} nodes {} partitions {}",
        nodes.collect::<Value>(),
        partitions.collect::<Value>()
    );
    text.replace(&"0".repeat(31), "n").replace('"', "")
}

fn node_ids(value: &Value) -> BTreeSet<NodeId> {
    let parse = |id: &Value| id.as_str().and_then(NodeId::parse).expect("a node ID");
    list(value).iter().map(parse).collect()
}

fn create(step: &Value) -> PartitionMap {
    let (partitions, replicas, founders): (u16, usize, Vec<Registration>) =
        from_value(step["new"].clone()).expect("the first step creates the map");
    let map = PartitionMap::new(partitions, replicas, founders);
    stored_without_level(&map.expect("the sizes are valid"))
}

/// Compares the map after each step with its sample, and returns the accepted commands.
fn replay(samples: &mut Samples, name: &str, script: &[String]) -> Vec<Command> {
    let (mut current, mut accepted) = (None::<PartitionMap>, Vec::new());
    for (index, line) in script.iter().enumerate() {
        let before = json!(current);
        let text = samples.text(&format!("{name}/{index}"), || {
            step(line, &before).to_string()
        });
        let step: Value = serde_json::from_str(&text).expect("a step is JSON");
        let map = current.get_or_insert_with(|| create(&step));
        let mut outcome = "accepted";
        if let Some(survivors) = step.get("recover") {
            let is_lossless = map.recover(&node_ids(survivors), step["is_current"] == true);
            outcome = if is_lossless { "lossless" } else { "lossy" };
        } else if let Some(nodes) = step.get("import") {
            map.await_imports(node_ids(nodes));
        } else if index > 0 {
            let command: Command = from_value(step).expect("a released command is readable");
            match map.apply(command.clone()) {
                Ok(()) => accepted.push(command),
                Err(_) => outcome = "rejected",
            }
        }
        let after = json!(map);
        let state = if after == before {
            "unchanged".to_owned()
        } else {
            summary(&after)
        };
        samples.pin_text(
            &format!("{name}/{index}/map"),
            &format!("{outcome} {state}"),
        );
    }
    accepted
}

#[test]
fn scenarios_give_the_released_maps() {
    let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "map_scenarios");
    let mut accepted = Vec::new();
    for (name, script) in SCENARIOS {
        let script: Vec<_> = script.split(", ").map(str::to_owned).collect();
        accepted.extend(replay(&mut samples, name, &script));
    }
    assert_every_variant!(
        accepted,
        Command::Register(_),
        Command::MarkFailed(_),
        Command::Move(Move {
            step: MoveStep::AddReplica,
            ..
        }),
        Command::Move(Move {
            step: MoveStep::DropReplica,
            ..
        }),
        Command::Move(Move {
            step: MoveStep::Lead,
            ..
        }),
        Command::Remove(_),
        Command::Abandon(_),
        Command::Imported(_),
        Command::ChangeIsr { .. },
        => except Command::Resign(..) | Command::Suspend(_)
    );
}

#[test]
fn random_commands_give_the_released_maps() {
    for seed in 1..=SEEDS {
        let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), &format!("map_random_{seed}"));
        replay(&mut samples, &format!("seed-{seed}"), &random_script(seed));
    }
}
