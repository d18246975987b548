//! What a shard sends to one other node, with the connection that carries it.

use shard_uring::Driver;
use wire_message::Instant;

use super::Wire;
use crate::limits::{NODE_SEND_BYTES, NODE_UNSENT_MAX};

/// The sending end of a link. What it does while there is no connection, [`shard_engine::OutboundLink`] says.
#[derive(Debug)]
pub(crate) struct Outlet {
    pub(crate) link: shard_engine::OutboundLink,
    pub(crate) wire: Option<Wire>,
}

impl Outlet {
    pub(crate) const fn new(link: shard_engine::OutboundLink) -> Self {
        Self { link, wire: None }
    }

    /// There is a connection.
    pub(crate) fn connect(&mut self, wire: Wire, driver: &mut Driver) {
        let link = &mut self.link;
        let wire = self.wire.insert(wire);
        wire.send_with(driver, 0, |out| link.connect(out));
    }

    /// There is none any more.
    pub(crate) fn disconnect(&mut self, now: Instant) -> Option<Wire> {
        self.link.disconnect(now);
        self.wire.take()
    }

    /// Sends what the node takes now.
    pub(crate) fn flush(&mut self, driver: &mut Driver) {
        let Some(wire) = &mut self.wire else { return };
        let link = &mut self.link;
        let record = wire.record_bytes();
        let (mut due, mut waiting) = (link.due_bytes(), driver.queued_bytes(wire.socket));
        while due > 0 && waiting < NODE_UNSENT_MAX {
            let expected = due.min(NODE_SEND_BYTES);
            wire.send_with(driver, expected, |out| link.write(record, out));
            (due, waiting) = (link.due_bytes(), driver.queued_bytes(wire.socket));
            if due > 0 && waiting >= NODE_SEND_BYTES {
                driver.flush_socket(wire.socket);
                waiting = driver.queued_bytes(wire.socket);
            }
        }
    }
}
