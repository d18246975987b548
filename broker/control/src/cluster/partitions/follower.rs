//! Passes the partition map to the shards, and moves the node to another map when it joins another
//! Raft group.

use core::time::Duration;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{fs, io};

use broker_consensus::{Applied, CommittedMap, Consensus, MapId, Parent};
use cluster_link::FeatureLevel;
use shard_replication::{Command, Incarnation, Member, PartitionMap, Registration, Version};
use shard_runtime::{ClusterCommand, StoreHandle};
use store_rocks::{decode_map_file, encode_map_file};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::copies::has_other_copies;
use crate::cluster::ClusterStart;
use crate::cluster::imports::Imports;
use crate::cluster::nodes::Nodes;
use crate::files::write_private;

/// The pause after a map could not be followed.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The pause between two checks for the replies of the shards.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct MapFollower {
    /// The map that the stored partitions belong to, and what this node declares about them.
    state: watch::Sender<(Option<MapId>, Registration)>,
    /// Holds the map's ID apart from the consensus files, which are replaced when the node joins another group.
    file: PathBuf,
    partitions: Option<u16>,
    imports: Imports,
    store: StoreHandle,
}

impl MapFollower {
    pub(super) async fn open(
        start: &ClusterStart,
        partitions: Option<u16>,
        store: StoreHandle,
        imports: Imports,
    ) -> io::Result<Self> {
        let (file, held) = (start.map_id.clone(), store.clone());
        let read = move || held.has_partitions().then(|| load_id(&file)).transpose();
        let id = spawn_blocking(read).await??;
        let registration = Registration {
            member: Member {
                node: start.node,
                incarnation: Incarnation(start.run),
            },
            rack: start.rack.clone(),
            weight: if start.is_core { start.weight } else { 0 },
            // The store may have been deleted while the node kept its ID.
            lost_data: id.is_none(),
            min_version: Version(0),
            shards: None,
        };
        Ok(Self {
            state: watch::Sender::new((id, registration)),
            file: start.map_id.clone(),
            partitions,
            imports,
            store,
        })
    }

    pub(super) fn state(&self) -> (Option<MapId>, Registration) {
        self.state.borrow().clone()
    }

    /// Finds the map of partitions that a repair has set aside without its ID, so that only lost ones are imported.
    /// It must precede this process's registration in `current`.
    pub(super) async fn identify_imports(&self, current: &CommittedMap) -> io::Result<()> {
        let ((id, own), file) = (self.state(), self.file.clone());
        if id.is_none()
            && self.imports.is_pending()
            && was_member(&current.map, own.member)
            && spawn_blocking(move || load_id(&file)).await?? == MapId::UNKNOWN
        {
            self.imports.assign_unknown(current.id).await?;
        }
        Ok(())
    }

    /// Whether this node can serve under the map.
    pub(super) fn accepts(&self, map: &PartitionMap, nodes: &Nodes) -> bool {
        map.level() >= FeatureLevel::OLDEST && self.check(map, nodes).is_ok()
    }

    /// Fails if this node is configured for another number of partitions, or has more shards than that.
    fn check(&self, map: &PartitionMap, nodes: &Nodes) -> io::Result<()> {
        let (count, shards) = (map.partition_count(), nodes.shards().count());
        Err(io::Error::other(match self.partitions {
            Some(own) if own != count => {
                format!("`cluster.partitions` is {own}, but the cluster has {count}")
            }
            None if shards > usize::from(count) => {
                format!("`node.shards` is {shards}, but the cluster has only {count} partitions")
            }
            Some(_) | None => return Ok(()),
        }))
    }

