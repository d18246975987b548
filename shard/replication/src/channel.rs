//! Framing of the channels: byte streams between the shards of different nodes that a [`Mesh`](crate::Mesh) pairs.
//!
//! ```text
//! length of the payload 4 | service 1 | payload
//! ```

use core::ops::Range;
use std::collections::BTreeMap;

use bytes::{Buf, Bytes, BytesMut, TryGetError};
use cluster_link::NodeId;
use store_model::PooledBody;
use wire_message::ShardId;

use crate::bodies::{ReceivedBodies, SentBodies};
use crate::limits::{CHANNEL_BYTES_MAX, DEFERRED_CREDIT_MAX, FRAME_BYTES_MAX};
use crate::map::{Incarnation, Member, PartitionId};

const HEADER_BYTES: usize = 5;

/// A shard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The node.
    pub node: NodeId,
    /// The shard there.
    pub shard: ShardId,
}

/// The other node has violated the protocol. The channel must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame on a replication channel")]
pub struct MalformedFrame;

impl From<TryGetError> for MalformedFrame {
    fn from(_: TryGetError) -> Self {
        Self
    }
}

/// The protocol that a frame belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// A heartbeat. Its payload is empty, or one byte with the sender's disk pressure.
    Ping = 0,
    /// Log replication.
    Log = 1,
    /// Claims to client IDs.
    Claim = 2,
    /// Proxied connections.
    Proxy = 3,
    /// Second copies of retained messages.
    Retained = 4,
    /// The fill levels of action buffers.
    Buffers = 5,
    /// Reading streams and queues.
    Stream = 6,
}

/// The buffers of a shard's open channels.
#[derive(Debug, Default)]
pub struct Channels {
    open: BTreeMap<Endpoint, Channel>,
    /// The open channels with unsent bytes that are not deferred, each once.
    unflushed: Vec<Endpoint>,
    /// Whether a frame has been deferred since [`Self::send_deferred`].
    has_deferred: bool,
}

#[derive(Debug)]
struct Channel {
    incarnation: Incarnation,
    shards: u16,
    input: BytesMut,
    /// The calls of [`Channels::tick`] since bytes were last received.
    silent_ticks: u32,
    output: Vec<u8>,
    /// The bytes of `output` that the driver has taken.
    taken: usize,
    taken_total: usize,
    /// The start of the last frame, until the driver takes bytes.
    last: Option<usize>,
    /// The credit in the unsent frames, if all of them are deferred.
    deferred_credit: Option<u32>,
    sent_bodies: SentBodies,
    received_bodies: ReceivedBodies,
}

impl Channels {
    /// Opens a channel to a node that has `shards` shards.
    pub fn open(&mut self, to: Endpoint, incarnation: Incarnation, shards: u16) {
        self.close(to);
        let channel = Channel {
            incarnation,
            shards: shards.max(1),
            input: BytesMut::new(),
            silent_ticks: 0,
            output: Vec::new(),
            taken: 0,
            taken_total: 0,
            last: None,
            deferred_credit: None,
            sent_bodies: SentBodies::default(),
            received_bodies: ReceivedBodies::default(),
        };
        self.open.insert(to, channel);
    }

    /// Discards a channel's buffers. Returns whether it was open.
    pub fn close(&mut self, to: Endpoint) -> bool {
        self.unflushed.retain(|it| *it != to);
        self.open.remove(&to).is_some()
    }

    /// The open channel to the shard of `member` that holds a partition. The partition must belong to this shard.
    #[must_use]
    pub fn route(&self, member: Member, partition: PartitionId) -> Option<Endpoint> {
        let node = member.node;
        let shard = partition.shard(self.first_to(member)?.shards.into());
        Some(Endpoint { node, shard }).filter(|to| self.member(*to) == Some(member))
    }

    /// Whether a channel to any shard of `member` is open.
    #[must_use]
    pub fn reaches(&self, member: Member) -> bool {
        self.first_to(member).is_some()
    }

    /// Counts a tick of the caller's clock on every channel.
    pub fn tick(&mut self) {
        for channel in self.open.values_mut() {
            channel.silent_ticks = channel.silent_ticks.saturating_add(1);
        }
    }

    /// The ticks for which an open channel to `member` has received nothing.
    #[must_use]
    pub fn silent_ticks(&self, member: Member) -> Option<u32> {
        self.first_to(member).map(|it| it.silent_ticks)
    }

