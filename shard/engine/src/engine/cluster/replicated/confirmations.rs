//! Confirming to other nodes that their messages are committed here: the receiving side of `producer.rs`.

use std::collections::{BTreeMap, VecDeque};

use cluster_link::link::DeliveryTag;

use crate::key::InboundLinkKey;
use crate::persistence::{Persistence, Watermarks};

/// Transmissions from other nodes that wait for their commit here. Bounded by what the producers keep.
///
/// They are confirmed apart from the link's frames, so that a stalled commit does not hold up messages for clean sessions.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    by_link: BTreeMap<InboundLinkKey, VecDeque<(DeliveryTag, Watermarks)>>,
}

impl Confirmations {
    pub(super) fn push(&mut self, link: InboundLinkKey, tag: DeliveryTag, waits: Watermarks) {
        let queue = self.by_link.entry(link).or_default();
        queue.pop_back_if(|(_, last)| *last == waits);
        queue.push_back((tag, waits));
    }

    /// Takes the last committed transmission of each link.
    pub(super) fn take_committed(
        &mut self,
        store: &Persistence,
    ) -> Vec<(InboundLinkKey, DeliveryTag)> {
        let committed = self.by_link.iter_mut().filter_map(|(link, queue)| {
            let done = core::iter::from_fn(|| {
                queue.pop_front_if(|(_, waits)| store.unmet(waits).is_none())
            });
            Some((*link, done.last()?.0))
        });
        let committed = committed.collect();
        self.by_link.retain(|_, queue| !queue.is_empty());
        committed
    }

    pub(super) fn is_idle(&self) -> bool {
        self.by_link.is_empty()
    }
}
