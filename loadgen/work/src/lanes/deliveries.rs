//! Remaps the broker's packet ids, which may collide across lanes (QUIC streams).

use std::collections::BTreeMap;

/// Incoming in-flight messages.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// Maps the client-side id to the lane and original id.
    routes: BTreeMap<u16, (usize, u16)>,
    /// Replacement ids, by lane and original id.
    renamed: BTreeMap<(usize, u16), u16>,
}

impl Deliveries {
    /// Returns the client-side id for id `original_id` on `lane`; `None` if no id is free.
    pub(super) fn client_side_id(&mut self, lane: usize, original_id: u16) -> Option<u16> {
        let route = (lane, original_id);
        if let Some(id) = self.renamed.get(&route) {
            return Some(*id);
        }
        let mut id = original_id;
        if self
            .routes
            .get(&original_id)
            .is_some_and(|other| *other != route)
        {
            // Brokers allocate ids in ascending order, so search from the top.
            let mut free = (1..=u16::MAX).rev();
            id = free.find(|id| !self.routes.contains_key(id))?;
            self.renamed.insert(route, id);
        }
        self.routes.insert(id, route);
        Some(id)
    }

    /// Returns the lane and original id for an acknowledgement, or lane 0 for an unknown id. Frees
    /// the id if `is_last`.
    pub(super) fn route(&mut self, id: u16, is_last: bool) -> (usize, u16) {
        let route = if is_last {
            self.routes.remove(&id)
        } else {
            self.routes.get(&id).copied()
        };
        let route = route.unwrap_or((0, id));
        if is_last {
            self.renamed.remove(&route);
        }
        route
    }
}