    pub(super) async fn run(self: Arc<Self>, nodes: Arc<Nodes>, consensus: Consensus) {
        let mut last: Option<Arc<PartitionMap>> = None;
        loop {
            let (id, own) = self.state();
            let is_new = |it: &CommittedMap| match id {
                Some(id) => {
                    id != it.id || Some(it.map.version()) > last.as_ref().map(|it| it.version())
                }
                None if !self.accepts(&it.map, &nodes) => true,
                // An empty store stays empty until the map knows of it, so that a restart declares the loss again.
                None => {
                    it.map.live_node(own.member.node).map(Registration::start) == Some(own.start())
                }
            };
            let has_new = |applied: &Applied| applied.state.partitions.as_ref().is_some_and(is_new);
            let applied = consensus.wait_for(has_new).await;
            if applied.state.level() < FeatureLevel::OLDEST {
                until_raised(&consensus, applied.state.level()).await;
            } else if let Some(next) = &applied.state.partitions
                && let Err(error) = self.follow(next, &mut last, &nodes).await
            {
                error!(code = "partition_map_refused", %error, "This node can't follow the cluster's partition map");
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Installs `next` on the shards. If the stored partitions are not valid under it, only clears
    /// them, and a later call installs it.
    async fn follow(
        &self,
        next: &CommittedMap,
        last: &mut Option<Arc<PartitionMap>>,
        nodes: &Nodes,
    ) -> io::Result<()> {
        self.check(&next.map, nodes)?;
        let (id, own) = self.state();
        if id != Some(next.id) {
            let parent = next.parent.as_ref().filter(|it| Some(it.id) == id);
            let has_survived =
                parent.is_some_and(|it| it.survivors.contains(&nodes.own.node.to_string()));
            if id.is_some() && !has_survived {
                let source = if id == Some(MapId::UNKNOWN) && was_member(&next.map, own.member) {
                    Some(next.id)
                } else {
                    id.filter(|_| !parent.is_some_and(Parent::is_handed_over))
                };
                return self.leave(last.as_deref(), source, nodes).await;
            }
            // Before any shard writes under the map.
            store_id(&self.file, next.id).await?;
            self.state.send_modify(|(id, _)| *id = Some(next.id));
        }
        warn_of_too_few(last.as_deref(), &next.map);
        log_suspensions(last.as_deref(), &next.map);
        let map = last.insert(Arc::clone(&next.map));
        let behind = map
            .partitions()
            .filter(|(_, it)| it.isr != it.replicas)
            .count();
        info!(
            code = "partition_map_changed",
            version = map.version().0,
            live_nodes = map.live_nodes().count(),
            under_replicated = behind,
            "The partition map has changed"
        );
        self.store
            .set_has_other_copies(has_other_copies(map, own.member.node));
        nodes.set_map(Arc::clone(map));
        self.imports.follow(Some(next.clone()));
        Ok(())
    }

    /// Stops serving, sets the partitions of `source` aside for import, and empties the store of partitions.
    async fn leave(
        &self,
        last: Option<&PartitionMap>,
        source: Option<MapId>,
        nodes: &Nodes,
    ) -> io::Result<()> {
        info!(
            code = "partition_map_left",
            imports = source.is_some(),
            "This node moves to another partition map"
        );
        self.imports.follow(None);
        let (_, mut own) = self.state();
        if let Some(mut fenced) = last.cloned() {
            // It fails only if this node is not live anyway.
            _ = fenced.apply(Command::MarkFailed(own.member));
            own.min_version = own.min_version.max(fenced.version());
            nodes.set_map(Arc::new(fenced));
        }
        repeat_until_confirmed(nodes, ClusterCommand::Barrier).await?;
        if let Some(source) = source {
            self.imports.set_aside(source).await?;
        }
        repeat_until_confirmed(nodes, ClusterCommand::DiscardPartitions).await?;
        own.min_version.0 += 1;
        own.lost_data = true;
        self.state.send_replace((None, own));
        Ok(())
    }
}

/// Waits until the controller has raised a map of an earlier release, under which the shards cannot run.
async fn until_raised(consensus: &Consensus, level: FeatureLevel) {
    info!(
        code = "feature_level_awaited",
        feature_level = level.0,
        needed = FeatureLevel::OLDEST.0,
        "Persistent clients are refused until the cluster's feature level has risen"
    );
    consensus
        .wait_for(|it| it.state.level() >= FeatureLevel::OLDEST)
        .await;
}

/// The ID of the map that the stored partitions belong to. If it is unknown, they are set aside and copied again.
pub(super) fn load_id(file: &Path) -> io::Result<MapId> {
    let content = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let encoded = decode_map_file(&content).unwrap_or_default();
    let Ok(id) = serde_json::from_slice::<MapId>(&encoded) else {
        warn!(
            code = "map_id_damaged",
            file = %file.display(),
            "The file with the partition map's ID is damaged, so the partitions are copied again"
        );
        return Ok(MapId::UNKNOWN);
    };
    // Versions up to 0.5.0 write no checksum.
    let checked = encode_map_file(&serde_json::to_vec(&id)?);
    if checked != content {
        write_private(file, &checked)?;
    }
    Ok(id)
}

pub(super) async fn store_id(file: &Path, id: MapId) -> io::Result<()> {
    let (file, content) = (file.to_owned(), encode_map_file(&serde_json::to_vec(&id)?));
    spawn_blocking(move || write_private(&file, &content)).await?
}

/// Whether an earlier process of this node has served under the map, so that its stored partitions belong to it.
pub(super) fn was_member(map: &PartitionMap, own: Member) -> bool {
    let registered = map.registration(own.node);
    registered.is_some_and(|it| it.member.incarnation < own.incarnation)
        && !map.importing().any(|it| it == own.node)
}

/// Logs that a map has too few partitions, unless the one before it had too few as well.
fn warn_of_too_few(before: Option<&PartitionMap>, map: &PartitionMap) {
    if let Some(recommended) = map.recommended_count()
        && before.and_then(PartitionMap::recommended_count).is_none()
    {
        warn!(
            code = "partitions_too_few",
            partitions = map.partition_count(),
            shards = map.shard_count(),
            recommended,
            "The cluster has too few partitions to use all its shards evenly"
        );
    }
}

/// Logs how many partitions a map suspends and resumes, and how many are suspended then.
fn log_suspensions(before: Option<&PartitionMap>, map: &PartitionMap) {
    let before = before.map_or_default(PartitionMap::suspended);
    let after = map.suspended();
    if !after.is_subset(&before) {
        info!(
            code = "partitions_suspended",
            partitions = after.difference(&before).count(),
            suspended = after.len(),
            "Partitions are suspended until they have enough in-sync replicas"
        );
    }
    if !before.is_subset(&after) {
        info!(
            code = "partitions_resumed",
            partitions = before.difference(&after).count(),
            suspended = after.len(),
            "Suspended partitions are in service again"
        );
    }
}

/// Sends a command to all shards until each of them replies.
async fn repeat_until_confirmed(
    nodes: &Nodes,
    command: fn(SyncSender<()>) -> ClusterCommand,
) -> io::Result<()> {
    let shards = nodes.shards().count();
    loop {
        let (reply, replies) = sync_channel(shards);
        nodes.broadcast(move || command(reply.clone()));
        let count = move || core::iter::from_fn(|| replies.recv_timeout(RETRY_DELAY).ok()).count();
        if spawn_blocking(count).await? == shards {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_whose_checksum_is_missing_or_has_a_damaged_name_keeps_its_id_and_is_rewritten() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("partition-map-id");
        let encoded = r#"{"created_ms":17,"random":42}"#;
        let id: MapId = serde_json::from_str(encoded).unwrap();
        let intact = String::from_utf8(encode_map_file(encoded.as_bytes())).unwrap();
        for content in [encoded.to_owned(), intact.replace("crc32c", "crc33c")] {
            assert_ne!(content, intact);
            fs::write(&file, content).unwrap();
            assert_eq!(load_id(&file).unwrap(), id);
            assert_eq!(fs::read_to_string(&file).unwrap(), intact);
        }
        // This name is no valid JSON.
        fs::write(&file, intact.replace("crc32c", "crc\"2c")).unwrap();
        assert_eq!(load_id(&file).unwrap(), MapId::UNKNOWN);
    }
}
