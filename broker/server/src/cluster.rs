//! Cluster startup: node identity, keys and discovery.

pub(crate) mod address;
mod upgrade;

use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use broker_config::Config;
use broker_config::value::{Auto, Limit, NodeRole};
use broker_control::{
    CLUSTER_STATE, ClusterStart, ClusterTls, Control, Discovery, DynamicAccess, JoinGate, Secret,
    random_bytes, write_private,
};
use cluster_link::{FeatureLevel, KeyFile, NodeId};
use shard_runtime::{ClusterPorts, ClusterSettings, ReplicatedMode, SharedTls};
use shard_tls::TicketKeyring;
use tracing::{info, warn};

use crate::transports::Certificates;

/// The folder of the configuration log, in the data directory.
pub(crate) const CONSENSUS: &str = "consensus";

/// The file in the data directory that names the map of the stored partitions.
pub(crate) const MAP_ID: &str = "partition-map-id";

/// Exists in the data directory from a node's first start until it admits clients, so that a restart does not end the wait.
const JOINING: &str = ".joining";

/// The content of [`JOINING`] if the node had users, bans or ACL rules before.
const HAS_USERS: &[u8] = b"has users\n";

/// Exists from when a damaged table of users, bans or ACL rules is set aside until another node has sent its own.
const COPYING: &str = ".copying";

/// Everything that this node needs to join its cluster.
pub(crate) struct Membership {
    keys: KeyFile,
    identity: Identity,
    /// Where it listens, and what it advertises instead.
    addresses: (SocketAddr, Option<SocketAddr>),
    certificates: Option<SharedTls>,
    ticket_keys: TicketKeyring,
    /// Whether it has not run as a cluster node before.
    is_first_start: bool,
    /// Whether it runs only to find out if other nodes can replace its damaged store.
    pub(crate) is_damaged: bool,
    replication: ReplicatedMode,
}

/// The node's ID and incarnation number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Identity {
    node: NodeId,
    run: u64,
}

/// Loads the cluster key and the node ID; `None` for a standalone broker.
///
/// # Errors
///
/// If a file or address is unusable, or a peer runs an incompatible version.
pub(crate) async fn prepare(
    config: &Config,
    certificates: &Certificates,
    is_damaged: bool,
) -> anyhow::Result<Option<Membership>> {
    let replication = replication(config);
    let Some(keys) = keys(config)? else {
        discard(config, CLUSTER_STATE);
        return Ok(None);
    };
    let bind = address::bind(&config.cluster)?;
    let addresses = (bind, address::advertised(&config.cluster, bind)?);
    upgrade::check_peers(config, &keys, certificates.cluster()).await?;
    let is_first_start = !Path::new(&config.node.data_dir).join(CONSENSUS).exists();
    broker_control::prepare_to_join(config.node.data_dir.as_ref()).context("`node.data_dir`")?;
    let file = Path::new(&config.node.data_dir).join("node");
    let identity =
        next_identity(&file).with_context(|| format!("node id in {}", file.display()))?;
    Ok(Some(Membership {
        keys,
        identity,
        addresses,
        certificates: certificates.cluster(),
        ticket_keys: certificates.ticket_keys(),
        replication,
        is_damaged,
        is_first_start,
    }))
}

/// The name of the cluster. Unconfirmed copies have another one, so that they join each other and never the original.
fn name(config: &Config) -> String {
    let is_copy = broker_net::check_outbound().is_err();
    let suffix = if is_copy { " (copy)" } else { "" };
    format!("{}{suffix}", config.cluster.name)
}

fn replication(config: &Config) -> ReplicatedMode {
    ReplicatedMode {
        partitions: config.cluster.partitions.chosen(),
        replicas: config.cluster.replicas.into(),
        failover_timeout: config.cluster.failover_timeout.0,
        session_wait: config.cluster.session_wait.0,
        will_grace_s: u32::try_from(config.cluster.will_grace.0.as_millis().div_ceil(1000))
            .unwrap_or(u32::MAX),
        log_bytes_max: config.cluster.max_kept_bytes.0,
    }
}

/// How long a minority of the core nodes waits before it runs `skein cluster recover` by itself;
/// `None` for `auto`.
const fn recover_after(config: &Config) -> Option<Duration> {
    match config.cluster.recover_after {
        Auto::Auto => None,
        Auto::Of(Limit::At(delay)) => Some(delay.0),
        Auto::Of(Limit::Infinity) => Some(Duration::MAX),
    }
}