    fn first_to(&self, member: Member) -> Option<&Channel> {
        let node = member.node;
        let from_first = self.open.range(
            Endpoint {
                node,
                shard: ShardId(0),
            }..,
        );
        let mut of_node = from_first.take_while(|(to, _)| to.node == node);
        let (_, any) = of_node.find(|(_, it)| it.incarnation == member.incarnation)?;
        Some(any)
    }

    pub(crate) fn member(&self, at: Endpoint) -> Option<Member> {
        let (node, incarnation) = (at.node, self.open.get(&at)?.incarnation);
        Some(Member { node, incarnation })
    }

    /// Queues a frame, whose payload `write` appends. Without a channel it is dropped.
    pub fn send(&mut self, to: Endpoint, service: Service, write: impl FnOnce(&mut Vec<u8>)) {
        self.queue(to, |channel| {
            let start = channel.begin(service, &[]);
            channel.write(start, write);
        });
    }

    /// Queues a frame that only returns `credit` bytes of a window. It may wait for another frame, or for [`Self::send_deferred`].
    pub fn send_credit(
        &mut self,
        to: Endpoint,
        service: Service,
        credit: u32,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(channel) = self.open.get_mut(&to) else {
            return;
        };
        let total = credit.saturating_add(channel.deferred_credit.unwrap_or(0));
        if channel.is_due() || total >= DEFERRED_CREDIT_MAX {
            return self.send(to, service, write);
        }
        let start = channel.begin(service, &[]);
        channel.write(start, write);
        (channel.deferred_credit, self.has_deferred) = (Some(total), true);
    }

    /// Queues a frame that may wait for another one, or for [`Self::ping`].
    pub(crate) fn send_later(
        &mut self,
        to: Endpoint,
        service: Service,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(channel) = self.open.get_mut(&to) else {
            return;
        };
        if channel.is_due() || channel.unsent() >= DEFERRED_CREDIT_MAX as usize {
            return self.send(to, service, write);
        }
        let start = channel.begin(service, &[]);
        channel.write(start, write);
        channel.deferred_credit.get_or_insert(0);
    }

    /// Hands all deferred frames to the driver.
    pub fn send_deferred(&mut self) {
        if core::mem::take(&mut self.has_deferred) {
            self.queue_on_all(|_| {});
        }
    }

    /// Appends to the last frame if that is unsent and its payload starts with `header`. Otherwise starts such a frame.
    pub fn extend(
        &mut self,
        to: Endpoint,
        service: Service,
        header: &[u8],
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.queue(to, |channel| {
            let last = channel.last.filter(|start| {
                let (head, payload) = channel.output[*start..].split_at(HEADER_BYTES);
                head.ends_with(&[service as u8]) && payload.starts_with(header)
            });
            let start = last.unwrap_or_else(|| channel.begin(service, header));
            channel.write(start, write);
        });
    }

    /// Queues those of the pooled messages that the other end lacks. The frame that links to them must follow at once.
    pub(crate) fn send_bodies(&mut self, to: Endpoint, bodies: &[PooledBody]) {
        self.queue(to, |channel| {
            let mut sent = core::mem::take(&mut channel.sent_bodies);
            sent.add(bodies, |parts| channel.send_log(parts));
            channel.sent_bodies = sent;
        });
    }

    /// Lets the other ends free the pooled messages that they have cached.
    pub(crate) fn clear_bodies(&mut self) {
        self.queue_on_all(|channel| {
            core::mem::take(&mut channel.sent_bodies).clear(|parts| channel.send_log(parts));
        });
    }

    fn queue(&mut self, to: Endpoint, write: impl FnOnce(&mut Channel)) {
        if self.open.get_mut(&to).is_some_and(|it| it.queue(write)) {
            self.unflushed.push(to);
        }
    }

    fn queue_on_all(&mut self, write: impl Fn(&mut Channel)) {
        for (to, channel) in &mut self.open {
            if channel.queue(&write) {
                self.unflushed.push(*to);
            }
        }
    }

    pub(crate) fn received_bodies(
        &mut self,
        from: Endpoint,
    ) -> Result<&mut ReceivedBodies, MalformedFrame> {
        Ok(&mut self
            .open
            .get_mut(&from)
            .ok_or(MalformedFrame)?
            .received_bodies)
    }

