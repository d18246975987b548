//! Moves the bytes of a client through the pipes of a standalone run.

use wire_mqtt::{Frame, Packet, Side, Version, frame};

use crate::client::Connection;
use crate::context::SimContext;
use crate::links::LinkId;
use crate::violation::{Checked, Violation};

/// A connection that the client abandoned and the broker has not closed yet.
#[derive(Debug)]
pub(super) struct AbandonedConnection {
    pub(super) connection: Connection,
    /// Whether the client sent DISCONNECT.
    pub(super) sent_disconnect: bool,
    is_at_end: bool,
    received: Vec<u8>,
}

impl AbandonedConnection {
    /// A connection that the client does not use any more.
    pub(super) const fn new(
        connection: Connection,
        received: Vec<u8>,
        sent_disconnect: bool,
    ) -> Self {
        Self {
            connection,
            sent_disconnect,
            is_at_end: false,
            received,
        }
    }

    /// Flushes the remaining bytes and watches for DISCONNECT.
    pub(super) fn act(&mut self, version: Version, context: &mut SimContext) -> Checked {
        flush(&mut self.connection, context);
        self.is_at_end = read(self.connection.link, &mut self.received, context);
        while let Ok(Frame::Whole { size }) = frame(&self.received, u32::MAX) {
            let packet: Vec<u8> = self.received.drain(..size as usize).collect();
            let packet = Packet::decode(&packet, version, Side::Client)
                .map_err(|error| Violation::new("well_formed", error.to_string()))?;
            if let Packet::Disconnect(disconnect) = packet {
                self.connection.disconnect_reason = Some(disconnect.reason);
            }
        }
        Ok(())
    }

    /// Whether it can be closed.
    pub(super) const fn is_over(&self) -> bool {
        self.is_at_end || self.sent_disconnect && self.connection.is_flushed()
    }
}

/// Writes as many bytes as the transport accepts.
pub(super) fn flush(connection: &mut Connection, context: &mut SimContext) {
    let pipe = &mut context.links[connection.link].up;
    connection.flush(|bytes| {
        let sent = pipe.write(bytes, context.now, &mut context.rng);
        context.progress += sent as u64;
        sent
    });
}

/// Returns the complete packets received, and whether the stream has ended.
///
/// Partial packets stay in `received`, so that an [`AbandonedConnection`] starts at a packet boundary.
pub(super) fn read_packets(
    link: LinkId,
    received: &mut Vec<u8>,
    context: &mut SimContext,
) -> (Vec<u8>, bool) {
    let is_at_end = read(link, received, context);
    let mut whole = 0;
    while let Ok(Frame::Whole { size }) = frame(&received[whole..], u32::MAX) {
        whole += size as usize;
    }
    (received.drain(..whole).collect(), is_at_end)
}

/// Reads what arrived; true at the end of the stream.
fn read(link: LinkId, received: &mut Vec<u8>, context: &mut SimContext) -> bool {
    let limit = 1 + context.rng.below(8192);
    let link = &mut context.links[link];
    context.progress += link.down.read(received, limit, context.now) as u64;
    link.down.is_at_end(context.now)
}
