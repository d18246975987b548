//! Damages stores in place: each loses a range of keys, as it does with an unreadable block.

use std::sync::Arc;

use cluster_link::NodeId;
use shard_replication::PartitionId;
use store_memory::{Image, Rng};
use store_model::{Family, Number, Sink as _};
use wire_message::Instant;

use super::context::{label, machine_index};
use super::logs::Logs;
use super::world::World;

/// The families that damage hits, with repetitions as weights.
const FAMILIES: [Family; 10] = [
    Family::Bodies,
    Family::Flight,
    Family::Log,
    Family::Log,
    Family::Outbox,
    Family::Queue,
    Family::Queue,
    Family::Retained,
    Family::Sessions,
    Family::Sessions,
];

/// The families in which a queued message has a record that it needs.
const MESSAGE_FAMILIES: [Family; 3] = [Family::Bodies, Family::Queue, Family::Sessions];

/// The keys of a family from the first up to, but excluding, the second.
type KeyRange<'a> = (Family, &'a [u8], &'a [u8]);

impl World {
    /// Takes up to half of a family from one store. Unless the node `keeps` the store, it is emptied and refilled.
    pub(super) fn damage(&mut self, target: usize, restart_at: Instant, keeps: bool) {
        self.crash(target, restart_at);
        let mut image = self.hosts[target].persisted.image();
        let rng = &mut self.context.damage_rng;
        let family = rng.pick(&FAMILIES);
        let keys = keys_between(&image, (family, &[][..], &[u8::MAX; 9][..]));
        let length = rng.up_to(keys.len() / 2);
        if length > 0 {
            let first = rng.below(keys.len() - length);
            let range = (family, &keys[first][..], &keys[first + length][..]);
            self.lose(target, &mut image, range);
        }
        let former = self.restart_damaged(target, keeps.then_some(image));
        // What the disk has synced so far still counts as a copy at the time.
        let node = self.hosts[target].process.member.node;
        self.oracle.logs.rename(node, former);
        if !keeps || family == Family::Retained {
            self.oracle.retained.rename(node, former);
        }
    }

    /// Damages every copy of every partition, each in another range. All replicas must be in sync.
    ///
    /// Each session and each of its messages stays readable on some copy, so nothing may be lost.
    pub(super) fn damage_all_copies(&mut self) {
        let mut images = Vec::new();
        for machine in 0..self.hosts.len() {
            let restart_at = self.context.after(1, 2500);
            self.crash(machine, restart_at);
            images.push(self.hosts[machine].persisted.image());
        }
        let map = Arc::clone(self.consensus.map());
        for (id, partition) in map.partitions() {
            let mut machines: Vec<_> = partition.isr.iter().copied().map(machine_index).collect();
            let first = self.context.damage_rng.below(machines.len());
            machines.rotate_left(first);
            self.damage_partition(id, &machines, &mut images);
        }
        for (machine, image) in images.into_iter().enumerate() {
            self.restart_damaged(machine, Some(image));
        }
        self.oracle.logs = Logs::default();
    }

    /// Gives each copy a slice of one family, which it either loses, or is the only one to keep.
    fn damage_partition(&mut self, id: PartitionId, machines: &[usize], images: &mut [Image]) {
        let rng = &mut self.context.damage_rng;
        let (family, second) = (rng.pick(&FAMILIES), rng.pick(&MESSAGE_FAMILIES));
        let (keeps_slice, [start, end]) = (rng.chance(500), bounds(family, id));
        let mut keys = keys_between(&images[machines[0]], (family, &start[..], &end[..]));
        if keeps_slice && family == Family::Sessions {
            // A subscription can be read only beside the record of its session.
            for key in &mut keys {
                key.truncate(8);
            }
        }
        let cuts = cut(&keys, [&start[..], &end[..]], machines.len(), rng);
        for (index, machine) in machines.iter().copied().enumerate() {
            let (image, from, to) = (&mut images[machine], &cuts[index][..], &cuts[index + 1][..]);
            if keeps_slice {
                self.lose(machine, image, (family, &start[..], from));
                self.lose(machine, image, (family, to, &end[..]));
            } else if index == 0 && second != family {
                let [first, last] = bounds(second, id);
                self.lose(machine, image, (second, &first[..], &last[..]));
            } else {
                self.lose(machine, image, (family, from, to));
            }
        }
    }

    fn lose(&mut self, machine: usize, image: &mut Image, (family, start, end): KeyRange<'_>) {
        let (name, before) = (label(self.hosts[machine].process.member.node), image.len());
        image.delete_range(family, start, end);
        let count = before - image.len();
        self.context.stats.lost_records += count as u64;
        self.context.log(format_args!(
            "n{name} loses {count} records of {family:?} from {start:x?} to {end:x?}"
        ));
    }

    /// Prepares the next start of a node with what is `kept` of its store. Returns a name for its former disk.
    fn restart_damaged(&mut self, machine: usize, kept: Option<Image>) -> NodeId {
        let (host, stats) = (&mut self.hosts[machine], &mut self.context.stats);
        stats.damaged_stores += 1;
        stats.kept_stores += u64::from(kept.is_some());
        host.persisted.repair(kept);
        self.consensus.damaged.push(host.process.member);
        self.may_lose_disk = false;
        NodeId(u128::from(stats.damaged_stores).to_be_bytes())
    }
}

fn keys_between(image: &Image, (family, start, end): KeyRange<'_>) -> Vec<Vec<u8>> {
    let keys = image.prefixed(family, &[]).map(|(key, _)| key);
    keys.filter(|key| (start..end).contains(key))
        .map(<[u8]>::to_vec)
        .collect()
}

/// The first key of a partition in a family, and the first one after it.
fn bounds(family: Family, partition: PartitionId) -> [Vec<u8>; 2] {
    [partition.0, partition.0 + 1].map(|it| {
        if family == Family::Log {
            it.to_be_bytes().to_vec()
        } else {
            Number(0).in_partition(it).0.to_be_bytes().to_vec()
        }
    })
}

/// The bounds of `count` adjacent slices of a range, which is cut at some of its `keys`.
fn cut(keys: &[Vec<u8>], range: [&[u8]; 2], count: usize, rng: &mut Rng) -> Vec<Vec<u8>> {
    let mut cuts = vec![range[0].to_vec(), range[1].to_vec()];
    for _ in 1..count {
        let key = keys.get(rng.up_to(keys.len()));
        cuts.push(key.map_or(range[1], Vec::as_slice).to_vec());
    }
    cuts.sort();
    cuts
}
