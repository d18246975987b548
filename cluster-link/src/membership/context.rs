//! The runtime that foca calls: encryption, timers and the output buffer.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use foca::{Notification, Runtime};
use wire_message::Instant;

use super::identity::{Identity, REMOVED};
use super::outputs::{Event, Member, Outputs};
use super::seal::Sealer;
use super::timers::{Timer, Timers};
use crate::NodeId;

/// The first byte of a datagram's content. Then follows the identity of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A SWIM message.
    Swim = 0,
    /// Permanently removed nodes.
    Removed = 1,
    /// The receiver's incarnation is superseded.
    Superseded = 2,
}

impl Kind {
    pub(crate) const fn of(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Swim),
            1 => Some(Self::Removed),
            2 => Some(Self::Superseded),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct GossipContext {
    pub(crate) sealer: Sealer,
    pub(crate) timers: Timers,
    /// The nodes reported to the driver as up.
    pub(crate) up: BTreeSet<NodeId>,
    /// Whether the last probe failed: known before the next one begins.
    probe_failed: bool,
}

impl GossipContext {
    pub(crate) const fn new(sealer: Sealer) -> Self {
        Self {
            sealer,
            timers: Timers::new(),
            up: BTreeSet::new(),
            probe_failed: false,
        }
    }

    pub(crate) fn send(
        &mut self,
        to: SocketAddr,
        kind: Kind,
        out: &mut Outputs,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = out.bytes.len();
        self.sealer.seal(&mut out.bytes, |bytes| {
            bytes.push(kind as u8);
            write(bytes);
        });
        out.finish(to, start);
    }

    /// The foca runtime for an input at `now`.
    pub(crate) const fn at<'a>(
        &'a mut self,
        now: Instant,
        out: &'a mut Outputs,
    ) -> SwimRuntime<'a> {
        SwimRuntime {
            gossip_io: self,
            now,
            out,
        }
    }
}

/// The foca runtime for the duration of one input.
pub(crate) struct SwimRuntime<'a> {
    gossip_io: &'a mut GossipContext,
    now: Instant,
    out: &'a mut Outputs,
}

impl Runtime<Identity> for SwimRuntime<'_> {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::MemberDown(id) => {
                if self.gossip_io.up.remove(&id.node) {
                    self.out.events.push(Event::Down(id.node));
                }
            }
            Notification::MemberUp(id) => {
                if self.gossip_io.up.insert(id.node) {
                    self.out.events.push(Event::Up(member(id)));
                }
            }
            // If the node also goes down or comes up, a separate notification follows.
            Notification::Rename(old, new) => {
                let differs = old.run != new.run || old.profile != new.profile;
                if differs && new.run != REMOVED && self.gossip_io.up.contains(&new.node) {
                    self.out.events.push(Event::Changed(member(new)));
                }
            }
            Notification::Active
            | Notification::Defunct
            | Notification::Idle
            | Notification::Rejoin(_) => {}
        }
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        self.gossip_io
            .send(to.profile.address, Kind::Swim, self.out, |bytes| {
                bytes.extend(data);
            });
    }

    fn submit_after(&mut self, timer: foca::Timer<Identity>, after: Duration) {
        match &timer {
            // A removed node stays removed.
            foca::Timer::RemoveDown(id) if id.run == REMOVED => return,
            foca::Timer::ChangeSuspectToDown { .. } => {
                self.gossip_io.probe_failed = true;
            }
            // Each probe ends when the next one begins.
            foca::Timer::ProbeRandomMember(_) => {
                if core::mem::take(&mut self.gossip_io.probe_failed) {
                    self.gossip_io.timers.extend_timeouts();
                } else {
                    self.gossip_io.timers.shorten_timeouts();
                }
            }
            foca::Timer::PeriodicAnnounce(_)
            | foca::Timer::PeriodicAnnounceDown(_)
            | foca::Timer::PeriodicGossip(_)
            | foca::Timer::RemoveDown(_)
            | foca::Timer::SendIndirectProbe { .. } => {}
        }
        self.gossip_io
            .timers
            .add(Timer::Swim(timer), after, self.now);
    }
}

pub(crate) fn member(id: &Identity) -> Member {
    Member {
        node: id.node,
        run: id.run,
        profile: Arc::clone(&id.profile),
    }
}
