//! A model of the task that imports what a node has set aside. The reader, the map's decisions and the leaders are real.

use core::mem::take;
use std::collections::{BTreeMap, VecDeque};

use shard_engine::{AdminQuery, ControlInput, ControlRequestId, Input};
use shard_replication::{Epoch, Member, PartitionId, PartitionMap, Version};
use store_memory::Image;
use store_model::{
    Family, ImportPhase, ImportReader, ImportRecord, LogTail, Sink as _, WallClock, is_replicated,
};
use wire_message::Instant;

use super::context::{Context, FAILOVER_TIMEOUT, PARTITIONS, label};
use super::defect::ReplicatedDefect;
use super::world::{World, running};

/// The partitions of a damaged store.
#[derive(Default)]
pub(super) struct SetAside {
    records: Image,
    logs: BTreeMap<u16, (u64, u64)>,
}

impl SetAside {
    /// Moves all partitions out of a store.
    pub(super) fn take_from(store: &mut Image) -> Self {
        let (mut source, image) = (Self::default(), store.clone());
        for family in Family::ALL {
            for (key, value) in image.prefixed(family, &[]) {
                if is_replicated(family, key) {
                    source.records.put(family, key, value);
                    store.delete(family, key);
                }
            }
        }
        for partition in 0..PARTITIONS {
            let Ok(tail) = LogTail::read(&image, partition);
            source.logs.extend(tail.last.map(|it| (partition, it)));
            for (family, key, value) in tail.writes() {
                if value.is_empty() {
                    source.records.delete(family, &key);
                } else {
                    source.records.put(family, &key, &value);
                }
            }
        }
        source
    }

    fn last_epoch(&self, partition: PartitionId) -> Epoch {
        Epoch(self.logs.get(&partition.0).map_or(0, |it| it.0))
    }
}

/// What the queued chunks hold, and so what follows once they are committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Waiting,
    /// The sessions that the partitions lack since this loss. A further loss may need more.
    Provisional(Version),
    Sessions,
    SessionsCommitted,
    Messages,
}

#[derive(Default)]
pub(super) struct Importer {
    /// They survive a crash, until all their items are committed.
    pub(super) sources: Vec<SetAside>,
    stage: Stage,
    /// The last loss for which the sessions are imported.
    covered: Option<Version>,
    chunks: VecDeque<(PartitionId, Vec<u8>)>,
    /// The last request for the first chunk.
    request: Option<ControlRequestId>,
    send_at: Instant,
}

impl Importer {
    pub(super) fn new(sources: Vec<SetAside>) -> Self {
        Self {
            sources,
            ..Self::default()
        }
    }

    /// Whether sessions remain to be imported.
    pub(super) fn is_pending(&self) -> bool {
        !self.sources.is_empty()
            && !matches!(self.stage, Stage::SessionsCommitted | Stage::Messages)
    }

    /// Whether all sessions are back that the partitions of `map` lack.
    pub(super) fn has_imported(&self, map: &PartitionMap) -> bool {
        !self.is_pending() || self.covered == Some(map.last_loss())
    }

    /// The request that is due, with its partition.
    fn poll(
        &mut self,
        map: &PartitionMap,
        own: Member,
        context: &mut Context,
    ) -> Option<(PartitionId, ControlInput)> {
        if self.chunks.is_empty() && !self.sources.is_empty() {
            self.advance(map, own, context);
        }
        let is_due = context.now >= self.send_at;
        let (partition, chunk) = self.chunks.front().filter(|_| is_due)?;
        context.stats.import_requests += 1;
        let id = ControlRequestId(context.stats.import_requests);
        (self.request, self.send_at) = (Some(id), context.now + FAILOVER_TIMEOUT);
        let query = AdminQuery::Import(partition.0, chunk.as_slice().into());
        Some((*partition, ControlInput::Query { id, query }))
    }

    fn handle_reply(&mut self, is_committed: bool, context: &mut Context) {
        self.request = None;
        if is_committed {
            self.chunks.pop_front();
            self.send_at = context.now;
        } else {
            self.send_at = context.after(20, 100);
        }
    }

