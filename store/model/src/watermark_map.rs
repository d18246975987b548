//! Translates a shard's durable batches into watermarks for other shards.

use std::collections::VecDeque;

use crate::Sequence;

/// Maps positions in one sender's ring to the batches that hold their writes.
///
/// The sender numbers its ring messages from 1. Once the last [`Sequence`] that a message wrote to is durable, its
/// position is reported to the sender as a cumulative watermark.
#[derive(Debug, Default)]
pub struct WatermarkMap {
    /// Ring positions and the batches that they await, both ascending; at most one per batch.
    marks: VecDeque<(u64, Sequence)>,
    durable: Sequence,
    /// The last watermark reported to the sender.
    reported: u64,
    /// The current watermark.
    watermark: u64,
}

impl WatermarkMap {
    /// An empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that messages up to `entry` are processed, with their writes in batches up to `sequence`, which may
    /// still be open.
    pub fn processed(&mut self, entry: u64, sequence: Sequence) {
        if sequence <= self.durable {
            self.watermark = entry;
            return;
        }
        match self.marks.back_mut() {
            Some((last, wanted)) if *wanted == sequence => *last = entry,
            Some(_) | None => self.marks.push_back((entry, sequence)),
        }
    }

    /// Batches of this shard up to `through` are durable.
    pub fn durable(&mut self, through: Sequence) {
        self.durable = self.durable.max(through);
        while let Some((entry, wanted)) = self.marks.front()
            && *wanted <= through
        {
            self.watermark = *entry;
            self.marks.pop_front();
        }
    }

    /// The watermark to report to the sender, if it has advanced since the last call.
    pub fn take_update(&mut self) -> Option<u64> {
        if self.watermark == self.reported {
            return None;
        }
        self.reported = self.watermark;
        Some(self.reported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watermark_is_reported_once_when_its_batch_is_durable() {
        let mut watermark_map = WatermarkMap::new();
        watermark_map.processed(1, Sequence(5));
        watermark_map.processed(2, Sequence(5));
        watermark_map.processed(3, Sequence(6));
        assert_eq!(watermark_map.take_update(), None);
        watermark_map.durable(Sequence(4));
        assert_eq!(watermark_map.take_update(), None);
        watermark_map.durable(Sequence(5));
        assert_eq!(
            (watermark_map.take_update(), watermark_map.take_update()),
            (Some(2), None)
        );
        watermark_map.durable(Sequence(9));
        assert_eq!(watermark_map.take_update(), Some(3));
    }

    #[test]
    fn an_entry_that_writes_nothing_waits_for_those_before_it_only() {
        let mut watermark_map = WatermarkMap::new();
        watermark_map.processed(1, Sequence(0));
        assert_eq!(watermark_map.take_update(), Some(1));
        watermark_map.processed(2, Sequence(1));
        watermark_map.processed(3, Sequence(1));
        assert_eq!(watermark_map.take_update(), None);
        watermark_map.durable(Sequence(1));
        assert_eq!(watermark_map.take_update(), Some(3));
        watermark_map.processed(4, Sequence(1));
        assert_eq!(watermark_map.take_update(), Some(4));
    }
}