/// Returns when the shards admit clients: see [`Control::until_joined`].
pub(crate) async fn until_joined(config: &Config, control: &Control) {
    control.until_joined(config.cluster.join_wait.0).await;
    discard(config, JOINING);
    discard(config, COPYING);
}

/// See [`broker_control::set_aside_damaged_tables`].
pub(crate) fn set_aside_damaged_database(config: &Config) -> std::io::Result<bool> {
    let data_dir = Path::new(&config.node.data_dir);
    broker_control::set_aside_damaged_tables(data_dir, &data_dir.join(COPYING))
}

/// Whether this node has yet to replace a damaged table of users, bans or ACL rules.
pub(crate) fn is_copying(config: &Config) -> bool {
    Path::new(&config.node.data_dir).join(COPYING).exists()
}

/// Deletes a file of the data directory that has served its purpose. If it stays, the next start tries again.
fn discard(config: &Config, name: &str) {
    _ = fs::remove_file(Path::new(&config.node.data_dir).join(name));
}

/// Loads the cluster key; `None` for a standalone broker.
///
/// # Errors
///
/// If the key file is unreadable or invalid.
pub(crate) fn keys(config: &Config) -> anyhow::Result<Option<KeyFile>> {
    let path = &config.cluster.key_file;
    if path.is_empty() {
        return Ok(None);
    }
    let context = || format!("`cluster.key_file`: {path}");
    let text = broker_config::read_regular_text(path).with_context(context)?;
    KeyFile::parse(&text).map(Some).with_context(context)
}

/// The peer discovery settings.
pub(crate) fn discovery(config: &Config) -> Discovery {
    let cluster = &config.cluster;
    let file = Some(&cluster.seeds_file).filter(|file| !file.is_empty());
    Discovery {
        seeds: cluster.seeds.0.clone(),
        services: cluster.seeds_srv.0.clone(),
        file: file.map(PathBuf::from),
    }
}

/// The TLS settings for peer connections.
pub(crate) fn tls(config: &Config, certificates: Option<SharedTls>) -> Option<ClusterTls> {
    certificates.map(|certificates| ClusterTls {
        certificates,
        required: config.cluster.tls.required,
    })
}

impl Membership {
    /// The secret from which all nodes derive fake credentials for unknown users. It comes from the
    /// seed, because a change at key rotation would reveal which users do not exist.
    pub(crate) fn secret(&self) -> Secret {
        Secret::of_cluster(self.keys.seed)
    }

    /// Closed if this node must wait for the cluster's settings, or has a damaged store. `dynamic` must not have its bootstrap
    /// users yet, which every new node has.
    pub(crate) fn gate(
        &self,
        config: &Config,
        dynamic: &DynamicAccess,
    ) -> std::io::Result<JoinGate> {
        let marker = Path::new(&config.node.data_dir).join(JOINING);
        let waits =
            discovery(config) != Discovery::default() && !config.cluster.join_wait.0.is_zero();
        // Later the database may hold a partial copy.
        if waits && self.is_first_start && !marker.exists() {
            write_private(&marker, if dynamic.is_unused() { b"" } else { HAS_USERS })?;
        }
        Ok(match fs::read(marker).ok().filter(|_| waits) {
            _ if is_copying(config) => JoinGate::closed_until_copied(),
            Some(content) if content == HAS_USERS => JoinGate::closed_with_users(),
            None if !self.is_damaged => JoinGate::default(),
            Some(_) | None => JoinGate::closed(),
        })
    }

