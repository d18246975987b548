//! Feeding of client bytes to the engine.

use shard_engine::{ConnectionKey, Input, Next};
use shard_testkit::ReadState;

use super::Driver;
use crate::context::SimContext;
use crate::violation::{Checked, ensure};

/// Bytes read from a transport at once.
const READ_BYTES_MAX: usize = 4096;

/// The type in the first byte of DISCONNECT, which the engine acts on and does not count.
const DISCONNECT: u8 = 14;

impl Driver {
    pub(super) fn feed_all(&mut self, context: &mut SimContext) -> Checked {
        let keys: Vec<ConnectionKey> = self.connections.keys().copied().collect();
        for key in keys {
            self.feed(key, context)?;
        }
        Ok(())
    }

    /// Passes a connection's new bytes or end of stream to the engine.
    fn feed(&mut self, key: ConnectionKey, context: &mut SimContext) -> Checked {
        let Some(connection) = self.connections.get_mut(&key) else {
            return Ok(());
        };
        let is_due = connection.unread.state == ReadState::Again;
        if connection.unread.state == ReadState::Paused {
            return Ok(());
        }
        let limit = 1 + context.rng.below(READ_BYTES_MAX);
        let link = &mut context.links[connection.link];
        let read = link
            .up
            .read(&mut connection.unread.bytes, limit, context.now);
        context.progress += read as u64;
        if read == 0 && !is_due {
            if link.up.is_at_end(context.now) {
                return self.report_closed(key, context);
            }
            return Ok(());
        }
        // Sometimes feed an incomplete packet, which must be harmless.
        if connection.unread.bytes.len() < connection.unread.wanted && context.rng.chance(800) {
            return Ok(());
        }
        self.feed_buffered(key, context)
    }

    /// Gives the engine the bytes that it has not consumed.
    fn feed_buffered(&mut self, key: ConnectionKey, context: &mut SimContext) -> Checked {
        let Some(connection) = self.connections.get_mut(&key) else {
            return Ok(());
        };
        let (unread, link) = (&mut connection.unread, connection.link);
        let (shard, length) = (self.shard, unread.bytes.len());
        let received = unread.feed(&mut self.engine, key, context.time(), &mut self.outputs);
        context.log(format_args!(
            "shard {shard}: {received:?} of {length} bytes of {link:?}"
        ));
        let is_disconnect = unread.bytes.first().is_some_and(|it| it >> 4 == DISCONNECT);
        if received.next == Next::Gone && is_disconnect {
            unread.bytes.clear();
        }
        let consumed = length - unread.bytes.len();
        let behind = context.is_disk_behind();
        let link = &mut context.links[connection.link];
        link.consumed += consumed as u64;
        context
            .history
            .consume(connection.link, link.consumed, context.now, behind);
        context.progress += consumed as u64;
        context.stats.paused += u64::from(received.next == Next::Paused);
        self.perform(context)?;
        let is_gone = !self.connections.contains_key(&key);
        ensure(received.next != Next::Gone || is_gone, "contract", || {
            format!("{key:?} is gone without a Close or HandOver output")
        })
    }

    fn report_closed(&mut self, key: ConnectionKey, context: &mut SimContext) -> Checked {
        let connection = self
            .connections
            .remove(&key)
            .expect("the caller found the connection");
        context.log(format_args!(
            "shard {}: {:?} ended",
            self.shard, connection.link
        ));
        let now = context.now;
        context
            .links
            .close_by_broker(connection.link, now, &mut context.rng);
        context.monitors.closed(connection.link);
        context.links[connection.link].detached_at = Some(context.now);
        context.progress += 1;
        self.input(Input::Closed { connection: key }, context)
    }
}
