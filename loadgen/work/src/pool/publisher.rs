//! Publisher state and message encoding.

use core::ops::Range;
use std::collections::VecDeque;

use loadgen_plan::Size;
use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;

use super::group::MessageSettings;
use super::header::{Alias, PublishHeader};
use crate::inflight::{FIRST, Inflight, WaitsFor};
use crate::limits::RECENT_NANOS;
use crate::stamp::{Filler, Stamp};
use crate::uncertain::Ranges;
use crate::window::Window;

/// A client that publishes.
#[derive(Debug)]
pub(super) struct Publisher {
    pub(super) member: u32,
    pub(super) stream: u32,
    /// The next sequence number to send.
    pub(super) sequence: u32,
    /// Expected deliveries per message, not counting responses.
    pub(super) copies: u32,
    pub(super) group: u16,
    /// The broker's Receive Maximum.
    pub(super) receive_maximum: u16,
    /// The lowest packet id that it uses.
    pub(super) first_id: u16,
    pub(super) header: PublishHeader,
    pub(super) alias: Option<Box<Alias>>,
    pub(super) inflight: Option<Box<Inflight>>,
    /// Intended times of messages that are due but could not be sent.
    pub(super) backlog: VecDeque<Instant>,
    pub(super) window: Option<Box<Window>>,
    /// Messages that may not have reached the broker.
    pub(super) uncertain: Ranges,
    pub(super) responses: u64,
    /// Index of the response record, if each request gets exactly one response.
    pub(super) response_record: Option<u32>,
    /// Hash of the response topic, if any.
    pub(super) response_topic_hash: u32,
    recent: Recent,
    /// Empty retained messages still to send, to clear retained topics.
    pub(super) clears: u32,
    /// Whether the publisher is in the send queue.
    pub(super) is_send_queued: bool,
}

/// A message to be written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outgoing {
    pub(super) sequence: u32,
    pub(super) intended: Instant,
    pub(super) sent: Instant,
    pub(super) packet_id: Option<PacketId>,
    pub(super) dup: bool,
}

/// Payload inputs shared by all messages of a pool.
#[derive(Clone, Copy, Debug)]
pub(super) struct PayloadContext<'a> {
    pub(super) filler: &'a Filler,
    pub(super) run: u32,
    pub(super) seed: u64,
}

/// Tracks recently sent QoS 0 messages in two time buckets.
#[derive(Debug, Default)]
struct Recent {
    /// First sequence number of the current bucket; `earlier` is that of the previous one.
    mark: u32,
    earlier: u32,
    marked_at: Instant,
}

impl Publisher {
    pub(super) fn new(
        member: u32,
        stream: u32,
        group: u16,
        copies: u32,
        header: PublishHeader,
    ) -> Self {
        Self {
            member,
            stream,
            sequence: 0,
            copies,
            group,
            receive_maximum: u16::MAX,
            first_id: FIRST,
            header,
            alias: None,
            inflight: None,
            backlog: VecDeque::new(),
            window: None,
            uncertain: Ranges::default(),
            responses: 0,
            response_record: None,
            response_topic_hash: 0,
            recent: Recent::default(),
            clears: 0,
            is_send_queued: false,
        }
    }

    /// Appends the message as a PUBLISH to `out`.
    pub(super) fn write(
        &mut self,
        settings: &MessageSettings,
        context: PayloadContext<'_>,
        message: &Outgoing,
        out: &mut Vec<u8>,
    ) {
        let Self { header, alias, .. } = self;
        let header = match alias {
            Some(alias) if !message.dup => alias.next(),
            _ => &*header,
        };
        let payload = settings.payload_bytes(self.stream, message.sequence, context.seed);
        header.write(settings, message, payload, out);
        if let Some(from_end) = header.correlation_from_end() {
            let at = out.len() - from_end;
            out[at..at + 8].copy_from_slice(&correlation(self.stream, message.sequence));
        }
        if let Some(json) = &settings.json {
            return json.append(&self.stamp(context, message), out);
        }
        let stamp = self.stamp(context, message);
        context.filler.append(payload, &stamp, out);
    }

    /// Appends a batch of messages with the timestamps of `first`, stopping at `count` or once
    /// `bytes_max` is exceeded. Returns the number written: zero if their headers would differ in more
    /// than the packet id.
    pub(super) fn write_batch(
        &mut self,
        (settings, context): (&MessageSettings, PayloadContext<'_>),
        (first, count): (&Outgoing, u32),
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> u32 {
        let header = self
            .alias
            .as_deref()
            .map_or(Some(&self.header), Alias::established);
        let (&Size::Fixed(payload), Some(header), false) =
            (&settings.size, header, settings.is_request)
        else {
            return 0;
        };
        let size = header.bytes().len() + payload as usize;
        let fitting = u32::try_from(bytes_max / size).unwrap_or(u32::MAX);
        let messages = count.min(fitting.saturating_add(1));
        let sequences = first.sequence..first.sequence + messages;
        let (start, id_at) = (out.len(), header.packet_id_at());
        let series = context
            .filler
            .series(payload as usize, &self.stamp(context, first));
        series.append_packets(header.bytes(), sequences.clone(), out);
        if settings.qos != Qos::AtMostOnce {
            for (sequence, packet) in sequences.zip(out[start..].chunks_exact_mut(size)) {
                let id =
                    self.expect_acknowledgement(settings.qos, sequence, first.intended, first.sent);
                packet[id_at..id_at + 2].copy_from_slice(&id.value().to_be_bytes());
            }
        }
        messages
    }

    fn stamp(&self, context: PayloadContext<'_>, message: &Outgoing) -> Stamp {
        Stamp {
            stream: self.stream,
            sequence: message.sequence,
            run: context.run,
            intended: message.intended,
            sent: Some(message.sent),
        }
    }

    /// Registers an in-flight message and allocates its packet id.
    pub(super) fn expect_acknowledgement(
        &mut self,
        qos: Qos,
        sequence: u32,
        intended: Instant,
        now: Instant,
    ) -> PacketId {
        let waits_for = if qos == Qos::AtLeastOnce {
            WaitsFor::Puback
        } else {
            WaitsFor::Pubrec
        };
        let new = || Box::new(Inflight::new(self.first_id));
        let inflight = self.inflight.get_or_insert_with(new);
        inflight.push(sequence, waits_for, intended, now)
    }

    /// Rotates the buckets of recent QoS 0 messages if the current one has expired.
    pub(super) fn note_recent(&mut self, now: Instant) {
        let since = now.as_nanos() - self.recent.marked_at.as_nanos().min(now.as_nanos());
        if since > RECENT_NANOS {
            self.recent.earlier = self.recent.mark;
            self.recent.mark = self.sequence;
            self.recent.marked_at = now;
        }
    }

    /// Messages of QoS 0 that may be lost with the connection.
    pub(super) fn take_recent(&mut self) -> Range<u32> {
        let recent = self.recent.earlier..self.sequence;
        self.recent.mark = self.sequence;
        self.recent.earlier = self.sequence;
        recent
    }
}

/// The Correlation Data of a request.
pub(super) fn correlation(stream: u32, sequence: u32) -> [u8; 8] {
    (u64::from(stream) << 32 | u64::from(sequence)).to_le_bytes()
}
