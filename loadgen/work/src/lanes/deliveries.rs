//! Remaps the broker's packet ids, which may collide across lanes.

use std::collections::BTreeMap;

/// Incoming in-flight messages.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// Maps the client-side id to the lane and original id.
    places: BTreeMap<u16, (usize, u16)>,
    /// Replacement ids, by lane and original id.
    renamed: BTreeMap<(usize, u16), u16>,
}

impl Deliveries {
    /// Returns the client-side id for id `given` on `lane`; `None` if no id is free.
    pub(super) fn name(&mut self, lane: usize, given: u16) -> Option<u16> {
        let place = (lane, given);
        if let Some(id) = self.renamed.get(&place) {
            return Some(*id);
        }
        let mut id = given;
        if self.places.get(&given).is_some_and(|other| *other != place) {
            // Brokers allocate ids in ascending order, so search from the top.
            let mut free = (1..=u16::MAX).rev();
            id = free.find(|id| !self.places.contains_key(id))?;
            self.renamed.insert(place, id);
        }
        self.places.insert(id, place);
        Some(id)
    }

    /// Returns the lane and original id for an acknowledgement, or lane 0 for an unknown id. Frees
    /// the id if `is_last`.
    pub(super) fn place(&mut self, id: u16, is_last: bool) -> (usize, u16) {
        let place = if is_last {
            self.places.remove(&id)
        } else {
            self.places.get(&id).copied()
        };
        let place = place.unwrap_or((0, id));
        if is_last {
            self.renamed.remove(&place);
        }
        place
    }
}
