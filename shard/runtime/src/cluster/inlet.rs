//! What a shard receives from one shard of another node.

use cluster_link::link::{Hello, LinkError, Receiver};
use shard_engine::{Engine, InboundLinkKey, Outputs, PeerIncarnation};
use shard_uring::Driver;
use wire_message::Instant;

use super::{ClusterFigures, Wire};
use crate::limits::NODE_WINDOW;

/// The receiving end of a link. It outlives its connections, and so knows what has come.
#[derive(Debug)]
pub(crate) struct Inlet {
    pub(crate) key: InboundLinkKey,
    pub(crate) partner: PeerIncarnation,
    /// Apart while it receives.
    pub(crate) wire: Option<Box<Wire>>,
    receiver: Option<Receiver>,
    /// How the connection began, until that is there whole.
    beginning: Vec<u8>,
    is_open: bool,
    /// The last frame that the receiver knows to be done with.
    settled: u64,
    /// What is to be sent.
    answer: Vec<u8>,
}

impl Inlet {
    pub(crate) const fn new(key: InboundLinkKey, partner: PeerIncarnation) -> Self {
        Self {
            key,
            partner,
            wire: None,
            receiver: None,
            beginning: Vec::new(),
            is_open: false,
            settled: 0,
            answer: Vec::new(),
        }
    }

    /// There is a connection. The one before is over.
    pub(crate) fn connect(&mut self, partner: PeerIncarnation, wire: Wire) -> Option<Box<Wire>> {
        let former = self.disconnect();
        (self.partner, self.wire) = (partner, Some(Box::new(wire)));
        former
    }

    /// There is none any more.
    pub(crate) fn disconnect(&mut self) -> Option<Box<Wire>> {
        self.beginning.clear();
        self.answer.clear();
        self.is_open = false;
        self.wire.take()
    }

    /// Takes what the node has sent.
    pub(crate) fn take(
        &mut self,
        bytes: &[u8],
        engine: &mut Engine,
        figures: &ClusterFigures,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), LinkError> {
        if self.is_open {
            return self.take_frames(bytes, engine, figures, now, out);
        }
        self.beginning.extend(bytes);
        let Some((hello, length)) = Hello::read(&self.beginning)? else {
            return Ok(());
        };
        let known = self.receiver.take();
        let known = known.filter(|receiver| receiver.is_for(&hello));
        let is_new = known.is_none();
        let receiver = known.unwrap_or_else(|| Receiver::new(&hello, NODE_WINDOW));
        self.receiver
            .insert(receiver)
            .connect(&hello, &mut self.answer)?;
        if is_new {
            self.settled = hello.first - 1;
            engine.open_inbound_link(self.partner, &hello, out);
        } else {
            engine.reopen_inbound_link(self.key, out);
        }
        self.is_open = true;
        let beginning = core::mem::take(&mut self.beginning);
        self.take_frames(&beginning[length..], engine, figures, now, out)
    }

    fn take_frames(
        &mut self,
        bytes: &[u8],
        engine: &mut Engine,
        figures: &ClusterFigures,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), LinkError> {
        let Some(receiver) = &mut self.receiver else {
            return Ok(());
        };
        let (key, mut taken) = (self.key, Ok(()));
        receiver.handle_bytes(bytes, |number, content| {
            figures.count_received();
            let result = engine.frame_arrived(key, number, content, now, out);
            taken = taken.and(result);
        })?;
        taken
    }

    /// Tells the node how far this one is.
    pub(crate) fn answer(&mut self, engine: &Engine, driver: &mut Driver) {
        let (Some(receiver), Some(wire), true) = (&mut self.receiver, &mut self.wire, self.is_open)
        else {
            return;
        };
        let done = engine.settled_frames(self.key);
        while self.settled < done {
            self.settled += 1;
            receiver.settle(self.settled);
        }
        receiver.write(&mut self.answer);
        if !self.answer.is_empty() {
            wire.send(driver, &mut self.answer);
        }
    }
}