    /// Queues a heartbeat on each idle channel. Deferred frames serve as one.
    pub fn ping(&mut self) {
        self.queue_on_all(|channel| {
            if channel.unsent() == 0 {
                channel.begin(Service::Ping, &[]);
            }
        });
    }

    /// The other ends of the open channels.
    pub fn endpoints(&self) -> impl Iterator<Item = Endpoint> {
        self.open.keys().copied()
    }

    /// Whether the channel is open and below its limit of unsent bytes.
    #[must_use]
    pub fn has_room(&self, to: Endpoint) -> bool {
        self.open
            .get(&to)
            .is_some_and(|it| it.unsent() < CHANNEL_BYTES_MAX)
    }

    /// The bytes that the driver has not taken, as positions in all that a channel has carried.
    #[must_use]
    pub fn unsent(&self, to: Endpoint) -> Range<usize> {
        self.open
            .get(&to)
            .map_or(0..0, |it| it.taken_total..it.taken_total + it.unsent())
    }

    /// The channels whose bytes wait for the driver. Taking the output of one moves none of those before it.
    #[must_use]
    pub fn unflushed(&self) -> &[Endpoint] {
        &self.unflushed
    }

    /// Moves at most `limit` queued bytes to `bytes`.
    pub fn take_output(&mut self, to: Endpoint, limit: usize, bytes: &mut Vec<u8>) {
        let Some(channel) = self.open.get_mut(&to) else {
            return;
        };
        let length = limit.min(channel.unsent());
        bytes.extend_from_slice(&channel.output[channel.taken..][..length]);
        channel.taken += length;
        channel.taken_total += length;
        channel.last = None;
        if channel.taken >= channel.unsent() {
            channel.output.drain(..core::mem::take(&mut channel.taken));
            channel.output.shrink_to(CHANNEL_BYTES_MAX);
        }
        if channel.unsent() == 0
            && let Some(index) = self.unflushed.iter().rposition(|it| *it == to)
        {
            self.unflushed.swap_remove(index);
        }
    }

    /// Buffers received bytes for [`Self::next_frame`].
    pub fn receive(&mut self, from: Endpoint, bytes: &[u8]) {
        if let Some(channel) = self.open.get_mut(&from) {
            channel.input.extend_from_slice(bytes);
            channel.silent_ticks = 0;
        }
    }

    /// Takes the next complete frame.
    ///
    /// # Errors
    ///
    /// If it is too long, or its service is unknown.
    pub fn next_frame(
        &mut self,
        from: Endpoint,
    ) -> Result<Option<(Service, Bytes)>, MalformedFrame> {
        let input = self.open.get_mut(&from).map(|it| &mut it.input);
        let Some(input) = input.filter(|it| it.len() >= HEADER_BYTES) else {
            return Ok(None);
        };
        let mut header = &input[..];
        let (length, code) = (header.get_u32() as usize, header.get_u8());
        let services = [
            Service::Ping,
            Service::Log,
            Service::Claim,
            Service::Proxy,
            Service::Retained,
            Service::Buffers,
            Service::Stream,
        ];
        let service = services
            .get(usize::from(code))
            .filter(|_| length <= FRAME_BYTES_MAX);
        let service = *service.ok_or(MalformedFrame)?;
        Ok((header.len() >= length).then(|| {
            input.advance(HEADER_BYTES);
            (service, input.split_to(length).freeze())
        }))
    }
}

impl Channel {
    const fn unsent(&self) -> usize {
        self.output.len() - self.taken
    }

    const fn is_due(&self) -> bool {
        self.unsent() > 0 && self.deferred_credit.is_none()
    }

    /// Ends any deferral, and returns whether the channel has become due.
    fn queue(&mut self, write: impl FnOnce(&mut Self)) -> bool {
        let was_due = self.is_due();
        self.deferred_credit = None;
        write(self);
        !was_due && self.is_due()
    }

    fn begin(&mut self, service: Service, header: &[u8]) -> usize {
        let start = *self.last.insert(self.output.len());
        self.output.extend([0, 0, 0, 0, service as u8]);
        self.output.extend_from_slice(header);
        start
    }

