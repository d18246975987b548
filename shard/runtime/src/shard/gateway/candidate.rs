//! A peer's candidate: a second engine connection that authenticates its next CONNECT. The engine holds that
//! CONNECT, without touching any session, until the candidate is promoted.

use shard_engine::{ConnectionKey, Input};

use crate::gateway::{Candidate, PeerKey};
use crate::shard::Shard;

impl Shard {
    /// Starts authenticating `connect`, replacing the peer's previous candidate.
    pub(super) fn begin_candidate(&mut self, key: PeerKey, connect: &[u8]) {
        self.close_candidate(key);
        let connection = self.open_connection(key);
        if let Some(peer) = self.state.gateways.peers.get_mut(key) {
            peer.candidate = Some(Box::new(Candidate::new(connection, connect)));
        }
        if let Some(connection) = connection {
            self.engine.set_held(connection, true);
            self.attach_peer(connection, Some(key));
            self.pass_mqtt(connection, connect);
        }
    }

    /// Passes a new authentication result, if there is one, to the translator.
    pub(super) fn report_candidate_result(&mut self, key: PeerKey) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let Some(candidate) = &mut peer.candidate else {
            return;
        };
        let bytes = u32::try_from(candidate.staged.len()).unwrap_or(u32::MAX);
        let (connection, verdict) = (candidate.connection, candidate.take_verdict());
        match connection {
            Some(connection) if bytes > 0 => self.handle_input(Input::Sent { connection, bytes }),
            Some(_) => {}
            None => peer.candidate = None,
        }
        if let Some(reason) = verdict {
            self.call_peer(key, |translator, context| {
                translator.authenticated(reason, context);
            });
        }
    }

    /// Releases and returns the candidate's connection if `mqtt` has the credentials that it authenticated.
    pub(super) fn promote_candidate(&mut self, key: PeerKey, mqtt: &[u8]) -> Option<ConnectionKey> {
        let peer = self.state.gateways.peers.get_mut(key)?;
        let connection = peer.candidate.take_if(|it| it.covers(mqtt))?.connection?;
        self.engine.set_held(connection, false);
        self.drop_held_connect(connection);
        Some(connection)
    }

    /// Closes the candidate's connection. A translator that awaits the result is notified from its timer.
    pub(super) fn close_candidate(&mut self, key: PeerKey) {
        let peer = self.state.gateways.peers.get_mut(key);
        let candidate = peer.and_then(|peer| peer.candidate.as_mut());
        if let Some(connection) = candidate.and_then(|it| it.connection.take()) {
            self.drop_held_connect(connection);
            self.close_after_input(connection);
        }
    }

    fn drop_held_connect(&mut self, connection: ConnectionKey) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            (io.unread, io.paused, io.refeed) = (None, false, false);
        }
    }
}