    fn advance(&mut self, map: &PartitionMap, own: Member, context: &mut Context) {
        let is_awaited = map.importing().any(|it| it == own.node);
        let mut sources = self.sources.iter();
        let has_caught_up = sources.all(|it| map.has_caught_up(own, |id| it.last_epoch(id)));
        let (stage, phase) = match self.stage {
            Stage::Waiting if is_awaited && self.has_imported(map) => return,
            Stage::Waiting if has_caught_up => (Stage::Sessions, Some(ImportPhase::Sessions)),
            Stage::Waiting if is_awaited => (
                Stage::Provisional(map.last_loss()),
                Some(ImportPhase::Sessions),
            ),
            Stage::Provisional(loss) => {
                self.covered = Some(loss);
                (Stage::Waiting, None)
            }
            Stage::Sessions => (Stage::SessionsCommitted, None),
            Stage::SessionsCommitted if has_caught_up => {
                (Stage::Messages, Some(ImportPhase::Messages))
            }
            Stage::Waiting | Stage::SessionsCommitted => return,
            Stage::Messages => {
                self.sources.clear();
                (Stage::Waiting, None)
            }
        };
        self.stage = stage;
        if let Some(phase) = phase {
            for source in &self.sources {
                self.chunks.extend(read(source, phase, map, context));
            }
        }
        let (name, chunks) = (label(own.node), self.chunks.len());
        context.log(format_args!("n{name} import: {stage:?}, {chunks} chunks"));
    }
}

/// Cuts the items that the partitions of `map` need into short chunks.
fn read(
    source: &SetAside,
    phase: ImportPhase,
    map: &PartitionMap,
    context: &mut Context,
) -> Vec<(PartitionId, Vec<u8>)> {
    let mut intact = map.intact_partitions(|it| source.last_epoch(it));
    if context.injects(ReplicatedDefect::IntactPartitionsImported) {
        intact.clear();
    }
    let reader = ImportReader {
        source: &source.records,
        name: b"map",
        logs: &source.logs,
        is_incomplete: true,
    };
    let mut chunks = Vec::<(PartitionId, Vec<u8>)>::new();
    let Ok(damaged) = reader.items(phase, &mut |from, item| {
        let partition = PartitionId(from.expect("only partitions are set aside"));
        if intact.contains(&partition.0) {
            context.stats.skipped_items += 1;
            return Ok(());
        }
        context.stats.imported_items += 1;
        // A delivery keeps its packet ID only in the chunk that creates its session.
        let is_in_flight =
            matches!(&item.record, ImportRecord::Entry(_, it) if it.queued.packet_id.is_some());
        if chunks.last().is_none_or(|it| it.0 != partition)
            || !is_in_flight && context.damage_rng.chance(30)
        {
            chunks.push((partition, Vec::new()));
        }
        let (_, chunk) = chunks.last_mut().expect("it has been added");
        item.encode(WallClock::default(), chunk);
        Ok(())
    });
    context.log(format_args!(
        "an import skips {damaged} damaged records, and partitions {intact:?}"
    ));
    chunks
}

impl World {
    /// Takes the due chunks to the leaders, and their replies back.
    pub(super) fn run_imports(&mut self) {
        let (now, mut requests, mut replies) = (self.context.now, Vec::new(), Vec::new());
        for node in self.nodes.iter_mut().flatten() {
            replies.extend(take(&mut node.machine.hook.replies));
            if let Some(map) = node.map.as_deref()
                && now >= node.paused_until
                && let Some((id, input)) =
                    node.importer
                        .poll(map, node.process.member, &mut self.context)
            {
                let leader = map.partition(id).and_then(|it| it.leader);
                requests.push((node.process, leader, id, input));
            }
        }
        for (from, leader, partition, input) in requests {
            let node = leader.and_then(|it| running(&mut self.nodes, it.member));
            if let Some(node) = node.filter(|it| self.network.reaches(from, it.process)) {
                let shard = partition.shard(node.shards.len());
                node.machine
                    .input(shard, Input::Control(Box::new(input)), now);
            } else if let Some(node) = running(&mut self.nodes, from.member) {
                node.importer.handle_reply(false, &mut self.context);
            }
        }
        for (id, is_committed) in replies {
            let mut nodes = self.nodes.iter_mut().flatten();
            if let Some(node) = nodes.find(|it| it.importer.request == Some(id)) {
                node.importer.handle_reply(is_committed, &mut self.context);
            }
        }
    }
}
