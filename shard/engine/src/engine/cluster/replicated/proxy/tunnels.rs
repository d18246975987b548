//! The leader's ends of streams: input buffers, and the conversion of outputs to frames.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use shard_replication::{Channels, Endpoint};

use super::codec::{Response, Stream};
use super::payloads::HeldOutput;
use crate::engine::cluster::replicated::limits::PROXY_WINDOW_BYTES;
use crate::interface::{Output, Outputs};
use crate::key::ConnectionKey;

/// The tunneled connections of a shard.
///
/// An entry lasts until its [`Output::Close`] is diverted, so that the driver never sees its key.
#[derive(Debug, Default)]
pub(super) struct Tunnels {
    by_key: BTreeMap<ConnectionKey, Tunnel>,
    by_stream: BTreeMap<Stream, ConnectionKey>,
    /// The connections to feed at the end of the turn.
    pub(super) ready: BTreeSet<ConnectionKey>,
    pub(super) held: HeldOutput,
}

/// A connection whose transport is on another node.
#[derive(Debug, Default)]
pub(super) struct Tunnel {
    /// `None` once the stream has ended.
    stream: Option<Stream>,
    pub(super) unread: BytesMut,
    /// Consumed bytes for which no credit was returned yet. `None` until CONNECT is consumed.
    uncredited: Option<u32>,
    /// Whether it waits for [`Output::Resume`].
    pub(super) is_paused: bool,
    /// Whether the transport has closed, so that nothing follows `unread`.
    pub(super) is_finished: bool,
    /// Whether the cluster has closed the transport, or has lost it with its node.
    pub(super) is_interrupted: bool,
}

impl Tunnels {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn insert(&mut self, key: ConnectionKey, stream: Stream, connect: &[u8]) {
        let tunnel = Tunnel {
            stream: Some(stream),
            unread: connect.into(),
            ..Tunnel::default()
        };
        self.by_key.insert(key, tunnel);
        self.by_stream.insert(stream, key);
    }

    pub(super) fn contains(&self, key: ConnectionKey) -> bool {
        self.by_key.contains_key(&key)
    }

    pub(super) fn get_mut(&mut self, key: ConnectionKey) -> Option<&mut Tunnel> {
        self.by_key.get_mut(&key)
    }

    pub(super) fn find(&mut self, stream: Stream) -> Option<(ConnectionKey, &mut Tunnel)> {
        let key = *self.by_stream.get(&stream)?;
        Some((key, self.by_key.get_mut(&key)?))
    }

    pub(super) fn is_interrupted(&self, key: ConnectionKey) -> bool {
        self.by_key.get(&key).is_some_and(|it| it.is_interrupted)
    }

    /// Ends the streams of a closed channel and drops their input. Returns their connections.
    pub(super) fn detach_channel(&mut self, peer: Endpoint) -> Vec<ConnectionKey> {
        self.held.forget_channel(peer);
        let streams = Stream { peer, id: 0 }..=Stream { peer, id: u64::MAX };
        let keys: Vec<_> = self.by_stream.range(streams).map(|(_, key)| *key).collect();
        for key in &keys {
            self.detach(*key);
            if let Some(tunnel) = self.by_key.get_mut(key) {
                tunnel.is_interrupted |= !tunnel.is_finished;
                tunnel.unread.clear();
            }
        }
        keys
    }

    /// Ends a connection's stream. Its remaining outputs are dropped.
    pub(super) fn detach(&mut self, key: ConnectionKey) -> Option<Stream> {
        let stream = self.by_key.get_mut(&key)?.stream.take()?;
        self.by_stream.remove(&stream);
        Some(stream)
    }

    /// Performs the actions for tunneled connections, and removes them.
    pub(super) fn divert(&mut self, channels: &mut Channels, out: &mut Outputs) {
        if self.by_key.is_empty() {
            return;
        }
        let mut closed = Vec::new();
        // The parts of a packet are adjacent, so a run of sends consists of whole packets.
        let is_run = |a: &Output, b: &Output| is_send(a) && is_send(b) && target(a) == target(b);
        for run in out.actions.chunk_by(is_run) {
            let Some(key) = target(&run[0]) else { continue };
            let Some(tunnel) = self.by_key.get_mut(&key) else {
                continue;
            };
            if let Output::Close { got_disconnect, .. } = run[0] {
                closed.push(key);
                if let Some(stream) = self.detach(key) {
                    self.held.close(stream, got_disconnect, channels);
                }
            } else if matches!(run[0], Output::Resume { .. }) {
                tunnel.is_paused = false;
                self.ready.insert(key);
            } else if let Some(stream) = tunnel.stream {
                self.held.send(stream, run, &out.bytes, channels);
            }
        }
        out.actions
            .retain(|action| target(action).is_none_or(|key| !self.contains(key)));
        for key in closed {
            self.by_key.remove(&key);
        }
    }
}

impl Tunnel {
    /// Whether its CONNECT is consumed.
    pub(super) const fn is_accepted(&self) -> bool {
        self.uncredited.is_some()
    }

    pub(super) fn respond(&self, response: &Response<'_>, channels: &mut Channels) {
        if let Some(stream) = self.stream {
            stream.respond(response, channels);
        }
    }

    /// Acknowledges consumed packets: CONNECT at once, and the others after half a window.
    pub(super) fn acknowledge(&mut self, bytes: u32, channels: &mut Channels) {
        let response = match &mut self.uncredited {
            None if bytes == 0 => return,
            None => Response::Accepted,
            Some(uncredited) => {
                *uncredited += bytes;
                if *uncredited < PROXY_WINDOW_BYTES / 2 {
                    return;
                }
                Response::Credit(*uncredited)
            }
        };
        self.uncredited = Some(0);
        self.respond(&response, channels);
    }
}

const fn is_send(action: &Output) -> bool {
    matches!(action, Output::Send { .. } | Output::SendPayload { .. })
}

/// The connection of an action that can concern a tunneled one, which is never handed over.
const fn target(action: &Output) -> Option<ConnectionKey> {
    if let Output::Close { connection, .. }
    | Output::Resume { connection }
    | Output::Send { connection, .. }
    | Output::SendPayload { connection, .. } = action
    {
        Some(*connection)
    } else {
        None
    }
}
