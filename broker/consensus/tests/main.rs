//! Groups of members on a simulated network, with real files and simulated time.

mod map;

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fs, io};

use async_trait::async_trait;
use broker_consensus::{
    Consensus, Entry, Host, Peer, ProposeError, Revision, Settings, State, Unavailable, read_backup,
};
use cluster_link::FeatureLevel;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::sleep;

/// Serves as clock and as randomness.
static NUMBER: AtomicU64 = AtomicU64::new(1);

fn number() -> u64 {
    NUMBER.fetch_add(1, Ordering::Relaxed)
}

#[derive(Default)]
struct Net {
    /// `None` while a node is down.
    nodes: BTreeMap<String, Option<Consensus>>,
    /// These reach only each other.
    isolated: BTreeSet<String>,
    draining: BTreeSet<String>,
    /// These have left the cluster, and still run.
    left: BTreeSet<String>,
    /// These support [`map::NEXT`], and the others only the oldest feature level.
    upgraded: BTreeSet<String>,
    /// These are too old for the others.
    refused: BTreeSet<String>,
    /// How much longer each reply takes.
    delay: Duration,
    /// The numbers of the calls whose replies are under way, or were cancelled.
    unfinished: BTreeSet<u64>,
}

impl Net {
    fn reach(&self, from: &str, to: &str) -> Option<Consensus> {
        let is_same_side = self.isolated.contains(from) == self.isolated.contains(to);
        self.nodes.get(to)?.clone().filter(|_| is_same_side)
    }
}

struct Link(Arc<Mutex<Net>>, String);

#[async_trait]
impl Host for Link {
    fn peers(&self) -> Option<Vec<Peer>> {
        let net = self.0.lock().expect("no test has panicked");
        let others = net.nodes.keys().filter(|node| **node != self.1);
        let peer = |node: &String| Peer {
            node: node.clone(),
            is_up: net.reach(&self.1, node).is_some(),
            is_draining: net.draining.contains(node),
        };
        let is_member = net.nodes.contains_key(&self.1) && !net.left.contains(&self.1);
        is_member.then(|| others.map(peer).collect())
    }

    fn supported_level(&self, node: &str) -> FeatureLevel {
        let net = self.0.lock().expect("no test has panicked");
        if net.upgraded.contains(node) && net.reach(&self.1, node).is_some() {
            map::NEXT
        } else {
            FeatureLevel::OLDEST
        }
    }

    fn is_refused(&self, node: &str) -> bool {
        let net = self.0.lock().expect("no test has panicked");
        net.refused.contains(node)
    }

    fn is_draining(&self) -> bool {
        let net = self.0.lock().expect("no test has panicked");
        net.draining.contains(&self.1)
    }

    async fn call(&self, node: &str, request: Vec<u8>, _: bool) -> io::Result<Vec<u8>> {
        let reach = || {
            self.0
                .lock()
                .expect("no test has panicked")
                .reach(&self.1, node)
                .ok_or(io::ErrorKind::HostUnreachable)
        };
        sleep(Duration::from_millis(1)).await;
        let response = reach()?.handle(&request).await;
        let net = || self.0.lock().expect("no test has panicked");
        let (call, delay) = (number(), net().delay);
        net().unfinished.insert(call);
        sleep(Duration::from_millis(1) + delay).await;
        net().unfinished.remove(&call);
        reach()?;
        Ok(response)
    }

    fn now_ms(&self) -> u64 {
        number()
    }

    fn random(&self) -> u64 {
        number().wrapping_mul(0x9E37_79B9_7F4A_7C15)
    }
}

struct Cluster(Arc<Mutex<Net>>, TempDir);

impl Cluster {
    /// Nodes whose names start with `r` are replicants.
    async fn of(names: &[&str]) -> Self {
        let cluster = Self(
            Arc::default(),
            tempfile::tempdir().expect("there is a folder"),
        );
        for name in names {
            cluster.start(name).await;
        }
        cluster.settle().await;
        cluster
    }

