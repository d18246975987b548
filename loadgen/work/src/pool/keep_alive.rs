//! Sends PINGREQ from a scan that visits each client several times per keep-alive interval.
//!
//! Adjacent clients connected together and fall due together. Each step therefore strides across
//! the whole pool, which spreads pings evenly, as with real devices, and avoids bursts.

use core::time::Duration;

use loadgen_plan::Plan;
use wire_message::Instant;

use super::ClientPool;
use super::member::{Flags, Phase};
use crate::Out;
use crate::limits::SCAN_STEP;

/// How often each client is visited per keep-alive interval.
const VISITS: u32 = 4;

/// Position and timing of the keep-alive scan.
#[derive(Debug)]
pub(super) struct Scan {
    /// Duration of a full scan; `None` if keep-alive is disabled for all clients.
    round: Option<Duration>,
    next_at: Option<Instant>,
    /// The next step, which is also the index of the first client it visits.
    cursor: u32,
}

impl Scan {
    pub(super) fn new(plan: &Plan) -> Self {
        let times = plan.groups.iter().map(|group| group.connect.keep_alive_s);
        let shortest = times.filter(|&time| time > 0).min();
        let shortest = shortest.filter(|_| !plan.target.raw);
        Self {
            round: shortest.map(|time| Duration::from_secs(time.into()) / VISITS),
            next_at: None,
            cursor: 0,
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.next_at
    }
}

impl ClientPool {
    /// Visits the next clients, and pings those that have been silent.
    pub(super) fn scan(&mut self, now: Instant, out: &mut Out) {
        let Some(round) = self.scan.round else {
            return;
        };
        let due = *self.scan.next_at.get_or_insert(now);
        if due > now {
            return;
        }
        let step = round.min(SCAN_STEP);
        let steps = round.as_nanos() / step.as_nanos();
        let steps = u32::try_from(steps).unwrap_or(u32::MAX);
        let all = u32::try_from(self.members.len()).expect("clients are counted with 32 bits");
        for local in (self.scan.cursor..all).step_by(steps as usize) {
            self.visit(local, now, out);
        }
        self.scan.cursor = (self.scan.cursor + 1) % steps;
        // A late scan need not catch up, because pings are sent well before the deadline.
        self.scan.next_at = Some(now + step);
    }

    /// Pings a client that has been idle, or closes its connection if PINGRESP is overdue.
    fn visit(&mut self, local: u32, now: Instant, out: &mut Out) {
        // A device pings on a timer, whatever else it sends.
        let is_device = self.message_time(local).is_some();
        let member = self.member(local);
        if member.phase != Phase::Ready || member.keep_alive_s == 0 {
            return;
        }
        if member.flags.has(Flags::PINGED) {
            member.unanswered += 1;
            // No PINGRESP for more than one keep-alive interval.
            if u32::from(member.unanswered) > VISITS {
                self.lost(local, out);
            }
            return;
        }
        let keep_alive = Duration::from_secs(member.keep_alive_s.into());
        // True on the third visit after a ping, and at most 7/8 of the interval after any other
        // packet.
        if is_device || now.since(member.last_sent) >= keep_alive * 5 / 8 {
            member.flags.set(Flags::PINGED, true);
            // It is connected, and PINGREQ always fits.
            let _ = member.client.ping(now, &mut out.bytes);
            self.emit_send(local, now, out);
        }
    }
}
