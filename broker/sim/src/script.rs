//! The random behaviour of a conforming client in a standalone run, and what it expects of its connections.

mod connect;
mod offline;
mod pod;
mod publish;
mod random;
mod receive;
mod restart;
mod subscribe;
mod transport;

use core::time::Duration;
use std::collections::BTreeSet;

use wire_client::{Acknowledge, Settings};
use wire_message::{Instant, ShardId};
use wire_mqtt::{PacketId, ReasonCode, Version};

use self::connect::V3_EXPIRY_S;
use self::pod::Pod;
use self::transport::{AbandonedConnection, flush, read_packets};
use crate::client::Client;
use crate::context::SimContext;
use crate::history::{ClientNumber, Ending};
use crate::links::LinkId;
use crate::violation::{Checked, Violation, ensure};

/// Maximum in-flight QoS 1 and 2 publishes, unless the broker's limit is lower.
const INFLIGHT_MAX: u16 = 20;

/// The role of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Subscribes to all topics and stays connected.
    Observer,
    /// Publishes and subscribes at random.
    Ordinary,
    /// Has only a shared subscription.
    Member,
    /// Has no persistent session, and exchanges messages only with other transient clients.
    Transient,
}

/// How a client behaves now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// Acts at random.
    Random,
    /// Stays connected or resumes its session, reads and acknowledges.
    Quiescing,
    /// Ends its session and disconnects.
    Leaving,
}

/// A client, and what its script knows beyond the protocol.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Script {
    client: Client,
    kind: Kind,
    /// The beginning of a packet that has arrived.
    received: Vec<u8>,
    /// The Session Present flag that the last CONNECT must get, if that is predictable.
    expected_present: Option<bool>,
    /// How long the session outlives a connection, seconds.
    expiry_s: u32,
    /// Whether an unconfirmed packet may have ended the session. Only a clean start resolves this.
    is_uncertain: bool,
    /// A connection whose CONNECT may be in transit, and could be overtaken by a new one.
    pending: Option<LinkId>,
    /// The retained QoS 2 deliveries that are not released. They are not persisted across restarts.
    retained: BTreeSet<PacketId>,
    /// The broker process that the client last connected to.
    process: u32,
    /// Connections that were left open when a new one was made.
    abandoned: Vec<AbandonedConnection>,
    stalled_until: Instant,
    has_left: bool,
    /// Whether an administrator has ever kicked the client.
    was_kicked: bool,
    /// Whether the client stays offline regardless of its behaviour.
    stays_offline: bool,
    /// The life of a member that is part of a deployment.
    pod: Option<Pod>,
}

impl Script {
    /// A client that has never connected.
    pub(crate) fn new(number: ClientNumber, kind: Kind, context: &mut SimContext) -> Self {
        let versions = [
            Version::V31,
            Version::V311,
            Version::V311,
            Version::V5,
            Version::V5,
            Version::V5,
        ];
        let version = match kind {
            Kind::Observer | Kind::Transient => Version::V5,
            Kind::Ordinary | Kind::Member => context.rng.pick(&versions),
        };
        let settings = Settings {
            acknowledge: Acknowledge::ByCaller,
            inflight_max: INFLIGHT_MAX,
            aliases_max: context.rng.pick(&[0, 0, 3]),
        };
        Self {
            client: Client::new(number, number.id(), version, settings),
            kind,
            received: Vec::new(),
            expected_present: None,
            expiry_s: 0,
            is_uncertain: false,
            pending: None,
            retained: BTreeSet::new(),
            process: 0,
            abandoned: Vec::new(),
            stalled_until: Instant::ZERO,
            has_left: false,
            was_kicked: false,
            stays_offline: false,
            pod: None,
        }
    }