    fn send_log(&mut self, parts: &[&[u8]]) {
        let start = self.begin(Service::Log, &[]);
        for part in parts {
            self.write(start, |out| out.extend_from_slice(part));
        }
    }

    /// Appends to the last frame, and updates its length.
    fn write(&mut self, start: usize, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.output);
        let length = u32::try_from(self.output.len() - start - HEADER_BYTES).unwrap_or(u32::MAX);
        self.output[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: Endpoint = Endpoint {
        node: NodeId([1; 16]),
        shard: ShardId(0),
    };

    fn opened() -> Channels {
        let mut channels = Channels::default();
        channels.open(PEER, Incarnation(1), 1);
        channels
    }

    #[test]
    fn frames_survive_any_split_and_only_equal_headers_merge() {
        for limit in 1..30 {
            let (mut sender, mut receiver) = (opened(), opened());
            sender.send(PEER, Service::Log, |out| out.extend(b"a0"));
            for (header, byte) in [(b"a", b'1'), (b"a", b'2'), (b"b", b'3')] {
                sender.extend(PEER, Service::Proxy, header, |out| out.push(byte));
            }
            let mut frames = Vec::new();
            while sender.unflushed() == [PEER] {
                let mut bytes = Vec::new();
                sender.take_output(PEER, limit, &mut bytes);
                receiver.receive(PEER, &bytes);
                while let Some((_, payload)) = receiver.next_frame(PEER).unwrap() {
                    frames.push(payload);
                }
            }
            assert_eq!(frames, ["a0", "a12", "b3"]);
        }
    }

    #[test]
    fn only_open_channels_with_unsent_bytes_are_listed() {
        let (mut channels, other) = (
            opened(),
            Endpoint {
                shard: ShardId(1),
                ..PEER
            },
        );
        channels.open(other, Incarnation(1), 2);
        channels.clear_bodies();
        assert_eq!(channels.unflushed(), []);
        channels.send(other, Service::Log, |out| out.push(1));
        channels.ping();
        assert_eq!(channels.unflushed(), [other, PEER]);
        channels.open(other, Incarnation(2), 2);
        assert_eq!(channels.unflushed(), [PEER]);
        channels.close(PEER);
        assert_eq!(channels.unflushed(), []);
    }

    #[test]
    fn credit_waits_for_another_frame_the_tick_or_its_limit() {
        let triggers: [fn(&mut Channels); 3] = [
            |it| it.send(PEER, Service::Log, |_| {}),
            Channels::send_deferred,
            |it| it.send_credit(PEER, Service::Proxy, DEFERRED_CREDIT_MAX - 4, |_| {}),
        ];
        let mut channels = opened();
        for trigger in triggers {
            channels.send_credit(PEER, Service::Proxy, 4, |out| out.push(7));
            assert_eq!(channels.unflushed(), []);
            trigger(&mut channels);
            channels.send_credit(PEER, Service::Proxy, 4, |_| {});
            channels.send_deferred();
            assert_eq!(channels.unflushed(), [PEER]);
            let mut bytes = Vec::new();
            channels.take_output(PEER, usize::MAX, &mut bytes);
            assert_eq!(bytes[HEADER_BYTES], 7);
        }
    }

    #[test]
    fn a_frame_that_is_sent_later_waits_for_another_a_heartbeat_or_the_limit() {
        let triggers: [fn(&mut Channels); 3] = [
            |it| it.send(PEER, Service::Log, |_| {}),
            Channels::ping,
            |it| (0..1000).for_each(|_| it.send_later(PEER, Service::Log, |_| {})),
        ];
        let mut channels = opened();
        for trigger in triggers {
            channels.send_later(PEER, Service::Log, |out| out.push(7));
            channels.send_deferred();
            assert_eq!(channels.unflushed(), []);
            trigger(&mut channels);
            assert_eq!(channels.unflushed(), [PEER]);
            let mut bytes = Vec::new();
            channels.take_output(PEER, usize::MAX, &mut bytes);
            assert_eq!(bytes[HEADER_BYTES], 7);
        }
    }

    #[test]
    fn an_unknown_service_or_excessive_length_is_malformed() {
        for header in [[0, 0, 0, 0, 0xff], [0xff, 0, 0, 0, 1]] {
            let mut channels = opened();
            channels.receive(PEER, &header);
            assert_eq!(channels.next_frame(PEER), Err(MalformedFrame));
        }
    }
}