    fn net(&self) -> MutexGuard<'_, Net> {
        self.0.lock().expect("no test has panicked")
    }

    fn node(&self, name: &str) -> Consensus {
        self.net().nodes[name].clone().expect("it runs")
    }

    async fn start(&self, name: &str) {
        self.start_with(name, State::default()).await;
    }

    async fn start_with(&self, name: &str, initial: State) {
        let settings = Settings {
            folder: self.1.path().join(name),
            node: name.to_owned(),
            is_core: !name.starts_with('r'),
            map: map::settings(name),
        };
        let host = Arc::new(Link(Arc::clone(&self.0), name.to_owned()));
        let consensus = Consensus::start(settings, host, initial).await;
        self.net()
            .nodes
            .insert(name.to_owned(), Some(consensus.expect("it starts")));
    }

    async fn stop(&self, name: &str) {
        let node = self.node(name);
        self.net().nodes.insert(name.to_owned(), None);
        node.stop().await;
    }

    fn backup(&self, name: &str) -> State {
        let state = read_backup(&self.1.path().join(name).join("state.json"));
        state.expect("it is intact").expect("it is configured")
    }

    fn isolate(&self, names: &[&str]) {
        self.net().isolated = names.iter().map(|name| (*name).to_owned()).collect();
    }

    /// Waits until all running nodes are members of one group with one state, and returns its keys.
    async fn settle(&self) -> Vec<String> {
        for _ in 0..600 {
            sleep(Duration::from_millis(100)).await;
            let nodes = self.net().nodes.clone();
            let views = nodes.values().flatten();
            let views: Vec<_> = views
                .map(|node| {
                    (
                        node.overview(),
                        node.applied().map(|it| (it.lineage, it.state)),
                    )
                })
                .collect();
            let (overview, applied) = &views[0];
            let cores = nodes.keys().filter(|name| !name.starts_with('r')).count();
            if views.iter().all(|view| *view == views[0])
                && (overview.voters.len(), overview.learners.len())
                    == (cores.min(5), nodes.len() - cores.min(5))
                && overview
                    .leader
                    .as_ref()
                    .is_some_and(|leader| nodes.get(leader).is_some_and(Option::is_some))
                && let Some((_, state)) = applied
            {
                // A joint configuration lists the same voters, but still needs a majority of the old ones.
                for node in nodes.values().flatten() {
                    node.until_converged().await;
                }
                return state.values.keys().cloned().collect();
            }
        }
        let nodes = self.net().nodes.clone();
        unreachable!(
            "no agreement: {:?}",
            nodes
                .values()
                .flatten()
                .map(|node| (node, node.overview()))
                .collect::<Vec<_>>()
        );
    }
}

async fn add(node: &Consensus, key: &str) -> Result<u64, Unavailable> {
    loop {
        let applied = node.latest().await?;
        let mut values = applied.state.values.clone();
        let [value, by, at] = Default::default();
        values.insert(key.to_owned(), Entry { value, by, at });
        let revision = Revision {
            id: number(),
            at_ms: number(),
            ..Revision::default()
        };
        match node
            .propose(applied.lineage, &applied.state.propose(revision, &values))
            .await
        {
            Ok(version) => return Ok(version),
            Err(ProposeError::Outdated) => {}
            Err(ProposeError::Unconfirmed(error)) => return Err(error),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_form_one_group_in_which_five_cores_vote() {
    let cluster = Cluster::of(&["r1", "a", "b", "c", "d", "e", "f"]).await;
    assert!(
        cluster
            .node("a")
            .overview()
            .learners
            .contains(&"r1".to_owned())
    );
    assert_eq!(add(&cluster.node("r1"), "x").await, Ok(1));
    assert_eq!(cluster.settle().await, ["x"]);
}

#[tokio::test(start_paused = true)]
async fn new_and_returning_nodes_catch_up_after_the_log_is_compacted() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    cluster.stop("a").await;
    for key in 0..40 {
        add(&cluster.node("b"), &key.to_string()).await.unwrap();
    }
    cluster.start("a").await;
    cluster.start("d").await;
    assert_eq!(cluster.settle().await.len(), 40);
}

#[tokio::test(start_paused = true)]
async fn a_minority_refuses_changes_and_restarts_with_its_state() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    add(&cluster.node("a"), "before").await.unwrap();
    cluster.settle().await;
    cluster.isolate(&["a"]);
    assert_eq!(add(&cluster.node("a"), "minority").await, Err(Unavailable));
    add(&cluster.node("b"), "majority").await.unwrap();
    cluster.stop("a").await;
    cluster.start("a").await;
    assert_eq!(cluster.node("a").applied().unwrap().state.version, 1);
    cluster.isolate(&[]);
    assert_eq!(cluster.settle().await, ["before", "majority"]);
}

#[tokio::test(start_paused = true)]
async fn no_confirmed_change_is_lost_while_leaders_are_cut_off() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    let writers = ["a", "b", "c"].map(|name| {
        let node = cluster.node(name);
        tokio::spawn(async move {
            let mut confirmed = Vec::new();
            for key in (0..20).map(|number| format!("{name}{number}")) {
                confirmed.extend(add(&node, &key).await.ok().map(|version| (version, key)));
                sleep(Duration::from_millis(700)).await;
            }
            confirmed
        })
    });
    for _ in 0..4 {
        let leader = cluster.node("a").overview().leader.unwrap_or_default();
        cluster.isolate(&[&leader]);
        sleep(Duration::from_secs(4)).await;
        cluster.isolate(&[]);
        sleep(Duration::from_millis(1500)).await;
    }
    let mut confirmed = Vec::new();
    for writer in writers {
        confirmed.extend(writer.await.unwrap());
    }
    let keys = cluster.settle().await;
    assert!(
        confirmed.len() > 30 && confirmed.iter().all(|(_, key)| keys.contains(key)),
        "{confirmed:?}"
    );
    let versions: BTreeSet<_> = confirmed.iter().map(|(version, _)| version).collect();
    assert_eq!(versions.len(), confirmed.len());
}

