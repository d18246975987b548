//! One publisher of a crew, and how its messages are written.

use core::ops::Range;
use std::collections::VecDeque;

use loadgen_plan::Size;
use wire_message::{Instant, Qos};
use wire_mqtt::PacketId;

use super::group::Form;
use super::head::{Alias, Head};
use crate::limits::RECENT_NANOS;
use crate::outflow::{Outflow, WaitsFor};
use crate::stamp::{Filler, Stamp};
use crate::uncertain::Runs;
use crate::window::Window;

/// A client that publishes.
#[derive(Debug)]
pub(super) struct Publisher {
    pub(super) member: u32,
    pub(super) stream: u32,
    /// The next message.
    pub(super) sequence: u32,
    /// Copies of each message that are expected to arrive, answers included.
    pub(super) copies: u32,
    pub(super) group: u16,
    /// Messages of QoS 1 and 2 that the broker takes at once.
    pub(super) receive_maximum: u16,
    pub(super) head: Head,
    pub(super) alias: Option<Box<Alias>>,
    pub(super) outflow: Option<Box<Outflow>>,
    /// Messages that are due and could not be sent.
    pub(super) owed: VecDeque<Instant>,
    pub(super) window: Option<Box<Window>>,
    /// Messages that the broker may never have got.
    pub(super) uncertain: Runs,
    pub(super) answers: u64,
    /// Where the record of the answers is, if each message gets one.
    pub(super) answer_at: Option<u32>,
    /// The mark of the topic of answers, if it asks.
    pub(super) answer_mark: u32,
    recent: Recent,
    /// Empty messages that are still to be sent, to remove what is retained.
    pub(super) clears: u32,
    /// Whether it is on the list of those that may send.
    pub(super) is_listed: bool,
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

/// What is the same for all messages of a crew.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ink<'a> {
    pub(super) filler: &'a Filler,
    pub(super) run: u32,
    pub(super) seed: u64,
}

/// How many messages were sent lately.
#[derive(Debug, Default)]
struct Recent {
    /// Sequence numbers at the beginning of this piece of time and of the one before.
    mark: u32,
    earlier: u32,
    marked_at: Instant,
}

impl Publisher {
    pub(super) fn new(member: u32, stream: u32, group: u16, copies: u32, head: Head) -> Self {
        Self {
            member,
            stream,
            sequence: 0,
            copies,
            group,
            receive_maximum: u16::MAX,
            head,
            alias: None,
            outflow: None,
            owed: VecDeque::new(),
            window: None,
            uncertain: Runs::default(),
            answers: 0,
            answer_at: None,
            answer_mark: 0,
            recent: Recent::default(),
            clears: 0,
            is_listed: false,
        }
    }

    /// Appends the message as a PUBLISH to `out`.
    #[inline]
    pub(super) fn write(
        &mut self,
        form: &Form,
        ink: Ink<'_>,
        message: &Outgoing,
        out: &mut Vec<u8>,
    ) {
        let Self { head, alias, .. } = self;
        let head = match alias {
            Some(alias) if !message.dup => alias.next(),
            _ => &*head,
        };
        let payload = form.payload_bytes(self.stream, message.sequence, ink.seed);
        head.write(form, message, payload, out);
        if let Some(from_end) = head.correlation_from_end() {
            let at = out.len() - from_end;
            out[at..at + 8].copy_from_slice(&correlation(self.stream, message.sequence));
        }
        let stamp = self.stamp(ink, message);
        ink.filler.append(payload, &stamp, out);
    }

    /// Appends messages of QoS 0, `first` and those that follow it at the same time, until there are `count` or more than
    /// `bytes_max` bytes; returns how many. None if they differ in more than their stamps and fillers.
    #[inline]
    pub(super) fn write_alike(
        &self,
        (form, ink): (&Form, Ink<'_>),
        (first, count): (&Outgoing, u32),
        bytes_max: usize,
        out: &mut Vec<u8>,
    ) -> u32 {
        let (Size::Fixed(payload), Qos::AtMostOnce, None) = (&form.size, form.qos, &self.alias)
        else {
            return 0;
        };
        let series = ink
            .filler
            .series(*payload as usize, &self.stamp(ink, first));
        let Some(series) = series.filter(|_| self.head.correlation_from_end().is_none()) else {
            return 0;
        };
        let head = self.head.bytes();
        let size = head.len() + *payload as usize;
        let fitting = u32::try_from(bytes_max / size).unwrap_or(u32::MAX);
        let messages = count.min(fitting.saturating_add(1));
        series.append(head, first.sequence..first.sequence + messages, out);
        messages
    }

    #[inline]
    fn stamp(&self, ink: Ink<'_>, message: &Outgoing) -> Stamp {
        Stamp {
            stream: self.stream,
            sequence: message.sequence,
            run: ink.run,
            intended: message.intended,
            sent: Some(message.sent),
        }
    }

    /// Takes note of a message of QoS 1 or 2, and gives it a packet id.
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
        let outflow = self.outflow.get_or_insert_default();
        outflow.push(sequence, waits_for, intended, now)
    }

    /// Takes note of a message of QoS 0 for the case that the connection is lost.
    #[inline]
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

    /// Messages that are due and wait.
    #[inline]
    pub(super) fn owes(&self) -> usize {
        self.owed.len()
    }
}

/// What names a request.
pub(super) fn correlation(stream: u32, sequence: u32) -> [u8; 8] {
    (u64::from(stream) << 32 | u64::from(sequence)).to_le_bytes()
}
