//! Clients that read slowly: after each read they pause until their rate allows the next one.
//!
//! A *device* pauses at each message instead, and sees neither it nor any later packet until the pause is over.

use std::collections::{BTreeMap, BTreeSet};

use core::time::Duration;

use loadgen_plan::Reading;
use wire_message::Instant;
use wire_mqtt::{Frame, PacketType, frame};

use super::ClientPool;
use super::member::{Flags, Phase};
use super::receive::ProtocolViolation;
use crate::limits::{PACKET_BYTES_MAX, READ_AHEAD};
use crate::{Action, Out};

/// Rate-limited readers, and the time at which each may read again.
#[derive(Debug, Default)]
pub(super) struct SlowReaders {
    read_until: BTreeMap<u32, Instant>,
    wakes: BTreeSet<(Instant, u32)>,
}

impl SlowReaders {
    pub(super) fn is_empty(&self) -> bool {
        self.read_until.is_empty()
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.wakes.first().map(|(wake, _)| *wake)
    }

    pub(super) fn forget(&mut self, local: u32) {
        if let Some(until) = self.read_until.remove(&local) {
            self.wakes.remove(&(until, local));
        }
    }
}

impl ClientPool {
    /// Charges `bytes` to a client's read rate, and pauses the client if it is exceeded.
    pub(super) fn read_slowly(&mut self, local: u32, bytes: usize, now: Instant, out: &mut Out) {
        let group = self.members[local as usize].group;
        let Reading::BytesPerSecond(rate) = self.plan.groups[usize::from(group)].reading else {
            return;
        };
        let before = self.slow.read_until.get(&local).copied().unwrap_or(now);
        self.slow.wakes.remove(&(before, local));
        let nanos = bytes as u64 * 1_000_000_000 / rate.max(1);
        let until = before.max(now) + Duration::from_nanos(nanos);
        self.slow.read_until.insert(local, until);
        let (client, _) = self.number(local);
        let flags = &mut self.member(local).flags;
        let paused = flags.has(Flags::PAUSED);
        if until > now + READ_AHEAD || paused {
            flags.set(Flags::PAUSED, true);
            self.slow.wakes.insert((until, local));
            if !paused {
                out.actions.push(Action::Pause(client));
            }
        }
    }

    /// The time that a device needs for one message; `None` for any other client.
    pub(super) fn message_time(&self, local: u32) -> Option<Duration> {
        let group = self.members[local as usize].group;
        match self.plan.groups[usize::from(group)].reading {
            Reading::MessagesPerSecond(rate) => Duration::from_secs(1).checked_div(rate),
            Reading::Full | Reading::BytesPerSecond(_) => None,
        }
    }

    /// Handles a device's buffered packets up to the next message, and pauses there. The first message is handled too if
    /// its time `is_over`. A paused device does not read, which bounds its buffer.
    pub(super) fn run_device(&mut self, local: u32, is_over: bool, now: Instant, out: &mut Out) {
        if self.slow.read_until.contains_key(&local) {
            return;
        }
        let mut pending = core::mem::take(&mut self.member(local).pending);
        let handled = ready_bytes(&pending, is_over).and_then(|(ready, has_message)| {
            Ok((
                self.process(local, &pending[..ready], now, out)?,
                has_message,
            ))
        });
        let Ok((taken, has_message)) = handled else {
            return self.lost(local, out);
        };
        self.emit_send(local, now, out);
        let (client, _) = self.number(local);
        let member = self.member(local);
        if member.phase == Phase::Closing {
            return;
        }
        pending.drain(..taken);
        member.pending = pending;
        if member.flags.has(Flags::PAUSED) != has_message {
            member.flags.set(Flags::PAUSED, has_message);
            out.actions.push(if has_message {
                Action::Pause(client)
            } else {
                Action::Resume(client)
            });
        }
        if let Some(time) = self.message_time(local).filter(|_| has_message) {
            self.slow.read_until.insert(local, now + time);
            self.slow.wakes.insert((now + time, local));
        }
    }

    /// Resumes the readers whose pause has expired.
    pub(super) fn resume_readers(&mut self, now: Instant, out: &mut Out) {
        while let Some((wake, local)) = self.slow.wakes.first().copied()
            && wake <= now
        {
            self.slow.wakes.pop_first();
            if self.message_time(local).is_some() {
                self.slow.forget(local);
                self.run_device(local, true, now, out);
                continue;
            }
            let (client, _) = self.number(local);
            self.member(local).flags.set(Flags::PAUSED, false);
            out.actions.push(Action::Resume(client));
        }
    }
}

/// The length of the whole packets before the first message, or the second if `takes_one`, and whether that message is there.
fn ready_bytes(bytes: &[u8], mut takes_one: bool) -> Result<(usize, bool), ProtocolViolation> {
    let mut ready = 0;
    while let Frame::Whole { size } = frame(&bytes[ready..], PACKET_BYTES_MAX)? {
        let is_message = matches!(PacketType::of(bytes[ready]), Some(PacketType::Publish));
        if is_message && !core::mem::take(&mut takes_one) {
            return Ok((ready, true));
        }
        ready += size as usize;
    }
    Ok((ready, false))
}
