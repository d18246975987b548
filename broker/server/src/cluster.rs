//! This process as a node of a cluster: who it is, and what it needs for that.

pub(crate) mod address;
mod upgrade;

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use broker_config::Config;
use broker_config::value::{Auto, Limit, NodeRole};
use broker_control::{
    CLUSTER_STATE, ClusterStart, ClusterTls, Control, Discovery, JoinGate, Secret, random_bytes,
};
use cluster_link::{KeyFile, NodeId};
use shard_runtime::{ClusterPorts, ClusterSettings, ReplicatedMode, SharedTls};
use tracing::info;

/// The folder of the configuration log, in the data directory.
pub(crate) const CONSENSUS: &str = "consensus";

/// Exists in the data directory from a node's first start until it admits clients, so that a restart does not end the wait.
const JOINING: &str = ".joining";

/// What makes the process a node, before it runs.
pub(crate) struct Membership {
    keys: KeyFile,
    identity: Identity,
    /// Where it listens, and what it advertises instead.
    addresses: (SocketAddr, Option<SocketAddr>),
    certificates: Option<SharedTls>,
    /// Whether it waits for the cluster's settings.
    is_joining: bool,
    replication: ReplicatedMode,
}

/// Which node, and which start of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Identity {
    node: NodeId,
    run: u64,
}

/// Reads the cluster's secret and this node's id; `None` if the broker is to be alone. `certificates`: those for other nodes.
///
/// # Errors
///
/// In one sentence which file can't be used, and why.
pub(crate) async fn prepare(
    config: &Config,
    certificates: Option<SharedTls>,
) -> anyhow::Result<Option<Membership>> {
    let replication = replication(config);
    let Some(keys) = keys(config)? else {
        discard(config, CLUSTER_STATE);
        return Ok(None);
    };
    let bind = address::bind(&config.cluster)?;
    let addresses = (bind, address::advertised(&config.cluster, bind)?);
    upgrade::check_peers(config, &keys, certificates.clone()).await?;
    broker_control::prepare_to_join(config.node.data_dir.as_ref()).context("`node.data_dir`")?;
    let file = Path::new(&config.node.data_dir).join("node");
    let identity = identify(&file).with_context(|| format!("node id in {}", file.display()))?;
    Ok(Some(Membership {
        keys,
        identity,
        addresses,
        certificates,
        replication,
        is_joining: is_joining(config).context("`node.data_dir`")?,
    }))
}

fn replication(config: &Config) -> ReplicatedMode {
    ReplicatedMode {
        partitions: config.cluster.partitions,
        replicas: config.cluster.replicas.into(),
        failover_timeout: config.cluster.failover_timeout.0,
        session_wait: config.cluster.session_wait.0,
        log_bytes_max: config.cluster.max_kept_bytes.0,
    }
}

const fn recover_after(config: &Config) -> Option<Duration> {
    match config.cluster.recover_after {
        Auto::Auto => None,
        Auto::Of(Limit::At(delay)) => Some(delay.0),
        Auto::Of(Limit::Infinity) => Some(Duration::MAX),
    }
}

/// Whether this node has seeds, and has yet to get the cluster's settings.
fn is_joining(config: &Config) -> std::io::Result<bool> {
    if discovery(config) == Discovery::default() || config.cluster.join_wait.0.is_zero() {
        return Ok(false);
    }
    let data_dir = Path::new(&config.node.data_dir);
    if !data_dir.join(CONSENSUS).exists() {
        broker_control::write_private(&data_dir.join(JOINING), b"")?;
    }
    Ok(data_dir.join(JOINING).exists())
}

/// Returns when the shards admit clients: see [`Control::until_joined`].
pub(crate) async fn until_joined(config: &Config, control: &Control) {
    control.until_joined(config.cluster.join_wait.0).await;
    discard(config, JOINING);
}

/// Deletes a file of the data directory that has served its purpose. If it stays, the next start tries again.
fn discard(config: &Config, name: &str) {
    _ = fs::remove_file(Path::new(&config.node.data_dir).join(name));
}

/// The cluster's secret; `None` if the broker is to be alone.
///
/// # Errors
///
/// In one sentence why the file can't be used.
pub(crate) fn keys(config: &Config) -> anyhow::Result<Option<KeyFile>> {
    let path = &config.cluster.key_file;
    if path.is_empty() {
        return Ok(None);
    }
    let named = || format!("`cluster.key_file`: {path}");
    let text = broker_config::read_regular_text(path).with_context(named)?;
    KeyFile::parse(&text).map(Some).with_context(named)
}

/// Where other nodes are looked for.
pub(crate) fn discovery(config: &Config) -> Discovery {
    let cluster = &config.cluster;
    let file = Some(&cluster.seeds_file).filter(|file| !file.is_empty());
    Discovery {
        seeds: cluster.seeds.0.clone(),
        services: cluster.seeds_srv.0.clone(),
        file: file.map(PathBuf::from),
    }
}

