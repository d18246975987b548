//! Three brokers as one cluster, in which one thing after the other goes wrong.

mod act;
mod cast;
mod configuration;
mod network;
mod node;
mod trouble;
mod unheard;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use act::Act;
use network::Network;
use node::{Node, Plan};
use trouble::{KINDS, Kind};

use crate::chance::Chance;

const NODES: usize = 3;

/// What nodes may need to start and to find each other.
const FORM_WITHIN: Duration = Duration::from_secs(40);

/// What a cluster is played with.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The binary `skein`.
    pub binary: PathBuf,
    /// A later version of it, to which one node is upgraded; the same one if there is none.
    pub other: PathBuf,
}

/// The nodes and what is between them.
struct Cluster {
    nodes: Vec<Node>,
    network: Network,
    /// Whether SUBACK waits for all nodes.
    waits: bool,
    /// What the next node that is stopped in peace is started as.
    other: PathBuf,
    /// Whether that is another version. Earlier ones do not know who has a message that is repeated on another node, or for a group.
    is_mixed: bool,
}

/// Plays a round: a cluster is formed, loses a connection of which one end does not hear, and each thing that can go wrong does once, in any order. `say` is told how
/// far it is, a line at a time.
///
/// # Errors
///
/// The promises that were not kept, or what kept the round from being judged. Logs and data of the nodes and the
/// histories of the clients stay behind then, and the text says where.
pub fn play_cluster(
    settings: &ClusterSettings,
    seed: u64,
    say: &mut dyn FnMut(&str),
) -> Result<(), String> {
    let folder = tempfile::Builder::new().prefix("skein-cluster-").tempdir();
    let folder = folder.map_err(|error| format!("make a folder: {error}"))?;
    let played = play(settings, folder.path(), seed, say);
    played.map_err(|error| {
        let kept = folder.keep();
        format!(
            "{error}\nlogs, data and histories are in {}",
            kept.display()
        )
    })
}

fn play(
    settings: &ClusterSettings,
    folder: &Path,
    seed: u64,
    say: &mut dyn FnMut(&str),
) -> Result<(), String> {
    let mut chance = Chance::new(seed);
    let mut cluster = Cluster::form(settings, folder, &mut chance)?;
    say("  node 0 gives a connection up, and node 1 does not hear of it");
    let prelude = unheard::play(&mut cluster).and_then(|()| {
        if !cluster.is_mixed {
            say(
                "  all nodes change the configuration, while its leader is killed and then cut off",
            );
            say(&format!("    {}", configuration::play(&mut cluster)?));
        }
        Ok(())
    });
    if let Err(error) = prelude {
        let nodes = cluster.nodes.iter().map(Node::condition);
        return Err(error + "\n" + &nodes.collect::<String>());
    }
    let (mut kinds, mut wrong) = (KINDS.to_vec(), String::new());
    kinds.retain(|kind| !cluster.is_mixed || *kind != Kind::Scatter);
    for number in 0..kinds.len() {
        let at = chance.draw() % kinds.len() as u64;
        // The upgrade comes first, so that all other faults hit a cluster of two versions.
        let upgrade = kinds.iter().position(|kind| *kind == Kind::Restart);
        let upgrade = upgrade.filter(|_| cluster.is_mixed);
        let kind = kinds.remove(upgrade.unwrap_or(usize::try_from(at).unwrap_or(0)));
        let mut act = Act::new(&mut cluster, number, kind, chance.draw());
        let trouble = act.trouble();
        say(&format!("  {trouble}"));
        match act.play() {
            Ok(summary) => say(&format!("    {summary}")),
            Err(error) => {
                say("    that broke a promise");
                wrong.extend([
                    "act ",
                    &number.to_string(),
                    ", ",
                    &trouble.to_string(),
                    ": ",
                ]);
                wrong.extend([error.as_str(), "\n"]);
                let history = act.stage.log.history.whole();
                let written = fs::write(folder.join(format!("history{number}")), history);
                written.map_err(|error| error.to_string())?;
            }
        }
        if cluster.nodes.iter_mut().any(Node::has_ended) {
            break;
        }
    }
    for node in &mut cluster.nodes {
        wrong += &node.stop().err().unwrap_or_default();
        wrong += &node.alarms();
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

impl Cluster {
    /// Starts the nodes, and waits until they know each other.
    fn form(
        settings: &ClusterSettings,
        folder: &Path,
        chance: &mut Chance,
    ) -> Result<Self, String> {
        let key = folder.join("cluster.key");
        let mut command = Command::new(&settings.binary);
        let made = command.args(["cluster", "keygen"]).arg(&key).output();
        let made = made.map_err(|error| format!("make a key: {error}"))?;
        if !made.status.success() {
            return Err(String::from_utf8_lossy(&made.stderr).into_owned());
        }
        let plan = Plan {
            binary: &settings.binary,
            key: &key,
            folder,
            shards: &[(); NODES].map(|()| *chance.pick(&[1, 2])),
            waits: chance.once_in(2),
            is_mixed: settings.other != settings.binary,
        };
        let network = Network::new(NODES)?;
        let nodes = (0..NODES).map(|number| Node::new(number, &plan));
        let mut cluster = Self {
            nodes: nodes.collect::<Result<_, _>>()?,
            network,
            waits: plan.waits,
            other: settings.other.clone(),
            is_mixed: plan.is_mixed,
        };
        for node in &mut cluster.nodes {
            node.start()?;
        }
        let end = Instant::now() + FORM_WITHIN;
        while !cluster.is_whole() || !cluster.nodes.iter().all(Node::is_ready) {
            if Instant::now() > end || cluster.nodes.iter_mut().any(Node::has_ended) {
                return Err("the nodes do not form a cluster".to_owned());
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(cluster)
    }

    /// Whether all nodes are connected with each other.
    fn is_whole(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| node.linked() == NODES - 1)
    }
}
