//! Closed-loop flow control: deliveries release slots in the publisher's window.

use core::ops::Range;

use wire_message::Instant;

use super::ClientPool;
use super::batch::Origin;
use super::member::Phase;
use crate::Credit;
use crate::limits::{QUEUED_BYTES_MAX, STALL_CHECK_INTERVAL, STALL_TIMEOUT};

impl ClientPool {
    /// Credits one delivery of each message to its publisher, which may be on another worker.
    pub(super) fn confirm_deliveries(
        &mut self,
        origin: &Origin,
        stream: u32,
        sequences: Range<u32>,
        now: Instant,
    ) {
        if self.worker.owns(origin.index) {
            let publisher = origin.source.publishers + self.worker.local(origin.index);
            self.confirm(publisher as usize, sequences, 1, now);
        } else {
            for sequence in sequences {
                *self.remote_credits.entry((stream, sequence)).or_default() += 1;
            }
        }
    }

    /// Applies credits from other workers.
    pub(super) fn apply_credits(&mut self, credits: &[Credit], now: Instant) {
        for credit in credits {
            let source = self.source(credit.stream);
            let own = source.filter(|(_, index)| self.worker.owns(*index));
            if let Some((source, index)) = own {
                let publisher = source.publishers + self.worker.local(index);
                let sequences = credit.sequence..credit.sequence.saturating_add(1);
                self.confirm(publisher as usize, sequences, credit.copies, now);
            }
        }
    }

    /// Adds `count` confirmations to each of `sequences` in a publisher's window.
    pub(super) fn confirm(&mut self, at: usize, sequences: Range<u32>, count: u32, now: Instant) {
        if let Some(window) = &mut self.publishers[at].window
            && window.confirm(sequences, count, now)
        {
            self.queue_send(at);
        }
    }

    /// Queues a publisher for the next send pass.
    pub(super) fn queue_send(&mut self, at: usize) {
        let publisher = &mut self.publishers[at];
        if !publisher.is_send_queued {
            publisher.is_send_queued = true;
            self.send_queue
                .push(u32::try_from(at).expect("publishers are counted with 32 bits"));
        }
    }

    /// Handles a completed write with `left` bytes still queued.
    pub(super) fn writable(&mut self, local: u32, left: usize) {
        let member = &mut self.members[local as usize];
        member.queued = u32::try_from(left).unwrap_or(u32::MAX);
        let Some(at) = member.publisher else {
            return;
        };
        if member.queued > QUEUED_BYTES_MAX / 2 {
            return;
        }
        let publisher = &mut self.publishers[at as usize];
        let mut waits = !publisher.backlog.is_empty() || publisher.clears > 0;
        if let Some(window) = &mut publisher.window {
            // Without subscribers or acknowledgements, write completion is the only feedback.
            if left == 0 && window.needs_no_confirmation() {
                window.reset();
            }
            waits |= window.has_room();
        }
        if waits {
            self.queue_send(at as usize);
        }
    }

    /// Resets stalled windows.
    pub(super) fn reset_stalled_windows(&mut self, now: Instant) {
        if self.stall_check_at == Instant::ZERO || self.stall_check_at > now {
            return;
        }
        let before = now - STALL_TIMEOUT;
        let mut is_active = false;
        for at in 0..self.publishers.len() {
            let publisher = &mut self.publishers[at];
            let Some(window) = &mut publisher.window else {
                continue;
            };
            is_active |=
                window.has_outstanding() || self.groups[usize::from(publisher.group)].publishing;
            let ready = self.members[publisher.member as usize].phase == Phase::Ready;
            if ready && !window.needs_no_confirmation() && window.is_stalled_since(before) {
                window.reset();
                self.counters.stalls += 1;
                self.queue_send(at);
            }
        }
        self.stall_check_at = if is_active {
            now + STALL_CHECK_INTERVAL
        } else {
            Instant::ZERO
        };
    }
}