#[tokio::test(start_paused = true)]
async fn of_two_groups_the_one_with_the_older_configuration_prevails() {
    let cluster = Cluster::of(&["a"]).await;
    cluster.isolate(&["a"]);
    cluster.start("b").await;
    cluster.start("c").await;
    add(&cluster.node("b"), "older").await.unwrap();
    add(&cluster.node("a"), "newer").await.unwrap();
    cluster.isolate(&[]);
    assert_eq!(cluster.settle().await, ["older"]);
    assert!(
        fs::read_to_string(cluster.1.path().join("a/former-state.json"))
            .unwrap()
            .contains("newer")
    );
}

#[tokio::test(start_paused = true)]
async fn recovery_restores_a_majority_with_the_newest_state() {
    let cluster = Cluster::of(&["a", "b", "c", "r1"]).await;
    assert!(
        cluster
            .node("a")
            .recover()
            .await
            .unwrap_err()
            .contains("have a majority")
    );
    cluster.stop("a").await;
    add(&cluster.node("b"), "missed").await.unwrap();
    cluster.settle().await;
    cluster.stop("b").await;
    cluster.stop("c").await;
    cluster.start("a").await;
    assert!(
        cluster
            .node("r1")
            .recover()
            .await
            .unwrap_err()
            .contains("replicant")
    );
    assert_eq!(cluster.node("a").recover().await, Ok(1));
    add(&cluster.node("a"), "recovered").await.unwrap();
    cluster.start("b").await;
    cluster.start("c").await;
    assert_eq!(cluster.settle().await, ["missed", "recovered"]);
}