    /// The cluster settings for the shards.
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
    /// If this node cannot start its cluster services. Unreachable peers are not an error.
    pub(crate) async fn start(
        self,
        config: &Config,
        ports: ClusterPorts,
        control: &Control,
    ) -> anyhow::Result<()> {
        let start = ClusterStart {
            cluster: name(config).into(),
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
            map_id: Path::new(&config.node.data_dir).join(MAP_ID),
            is_damaged: self.is_damaged,
            weight: config.node.weight,
            rack: config.node.rack.clone(),
            // A damaged node has nothing to continue with alone.
            recover_after: self
                .is_damaged
                .then_some(Duration::MAX)
                .or(recover_after(config)),
            max_level: match config.cluster.max_feature_level {
                Auto::Auto => FeatureLevel::LATEST,
                Auto::Of(level) => FeatureLevel(level),
            },
            keys: self.keys.keys,
            tls: tls(config, self.certificates),
            ticket_keys: self.ticket_keys,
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

/// Minimum increase of the incarnation number per start, in case the clock went back. A running
/// node also increments it whenever a peer that it had removed returns.
const INCARNATION_GAP: u64 = 1000;

/// The file beside `node` that holds its line twice.
const IDENTITY_COPY: &str = ".node";

/// The stored identity, from its copy if the file is damaged.
fn read_identity(file: &Path) -> anyhow::Result<Option<Identity>> {
    let found = match fs::read(file) {
        Ok(bytes) => parse(&bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let copy = fs::read(file.with_file_name(IDENTITY_COPY)).unwrap_or_default();
    let (first, second) = copy.split_at(copy.len() / 2);
    // With another incarnation, the copy is not of this file.
    let copy =
        parse(first).filter(|copy| first == second && found.is_none_or(|it| it.run == copy.run));
    if copy.is_some() && copy != found {
        warn!(code = "node_id_damaged", file = %file.display(), "The file with the node ID is damaged, and is restored from its copy");
    }
    let damaged = "the file is damaged; if you delete it, this becomes a new node";
    copy.or(found).context(damaged).map(Some)
}

/// Loads or generates the node ID, and persists it with a higher incarnation number.
fn next_identity(file: &Path) -> anyhow::Result<Identity> {
    let former = read_identity(file)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = u64::try_from(now.unwrap_or_default().as_millis())?;
    let identity = match former {
        Some(Identity { node, run }) => Identity {
            node,
            run: now.max(run + INCARNATION_GAP),
        },
        None => Identity {
            node: NodeId(random_bytes()?),
            run: now,
        },
    };
    // Write atomically, before any peer can see the new number.
    let line = format!("{} {}\n", identity.node, identity.run);
    write_private(file, line.as_bytes())?;
    write_private(
        &file.with_file_name(IDENTITY_COPY),
        line.repeat(2).as_bytes(),
    )?;
    Ok(identity)
}

fn parse(line: &[u8]) -> Option<Identity> {
    let (node, run) = str::from_utf8(line).ok()?.trim().split_once(' ')?;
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
        let first = next_identity(&file).unwrap();
        let second = next_identity(&file).unwrap();
        assert_eq!(first.node, second.node);
        assert!(second.run > first.run);
        // The clock went back.
        let later = Identity {
            run: u64::MAX / 2,
            ..first
        };
        fs::write(&file, format!("{} {}\n", later.node, later.run)).unwrap();
        assert_eq!(
            next_identity(&file).unwrap().run,
            later.run + INCARNATION_GAP
        );
        fs::remove_file(folder.path().join(IDENTITY_COPY)).unwrap();
        fs::write(&file, "nonsense").unwrap();
        assert!(next_identity(&file).is_err());
    }

    #[test]
    fn the_sample_of_the_copy_restores_a_damaged_identity() {
        let folder = tempfile::tempdir().unwrap();
        let (file, copy) = (folder.path().join("node"), folder.path().join(".node"));
        let sample = include_str!("../tests/formats/.node");
        fs::write(&copy, sample).unwrap();
        fs::write(&file, "nonsense").unwrap();
        let Identity { node, run } = read_identity(&file).unwrap().unwrap();
        assert_eq!(node.to_string(), "000102030405060708090a0b0c0d0e0f");
        assert_eq!(run, 1_799_068_500_000);
        let next = next_identity(&file).unwrap().run;
        let expected = sample.replace(&run.to_string(), &next.to_string());
        assert_eq!(fs::read_to_string(&copy).unwrap(), expected);
    }

    #[test]
    fn a_node_keeps_its_id_if_either_file_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node");
        let node = next_identity(&file).unwrap().node;
        for damaged in [&file, &folder.path().join(IDENTITY_COPY)] {
            for replacement in [b'0', b'1', 0xff] {
                let mut bytes = fs::read(damaged).unwrap();
                bytes[3] = replacement;
                fs::write(damaged, bytes).unwrap();
                assert_eq!(next_identity(&file).unwrap().node, node);
            }
        }
        fs::remove_file(&file).unwrap();
        assert_ne!(next_identity(&file).unwrap().node, node);
    }
}
