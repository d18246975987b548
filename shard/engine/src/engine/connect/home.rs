//! Placement: a client's ID, the home shard that the ID selects, and the handover to that shard.

use shard_session::Negotiated;
use wire_message::{ClientId, Placement, ShardId};
use wire_mqtt::Connect;

use crate::access::TransportInfo;
use crate::clients::Wait;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{Handover, Output, Outputs};
use crate::key::ConnectionKey;

impl Engine {
    /// Moves a connection towards its session. Returns `None` if its CONNECT runs on this shard.
    pub(super) fn relocate(
        &mut self,
        key: ConnectionKey,
        client: &ClientId,
        (connect, negotiated): (&Connect<'_>, &Negotiated<'_>),
        out: &mut Outputs,
    ) -> Option<Step> {
        if self.auth_handler().is_held(key) {
            return None;
        }
        if self.cluster.is_replicated() {
            return self.place_in_cluster(key, client, (connect, negotiated), out);
        }
        let home = self.home_of_client(client.as_str());
        (home != self.info.shard).then(|| self.hand_over_to_home(key, home, out))
    }

    /// Hands the connection over to the shard where its session lives.
    pub(crate) fn hand_over_to_home(
        &mut self,
        key: ConnectionKey,
        home: ShardId,
        out: &mut Outputs,
    ) -> Step {
        if !self.rings.has_room_for_handover(home) {
            self.rings.wait(home, key);
            self.clients.park(key, Wait::Room);
            return Step::Parked;
        }
        let Some(connection) = self.clients.remove_connection(key) else {
            return Step::Gone;
        };
        self.rings.take_slot(home);
        let pending = connection.pending.map_or_default(|pending| *pending);
        let handover = Box::new(Handover {
            listener: connection.listener,
            peer: connection.peer.into(),
            accepted_at: connection.accepted_at,
            transport_info: pending.transport_info,
            process: pending.process,
            certificate: pending.certificate,
            tls: connection.tls,
            partition: pending.partition,
            is_redirected: pending.is_redirected,
            granted: pending.authenticated.and_then(Result::ok),
        });
        out.actions.push(Output::HandOver {
            connection: key,
            to: home,
            handover,
        });
        Step::Gone
    }

    /// The connection of a client, if it is connected to this shard.
    #[must_use]
    pub fn connection_of_client(&self, client: &str) -> Option<ConnectionKey> {
        let Some(session) = self.clients.find(client) else {
            // Only the leader knows the tenant of a proxied client.
            return self
                .cluster
                .proxied_devices(client)
                .pop()
                .filter(|_| self.placement() == Placement::ById);
        };
        self.clients.sessions.get(session)?.connection
    }

    /// This shard's connections with the tenant-local client ID `client`, across all tenants.
    pub fn connections_in_tenants(&self, client: &str) -> impl Iterator<Item = ConnectionKey> {
        let sessions = self.clients.find_in_tenants(client);
        sessions
            .filter_map(|session| session.connection)
            .chain(self.cluster.proxied_devices(client))
    }

    /// The shard that has the session of a client ID.
    #[must_use]
    pub fn home_of_client(&self, client: &str) -> ShardId {
        if let Some(partition) = self.cluster.partition_of(client) {
            return partition.shard(self.info.shards);
        }
        self.placement()
            .home(client, self.info.shards, self.info.seed)
    }

    /// The strategy that assigns sessions to shards.
    #[must_use]
    pub fn placement(&self) -> Placement {
        self.clients.settings.placement()
    }

    /// Chooses the client ID from, in order: the authenticator, the transport, CONNECT, or a
    /// generated one.
    pub(super) fn client_id(
        &mut self,
        key: ConnectionKey,
        transport_info: Option<&TransportInfo>,
        negotiated: &Negotiated<'_>,
    ) -> ClientId {
        let from_transport =
            transport_info.and_then(|transport_info| transport_info.client_id.as_deref());
        let granted = self.clients.granted_at(key);
        let given = granted.and_then(|granted| granted.client_id());
        match given.or(from_transport).or(negotiated.client_id) {
            Some(id) => ClientId::new(id),
            None => self.assigned_client_id(key),
        }
    }

    /// Generates an ID for a client that sent none, [v5 3.1.3-6]: one that hashes to this shard.
    fn assigned_client_id(&mut self, key: ConnectionKey) -> ClientId {
        let placement = self.placement();
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return ClientId::new("");
        };
        let (info, random) = (&self.info, &mut self.rng);
        let placed_for = connection.pending_mut().partition;
        let is_here = |id: &str| {
            let in_cluster = self.cluster.stays_here(id, placed_for);
            in_cluster.unwrap_or_else(|| placement.home(id, info.shards, info.seed) == info.shard)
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