#[tokio::test(start_paused = true)]
async fn either_of_two_nodes_can_leave_without_taking_the_majority_along() {
    for (leaves, stays) in [("a", "b"), ("b", "a")] {
        let cluster = Cluster::of(&["a", "b"]).await;
        cluster.node(leaves).retire().await.unwrap();
        cluster.net().nodes.remove(leaves);
        assert_eq!(add(&cluster.node(stays), "x").await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_was_rolled_back_is_refilled() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    let leader = cluster.node("a").overview().leader.unwrap();
    let name = if leader == "a" { "b" } else { "a" };
    let files = ["log.json", "state.json"].map(|it| cluster.1.path().join(name).join(it));
    let image = files.each_ref().map(|it| fs::read_to_string(it).unwrap());
    add(&cluster.node(name), "one").await.unwrap();
    cluster.settle().await;
    cluster.stop(name).await;
    for (file, bytes) in files.iter().zip(image) {
        fs::write(file, bytes).unwrap();
    }
    cluster.start(name).await;
    assert_eq!(cluster.settle().await, ["one"]);
    assert_eq!(cluster.node(name).overview().leader, Some(leader));
}

#[tokio::test(start_paused = true)]
async fn a_member_with_damaged_files_joins_as_a_new_one() {
    let cluster = Cluster::of(&["a", "b", "c"]).await;
    add(&cluster.node("a"), "x").await.unwrap();
    for file in ["a/log.json", "a/state.json"] {
        cluster.settle().await;
        cluster.stop("a").await;
        fs::write(cluster.1.path().join(file), "{").unwrap();
        cluster.start("a").await;
        assert_eq!(cluster.settle().await, ["x"]);
    }
}

#[tokio::test(start_paused = true)]
async fn any_node_of_a_young_group_hands_over_before_it_stops() {
    for (stops, stays) in [("a", "b"), ("b", "c"), ("c", "a")] {
        let cluster = Cluster::of(&["a"]).await;
        cluster.start("b").await;
        cluster.start("c").await;
        cluster.node(stops).hand_over().await;
        let overview = cluster.node(stops).overview();
        assert_eq!(overview.voters.len(), 3);
        assert!(overview.leader.is_some_and(|leader| leader != stops));
        cluster.stop(stops).await;
        assert_eq!(add(&cluster.node(stays), "x").await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn draining_nodes_give_up_their_votes_down_to_the_last() {
    for [first, second, last] in [["a", "b", "c"], ["c", "b", "a"]] {
        let cluster = Cluster::of(&["a", "b", "c"]).await;
        for name in [first, second] {
            cluster.net().draining.insert(name.to_owned());
            cluster.node(name).until_converged().await;
            cluster.stop(name).await;
        }
        assert_eq!(add(&cluster.node(last), "x").await, Ok(1));
        cluster.net().draining.clear();
        cluster.start(first).await;
        cluster.start(second).await;
        assert_eq!(cluster.settle().await, ["x"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_draining_follower_loses_its_vote_without_waiting_for_the_periodic_poll() {
    for phase_ms in [0, 300, 600, 900] {
        let cluster = Cluster::of(&["a", "b", "c"]).await;
        sleep(Duration::from_millis(phase_ms)).await;
        let leader = cluster.node("a").overview().leader.unwrap();
        let follower = if leader == "a" { "b" } else { "a" }.to_owned();
        cluster.net().draining.insert(follower.clone());
        sleep(Duration::from_millis(300)).await;
        let voters = cluster.node(&leader).overview().voters;
        assert!(!voters.contains(&follower), "phase {phase_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_successor_of_a_draining_leader_does_not_return_its_vote() {
    // A follower polls the leader once a second, so the age of its status depends on the phase.
    for phase_ms in [0, 250, 500, 750] {
        let cluster = Cluster::of(&["a", "b"]).await;
        sleep(Duration::from_millis(phase_ms)).await;
        let leader = cluster.node("a").overview().leader.unwrap();
        cluster.net().draining.insert(leader.clone());
        cluster.node(&leader).until_converged().await;
        for _ in 0..200 {
            let voters = cluster.node(&leader).overview().voters;
            assert!(!voters.contains(&leader), "phase {phase_ms}");
            sleep(Duration::from_millis(10)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_newest_backup_prevails_among_backups_but_not_over_a_changed_group() {
    let source = Cluster::of(&["a"]).await;
    let mut backups = Vec::new();
    for key in ["1", "2", "3"] {
        add(&source.node("a"), key).await.unwrap();
        backups.push(source.backup("a"));
    }
    for order in [[0, 1], [1, 0]] {
        let cluster = Cluster(Arc::default(), tempfile::tempdir().unwrap());
        for (name, backup) in ["a", "b"].into_iter().zip(order) {
            cluster.start_with(name, backups[backup].clone()).await;
            cluster.settle().await;
        }
        assert_eq!(cluster.settle().await, ["1", "2"]);
        add(&cluster.node("a"), "later").await.unwrap();
        cluster.start_with("c", backups[2].clone()).await;
        assert_eq!(cluster.settle().await, ["1", "2", "later"]);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_no_correct_leader_sends_are_refused() {
    let cluster = Cluster::of(&["a"]).await;
    let node = cluster.node("a");
    add(&node, "x").await.unwrap();
    let stored = fs::read_to_string(cluster.1.path().join("a/state.json")).unwrap();
    let stored: Value = serde_json::from_str(&stored).unwrap();
    let record = &stored["content"];
    let vote = json!({"leader_id": {"term": 50, "node_id": 1}, "committed": true});
    let log_id =
        |term: u64, index: u64| json!({"leader_id": {"term": term, "node_id": 1}, "index": index});
    let snapshot = |last: Value| {
        let meta = json!({"last_log_id": last, "last_membership": record["membership"], "snapshot_id": ""});
        json!({"Snapshot": [vote, meta, record["state"]]})
    };
    let gap = json!({"Append": {
        "vote": vote,
        "prev_log_id": record["applied"],
        "entries": [{"log_id": log_id(50, 99), "payload": "Blank"}],
        "leader_commit": log_id(50, 99),
    }});
    for (request, reason) in [
        (gap, "not consecutive"),
        (snapshot(log_id(51, 99)), "contradicts"),
        (snapshot(log_id(50, 0)), "contradicts"),
    ] {
        let request = json!({"Member": [stored["id"], request]}).to_string();
        let response = String::from_utf8(node.handle(request.as_bytes()).await).unwrap();
        assert!(response.contains(reason), "{request}: {response}");
    }
    add(&node, "y").await.unwrap();
}
