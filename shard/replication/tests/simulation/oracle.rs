//! The safety properties of one partition.

use bytes::Bytes;
use cluster_link::NodeId;
use shard_replication::{Entry, Partition};

use super::disk::{Contents, length};

#[derive(Default)]
pub(super) struct Oracle {
    /// Every entry that any replica has applied.
    pub(super) committed: Vec<Entry>,
    pub(super) acknowledgements: u64,
    /// Destroyed disks. One may have acknowledged an entry just before, which its leader cannot know.
    pub(super) destroyed: Vec<Contents>,
}

impl Oracle {
    pub(super) fn applied(&mut self, first: u64, entries: &[Entry]) {
        for (position, entry) in (length(first - 1)..).zip(entries) {
            if position == self.committed.len() {
                self.committed.push(entry.clone());
            }
            assert_eq!(
                self.committed[position], *entry,
                "replicas apply equal entries"
            );
        }
    }

    pub(super) fn acknowledged(&mut self, index: u64, data: &Bytes) {
        let entry = &self.committed[length(index - 1)];
        assert_eq!(
            entry.data, data,
            "the acknowledged entry is the committed one"
        );
        self.acknowledgements += 1;
    }

    /// Checks the latest commit against the synced contents of all disks, and against the latest map.
    /// `unreported` is a node that has lost data without the map knowing.
    pub(super) fn check<'a>(
        &self,
        partition: &Partition,
        disks: impl Iterator<Item = (NodeId, &'a Contents)>,
        unreported: Option<NodeId>,
    ) {
        let Some(last) = self.committed.last() else {
            return;
        };
        let has_it = |disk: &Contents| disk.log.get(self.committed.len() - 1) == Some(last);
        let mut copies = 0;
        for (node, disk) in disks {
            let is_eligible = partition.isr.contains(&node) && Some(node) != unreported;
            assert!(
                has_it(disk) || !is_eligible,
                "in-sync replicas have all commits"
            );
            copies += usize::from(has_it(disk));
        }
        assert!(copies >= 1, "no committed entry is lost");
        assert!(
            copies >= 2 || self.destroyed.iter().any(has_it),
            "a commit needs two disks"
        );
    }
}
