//! The held connection on which a peer's next CONNECT is authenticated before it has any effect.

use shard_engine::{ConnectionKey, Input};

use crate::gateway::{Candidate, PeerKey};
use crate::shard::Shard;

impl Shard {
    /// Has the engine authenticate `connect`, in place of the peer's previous candidate.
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

    /// Tells the translator the verdict on its candidate, if there is a new one.
    pub(super) fn settle_candidate(&mut self, key: PeerKey) {
        let Some(peer) = self.state.gateways.peers.get_mut(key) else {
            return;
        };
        let Some(candidate) = &mut peer.candidate else {
            return;
        };
        let bytes = u32::try_from(candidate.staged.len()).unwrap_or(u32::MAX);
        let (connection, verdict) = (candidate.connection, candidate.take_verdict());
        match connection {
            Some(connection) if bytes > 0 => self.tell(Input::Sent { connection, bytes }),
            Some(_) => {}
            None => peer.candidate = None,
        }
        if let Some(reason) = verdict {
            self.call_peer(key, |translator, context| {
                translator.authenticated(reason, context);
            });
        }
    }

    /// The candidate's connection, ready for `mqtt`, if that has the credentials which it has proved.
    pub(super) fn promote_candidate(&mut self, key: PeerKey, mqtt: &[u8]) -> Option<ConnectionKey> {
        let peer = self.state.gateways.peers.get_mut(key)?;
        let connection = peer.candidate.take_if(|it| it.covers(mqtt))?.connection?;
        self.engine.set_held(connection, false);
        self.drop_held_connect(connection);
        Some(connection)
    }

    /// Ends the candidate's connection. A translator that waits for the verdict is told by its timer.
    pub(super) fn close_candidate(&mut self, key: PeerKey) {
        let peer = self.state.gateways.peers.get_mut(key);
        let candidate = peer.and_then(|peer| peer.candidate.as_mut());
        if let Some(connection) = candidate.and_then(|it| it.connection.take()) {
            self.drop_held_connect(connection);
            self.abandon(connection);
        }
    }

    fn drop_held_connect(&mut self, connection: ConnectionKey) {
        if let Some(io) = self.state.connections.get_mut(connection) {
            (io.unread, io.paused, io.refeed) = (None, false, false);
        }
    }
}