/// The TLS with other nodes.
pub(crate) fn tls(config: &Config, certificates: Option<SharedTls>) -> Option<ClusterTls> {
    certificates.map(|certificates| ClusterTls {
        certificates,
        required: config.cluster.tls.required,
    })
}

impl Membership {
    /// What all nodes tell clients of users whom there is not is made from this. The key may be another tomorrow, and the
    /// difference would tell who is none.
    pub(crate) fn secret(&self) -> Secret {
        Secret::of_cluster(self.keys.seed)
    }

    /// Closed if this node must wait for the cluster's settings.
    pub(crate) fn gate(&self) -> JoinGate {
        if self.is_joining {
            JoinGate::closed()
        } else {
            JoinGate::default()
        }
    }

    /// What the shards are told.
    pub(crate) const fn settings(&self, config: &Config) -> ClusterSettings {
        ClusterSettings {
            node: self.identity.node,
            run: self.identity.run,
            seed: self.keys.seed,
            compresses: config.cluster.compress,
            replication: self.replication,
        }
    }

    /// Joins the cluster, or waits for others to join.
    ///
    /// # Errors
    ///
    /// If this node can't be reached. Whether others answer is no matter.
    pub(crate) async fn start(
        self,
        config: &Config,
        ports: ClusterPorts,
        control: &Control,
    ) -> anyhow::Result<()> {
        let start = ClusterStart {
            cluster: config.cluster.name.as_str().into(),
            name: config.node.name.as_str().into(),
            node: self.identity.node,
            run: self.identity.run,
            bind: self.addresses.0,
            advertise: self.addresses.1,
            is_core: config.node.role == NodeRole::Core,
            consensus: Path::new(&config.node.data_dir).join(CONSENSUS),
            discovery: discovery(config),
            known_peers: Path::new(&config.node.data_dir).join("nodes"),
            replication: self.replication,
            map_id: Path::new(&config.node.data_dir).join("partition-map-id"),
            weight: config.node.weight,
            rack: config.node.rack.clone(),
            recover_after: recover_after(config),
            waits_for_seeds: !config.cluster.join_wait.0.is_zero(),
            keys: self.keys.keys,
            tls: tls(config, self.certificates),
            salt: random_bytes()?,
            server_reference: Some(config.cluster.server_reference.as_str())
                .filter(|reference| !reference.is_empty())
                .map(Into::into),
        };
        let address = control.join_cluster(start, ports).await?;
        discard(config, CLUSTER_STATE);
        let node = self.identity.node;
        info!(code = "cluster_node", cluster = config.cluster.name, %node, %address, "Running as a cluster node");
        Ok(())
    }
}

/// How far runs are apart at least, if the clock was set back. A run takes the next numbers, too, each time when it has
/// forgotten a node that comes back.
const RUNS_APART: u64 = 1000;

/// The node's id, drawn at its first start, and a number that is higher at each. Both stand in the file.
fn identify(file: &Path) -> anyhow::Result<Identity> {
    let former = match fs::read_to_string(file) {
        Ok(text) => Some(
            parse(&text)
                .context("the file is damaged; if you delete it, this becomes a new node")?,
        ),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(error.into()),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = u64::try_from(now.unwrap_or_default().as_millis())?;
    let identity = match former {
        Some(Identity { node, run }) => Identity {
            node,
            run: now.max(run + RUNS_APART),
        },
        None => Identity {
            node: NodeId(random_bytes()?),
            run: now,
        },
    };
    // Whole or not at all, and before anybody hears of the number.
    let fresh: PathBuf = file.with_extension("new");
    let mut written = File::create(&fresh)?;
    written.write_all(format!("{} {}\n", identity.node, identity.run).as_bytes())?;
    written.sync_all()?;
    fs::rename(&fresh, file)?;
    Ok(identity)
}

fn parse(text: &str) -> Option<Identity> {
    let (node, run) = text.trim().split_once(' ')?;
    Some(Identity {
        node: NodeId::parse(node)?,
        run: run.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_keeps_its_id_and_counts_its_starts() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node");
        let first = identify(&file).unwrap();
        let second = identify(&file).unwrap();
        assert_eq!(first.node, second.node);
        assert!(second.run > first.run);
        // The clock went back.
        let later = Identity {
            run: u64::MAX / 2,
            ..first
        };
        fs::write(&file, format!("{} {}\n", later.node, later.run)).unwrap();
        assert_eq!(identify(&file).unwrap().run, later.run + RUNS_APART);
        fs::write(&file, "nonsense").unwrap();
        assert!(identify(&file).is_err());
    }
}
