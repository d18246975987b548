//! A model of the runtime's receiving end of a node link.

use cluster_link::link::{Hello, LinkError, Receiver};
use shard_engine::{InboundLinkKey, PeerIncarnation};
use wire_message::{Instant, ShardId};

use super::machine::Machine;

/// Flow control window, in bytes.
const WINDOW: u64 = 256 << 10;

/// Receiver state, which persists across reconnects.
#[derive(Debug, Default)]
pub(crate) struct InboundLink {
    receiver: Option<Receiver>,
    /// Buffers the handshake until it is complete.
    handshake: Vec<u8>,
    is_open: bool,
    /// The last frame reported to the receiver as settled.
    settled: u64,
    answer: Vec<u8>,
}

impl InboundLink {
    /// Resets the per-connection state.
    pub(crate) fn disconnect(&mut self) {
        self.handshake.clear();
        self.answer.clear();
        self.is_open = false;
    }

    /// Feeds bytes from another node to a shard.
    pub(crate) fn take(
        &mut self,
        bytes: &[u8],
        (incarnation, sender): (PeerIncarnation, ShardId),
        (machine, shard): (&mut Machine, ShardId),
        now: Instant,
    ) -> Result<(), LinkError> {
        let peer = incarnation.peer;
        let key = InboundLinkKey {
            peer,
            shard: sender,
        };
        let mut rest = bytes.to_vec();
        if !self.is_open {
            self.handshake.append(&mut rest);
            let Some((hello, length)) = Hello::read(&self.handshake)? else {
                return Ok(());
            };
            let known = self.receiver.take().filter(|known| known.is_for(&hello));
            let is_new = known.is_none();
            let receiver = known.unwrap_or_else(|| Receiver::new(&hello, WINDOW));
            let receiver = self.receiver.insert(receiver);
            receiver.connect(&hello, &mut self.answer)?;
            if is_new {
                self.settled = hello.first - 1;
            }
            machine.call(shard, now, |engine, _, out| {
                if is_new {
                    engine.open_inbound_link(incarnation, &hello, out);
                } else {
                    engine.reopen_inbound_link(key, out);
                }
            });
            self.is_open = true;
            rest = self.handshake.split_off(length);
            self.handshake.clear();
        }
        let Some(receiver) = &mut self.receiver else {
            return Ok(());
        };
        machine.call(shard, now, |engine, now, out| {
            let mut taken = Ok(());
            receiver.handle_bytes(&rest, |number, content| {
                let result = engine.frame_arrived(key, number, content, now, out);
                taken = taken.and(result);
            })?;
            taken
        })
    }

    /// Returns the acknowledgements for the sender.
    pub(crate) fn answer(
        &mut self,
        machine: &Machine,
        shard: ShardId,
        key: InboundLinkKey,
    ) -> Vec<u8> {
        if let Some(receiver) = self.receiver.as_mut().filter(|_| self.is_open) {
            let done = machine.engines[shard.index()].settled_frames(key);
            while self.settled < done {
                self.settled += 1;
                receiver.settle(self.settled);
            }
            receiver.write(&mut self.answer);
        }
        core::mem::take(&mut self.answer)
    }
}
