//! The client ID of a new connection.

use shard_session::Negotiated;
use wire_message::ClientId;

use crate::access::TransportInfo;
use crate::engine::Engine;
use crate::key::ConnectionKey;

impl Engine {
    /// Chooses the client ID from, in order: the authenticator, the transport, CONNECT, or a
    /// generated one.
    pub(super) fn client_id(
        &mut self,
        key: ConnectionKey,
        transport_info: Option<&TransportInfo>,
        terms: &Negotiated<'_>,
    ) -> ClientId {
        let introduced =
            transport_info.and_then(|transport_info| transport_info.client_id.as_deref());
        let granted = self.clients.granted_at(key);
        let given = granted.and_then(|granted| granted.client_id());
        match given.or(introduced).or(terms.client_id) {
            Some(id) => ClientId::new(id),
            None => self.assigned_client_id(key),
        }
    }

    /// An id for a client that brought none, [v5 3.1.3-6]: one that hashes to this shard.
    fn assigned_client_id(&mut self, key: ConnectionKey) -> ClientId {
        let placement = self.placement();
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return ClientId::new("");
        };
        let (place, random) = (&self.info, &mut self.rng);
        let (replicated, expected) = (&self.cluster.replicated, connection.pending_mut().partition);
        let is_here = |id: &str| match (replicated, expected) {
            (None, _) => placement.home(id, place.shards, place.seed) == place.shard,
            (Some(state), None) => state.partition_of(id).shard(place.shards) == place.shard,
            (Some(state), Some(expected)) => state.partition_of(id) == expected,
        };
        let assign = || loop {
            let id = format!("auto-{:016x}{:016x}", random.next(), random.next());
            if is_here(&id) {
                return ClientId::new(&id);
            }
        };
        let assigned = &mut connection.pending_mut().client;
        assigned.get_or_insert_with(assign).clone()
    }
}
