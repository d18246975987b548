//! Bringing a connection and its session together.

use shard_session::Negotiated;
use wire_message::{ClientId, ShardId};
use wire_mqtt::Connect;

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
        (connect, terms): (&Connect<'_>, &Negotiated<'_>),
        out: &mut Outputs,
    ) -> Option<Step> {
        if self.is_held(key) {
            return None;
        }
        if self.cluster.is_replicated() {
            // Enhanced authentication consumes the CONNECT, which could then not be proxied.
            let is_clean = terms.clean_start
                && !terms.session_expiry.outlives_connection()
                && connect.properties.authentication_method.is_none();
            return self.place_connect(key, client, is_clean, out);
        }
        let home = self.home_of_client(client.as_str());
        (home != self.info.shard).then(|| self.send_home(key, home, out))
    }

    /// Hands the connection over to the shard where its session lives.
    pub(crate) fn send_home(
        &mut self,
        key: ConnectionKey,
        home: ShardId,
        out: &mut Outputs,
    ) -> Step {
        if !self.rings.has_room_for_handover(home) {
            self.rings.wait(home, key);
            self.park(key, Wait::Room);
            return Step::Parked;
        }
        let Some(connection) = self.clients.connections.remove(key) else {
            return Step::Gone;
        };
        self.rings.take_slot(home);
        let pending = connection
            .pending
            .map(|pending| *pending)
            .unwrap_or_default();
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
}