    /// Runs one step. Returns a new transport, if any, and the shard that must accept it.
    pub(crate) fn act(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> Result<Option<(ShardId, LinkId)>, Violation> {
        self.note_alive(context);
        self.poll_abandoned(context)?;
        if behavior != Behavior::Random {
            self.stalled_until = self.stalled_until.min(context.now);
        }
        if self.is_gone() {
            let is_absent =
                behavior != Behavior::Leaving && self.pod.is_some_and(|it| !it.runs(context));
            if self.stays_offline || is_absent || context.is_stopping {
                return Ok(None);
            }
            return Ok(self.maybe_connect(behavior, context));
        }
        if self.stalled_until <= context.now {
            self.read(context)?;
        }
        self.acknowledge(behavior, context);
        self.ping_if_due(context.now);
        let arrival = match behavior {
            Behavior::Random => self.act_at_random(context),
            Behavior::Quiescing => {
                if matches!(self.kind, Kind::Observer | Kind::Transient) || self.pod.is_some() {
                    self.subscribe_once(context);
                }
                None
            }
            Behavior::Leaving => {
                self.leave(context);
                None
            }
        };
        if let Some(connection) = &mut self.client.connection {
            flush(connection, context);
        }
        Ok(arrival)
    }

    /// Records that the session exists now, if the client can be sure of that.
    fn note_alive(&self, context: &mut SimContext) {
        let is_lasting = self.expiry_s >= V3_EXPIRY_S && !self.is_uncertain;
        let is_alive = match &self.client.connection {
            Some(it) if it.is_accepted => {
                is_lasting || context.links[it.link].detached_at.is_none()
            }
            Some(it) => is_lasting && !it.options.clean_start && it.options.expiry_s >= V3_EXPIRY_S,
            None => is_lasting,
        };
        if let Some(session) = self
            .client
            .session
            .filter(|_| is_alive && self.kind == Kind::Member)
        {
            let now = context.history.next();
            context.history.session(session).alive_until = now;
        }
    }

    /// Marks the client as kicked, so that it expects the disconnect. Returns its id.
    pub(crate) fn kicked(&mut self) -> String {
        self.was_kicked = true;
        self.client.id.clone()
    }

    /// Describes the pending work, for failure reports.
    pub(crate) fn state(&self) -> String {
        format!("{self:?}")
    }

    /// The transport in use.
    pub(crate) fn link(&self) -> Option<LinkId> {
        self.client.link()
    }

    /// Whether no work is pending.
    pub(crate) fn has_no_work(&self) -> bool {
        self.abandoned.is_empty() && self.client.has_no_work()
    }

    /// Whether the client is connected and has no pending request.
    pub(crate) fn is_served(&self) -> bool {
        self.client.is_connected() && self.has_no_work()
    }

    /// Whether the client is connected or deliberately offline.
    pub(crate) fn is_settled(&self) -> bool {
        self.client.is_connected() || self.stays_offline || self.pod.is_some_and(|it| it.has_exited)
    }

    /// Whether the client has no connection.
    pub(crate) const fn is_gone(&self) -> bool {
        self.client.connection.is_none()
    }

    /// Whether the client has ended its session and disconnected.
    pub(crate) const fn has_left(&self) -> bool {
        self.has_left
    }

    /// Reads and handles incoming packets.
    fn read(&mut self, context: &mut SimContext) -> Checked {
        let Some(link) = self.link() else {
            return Ok(());
        };
        let (bytes, is_at_end) = read_packets(link, &mut self.received, context);
        for event in self.client.receive(&bytes, &mut context.recorder())? {
            self.handle(&event, context)?;
        }
        if is_at_end {
            self.closed_by_broker(context)?;
        }
        Ok(())
    }

    /// Polls abandoned connections until the broker closes them.
    fn poll_abandoned(&mut self, context: &mut SimContext) -> Checked {
        for old in &mut self.abandoned {
            old.act(self.client.version, context)?;
        }
        for position in (0..self.abandoned.len()).rev() {
            if !self.abandoned[position].is_over() {
                continue;
            }
            let old = self.abandoned.swap_remove(position);
            let (link, reason) = (old.connection.link, old.connection.disconnect_reason);
            let got_disconnect = reason == Some(ReasonCode::SessionTakenOver);
            let is_silent = self.client.version != Version::V5
                || context.links[link].is_broken
                || old.sent_disconnect;
            // [v5 3.1.4-3]: a takeover sends DISCONNECT, unless one was already sent.
            ensure(
                reason.is_some() || is_silent || !old.connection.is_accepted,
                "takeover",
                || {
                    format!(
                        "{} was taken over on {link:?} without DISCONNECT",
                        self.client.id
                    )
                },
            )?;
            context.stats.taken_over += u64::from(got_disconnect);
            let now = context.now;
            context.links.close_by_client(link, now, &mut context.rng);
            context.progress += 1;
        }
        Ok(())
    }

    /// The broker closed the connection, or it broke.
    fn closed_by_broker(&mut self, context: &mut SimContext) -> Checked {
        let is_broken = self.link().is_some_and(|it| context.links[it].is_broken);
        let ending = if is_broken {
            Ending::Broken
        } else {
            Ending::ByBroker
        };
        let Some(transport) = self.close(ending, context) else {
            return Ok(());
        };
        // [v5 4.13.2-1]
        let got_disconnect = transport.disconnect_reason == Some(ReasonCode::ServerShuttingDown)
            || (transport.disconnect_reason == Some(ReasonCode::QuotaExceeded)
                && context.may_disk_fail())
            || (transport.disconnect_reason == Some(ReasonCode::AdministrativeAction)
                && self.was_kicked);
        let is_silent = is_broken || self.client.version != Version::V5 || !context.is_stopping;
        ensure(
            got_disconnect || is_silent || !transport.is_accepted,
            "stop",
            || {
                format!(
                    "{} got {:?} when the broker stopped",
                    self.client.id, transport.disconnect_reason
                )
            },
        )?;
        let may_refuse = context.plan.may_refuse()
            || self.was_kicked
            || context.is_stopping
            || context.may_disk_fail()
            || (!transport.is_accepted && context.may_be_overloaded());
        let has_stalled = context.now.since(self.stalled_until) < Duration::from_mins(1)
            && self.stalled_until != Instant::ZERO;
        ensure(is_broken || has_stalled || may_refuse, "isolation", || {
            format!(
                "{} was disconnected without cause: {:?}",
                self.client.id, transport.disconnect_reason
            )
        })
    }

    /// Sends PINGREQ in time.
    fn ping_if_due(&mut self, now: Instant) {
        let Some(connection) = &self.client.connection else {
            return;
        };
        let early = Duration::from_secs(connection.options.keep_alive_s.into()) / 2;
        if self.client.must_ping_by(now + early) && self.stalled_until <= now {
            self.client.ping(now);
        }
    }
}
