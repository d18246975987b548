//! A conforming MQTT client with random behaviour.
//!
//! `wire/client` implements the protocol. This module chooses actions and records the history.

mod absence;
mod connect;
mod event;
mod memory;
mod publish;
mod receive;
mod restart;
mod script;
mod subscribe;
mod wire;

use core::time::Duration;

use wire_client::{Acknowledge, Client as Protocol, Settings, State};
use wire_message::{Instant, ShardId};
use wire_mqtt::{ReasonCode, Version};

use self::event::OwnedEvent;
use self::memory::Memory;
use self::wire::{Ghost, Wire, flush};
use crate::history::{ClientNumber, Ending};
use crate::links::LinkId;
use crate::outside::SimContext;
use crate::violation::{Checked, Violation, ensure};

/// Maximum in-flight QoS 1 and 2 publishes, unless the broker's limit is lower.
const INFLIGHT_MAX: u16 = 20;

/// The role of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Gets everything, always connected.
    Observer,
    /// Publishes and subscribes at random.
    Ordinary,
    /// A member of a shared group, and of nothing else.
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
    Calm,
    /// Ends its session and disconnects.
    Leaving,
}

/// A client: its session's memory, and its connection, if it has one.
#[derive(Debug)]
pub(crate) struct Client {
    number: ClientNumber,
    id: String,
    version: Version,
    kind: Kind,
    protocol: Protocol,
    memory: Memory,
    wire: Option<Wire>,
    /// Connections that were left open when a new one was made.
    ghosts: Vec<Ghost>,
    asleep_until: Instant,
    has_left: bool,
    /// Whether an administrator has ever kicked the client.
    was_kicked: bool,
    /// Whether the client stays offline regardless of its behaviour.
    is_away: bool,
}

impl Client {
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
        let protocol = Protocol::new(Settings {
            acknowledge: Acknowledge::ByCaller,
            inflight_max: INFLIGHT_MAX,
            aliases_max: context.rng.pick(&[0, 0, 3]),
        });
        Self {
            number,
            id: number.id(),
            version,
            kind,
            protocol,
            memory: Memory::default(),
            wire: None,
            ghosts: Vec::new(),
            asleep_until: Instant::ZERO,
            has_left: false,
            was_kicked: false,
            is_away: false,
        }
    }

    /// Runs one step. Returns a new transport, if any, and the shard that must accept it.
    pub(crate) fn act(
        &mut self,
        behavior: Behavior,
        context: &mut SimContext,
    ) -> Result<Option<(ShardId, LinkId)>, Violation> {
        self.poll_abandoned(context)?;
        if behavior != Behavior::Random {
            self.asleep_until = self.asleep_until.min(context.now);
        }
        if self.wire.is_none() {
            if self.is_away || context.is_stopping {
                return Ok(None);
            }
            return self.maybe_connect(behavior, context);
        }
        if self.asleep_until <= context.now {
            self.read(context)?;
        }
        self.acknowledge(behavior, context)?;
        self.ping_if_due(context)?;
        let arrival = match behavior {
            Behavior::Random => self.follow_script(context)?,
            Behavior::Calm => {
                if matches!(self.kind, Kind::Observer | Kind::Transient) {
                    self.subscribe_once(context)?;
                }
                None
            }
            Behavior::Leaving => {
                self.leave(context)?;
                None
            }
        };
        if let Some(wire) = &mut self.wire {
            flush(wire.link, &mut wire.unsent, context);
        }
        Ok(arrival)
    }

    /// Marks the client as kicked, so that it expects the disconnect. Returns its id.
    pub(crate) fn kicked(&mut self) -> String {
        self.was_kicked = true;
        self.id.clone()
    }

    /// Describes the pending work, for failure reports.
    pub(crate) fn state(&self) -> String {
        let Self {
            id,
            memory,
            wire,
            ghosts,
            ..
        } = self;
        format!(
            "{id} {:?} {memory:?} {wire:?} ghosts {ghosts:?}",
            self.protocol.state()
        )
    }

    /// The transport in use.
    pub(crate) fn link(&self) -> Option<LinkId> {
        self.wire.as_ref().map(|wire| wire.link)
    }

    /// Whether no work is pending.
    pub(crate) fn is_quiet(&self) -> bool {
        self.ghosts.is_empty()
            && self.memory.outbound.is_empty()
            && self.memory.unreleased.is_empty()
            && self.wire.as_ref().is_none_or(Wire::is_quiet)
    }

    /// Whether the client is connected.
    pub(crate) fn is_connected(&self) -> bool {
        self.protocol.state() == State::Connected
    }

    /// Whether the client is connected and has no pending request.
    pub(crate) fn is_served(&self) -> bool {
        self.is_connected() && self.is_quiet()
    }

    /// Whether the client is connected or deliberately offline.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_connected() || self.is_away
    }

    /// Whether the client has no connection.
    pub(crate) const fn is_gone(&self) -> bool {
        self.wire.is_none()
    }

    /// Whether the client has ended its session and disconnected.
    pub(crate) const fn has_left(&self) -> bool {
        self.has_left
    }

    /// Reads and handles incoming packets.
    fn read(&mut self, context: &mut SimContext) -> Checked {
        let Some(wire) = &mut self.wire else {
            return Ok(());
        };
        let (bytes, is_at_end) = wire.read(context);
        let mut events = Vec::new();
        self.protocol
            .handle_input(&bytes, context.now, &mut wire.unsent, |event| {
                events.push(OwnedEvent::from(event));
            })
            .map_err(|error| Violation::new("well_formed", format!("{}: {error}", self.id)))?;
        for event in events {
            self.handle(event, context)?;
        }
        if is_at_end {
            self.closed_by_broker(context)?;
        }
        Ok(())
    }

    /// Polls abandoned connections until the broker closes them.
    fn poll_abandoned(&mut self, context: &mut SimContext) -> Checked {
        for ghost in &mut self.ghosts {
            ghost.act(self.version, context)?;
        }
        for place in (0..self.ghosts.len()).rev() {
            if !self.ghosts[place].is_over() {
                continue;
            }
            let ghost = self.ghosts.swap_remove(place);
            let is_broken = context.links[ghost.link].is_broken;
            let is_told = ghost.farewell == Some(ReasonCode::SessionTakenOver);
            let is_silent = self.version != Version::V5 || is_broken || ghost.said_goodbye;
            // [v5 3.1.4-3]: a takeover sends DISCONNECT, unless one was already sent.
            ensure(
                ghost.farewell.is_some() || is_silent || !ghost.is_up,
                "takeover",
                || {
                    format!(
                        "{} was taken over on {:?} and not told",
                        self.id, ghost.link
                    )
                },
            )?;
            context.stats.taken_over += u64::from(is_told);
            let now = context.now;
            context
                .links
                .close_by_client(ghost.link, now, &mut context.rng);
            context.moved += 1;
        }
        Ok(())
    }

    /// The broker closed the connection, or it broke.
    fn closed_by_broker(&mut self, context: &mut SimContext) -> Checked {
        let Some(wire) = self.wire.take() else {
            return Ok(());
        };
        self.protocol.connection_lost();
        let is_broken = context.links[wire.link].is_broken;
        let ending = if is_broken {
            Ending::Broken
        } else {
            Ending::ByBroker
        };
        context.note(format_args!("{} lost {:?}: {ending:?}", self.id, wire.link));
        let now = context.now;
        context
            .links
            .close_by_client(wire.link, now, &mut context.rng);
        self.ended(&wire, ending, context);
        // [v5 4.13.2-1]
        let is_told = wire.farewell == Some(ReasonCode::ServerShuttingDown)
            || (wire.farewell == Some(ReasonCode::QuotaExceeded) && context.may_disk_fail())
            || (wire.farewell == Some(ReasonCode::AdministrativeAction) && self.was_kicked);
        let is_silent = is_broken || self.version != Version::V5 || !context.is_stopping;
        ensure(is_told || is_silent || !wire.is_up, "stop", || {
            format!(
                "{} was told {:?} when the broker stopped",
                self.id, wire.farewell
            )
        })?;
        let may_refuse = context.plan.may_refuse()
            || self.was_kicked
            || context.is_stopping
            || context.may_disk_fail()
            || (!wire.is_up && context.may_be_overloaded());
        let slept = context.now.since(self.asleep_until) < Duration::from_mins(1)
            && self.asleep_until != Instant::ZERO;
        ensure(is_broken || slept || may_refuse, "neighbours", || {
            format!(
                "{} did nothing wrong and was disconnected: {:?}",
                self.id, wire.farewell
            )
        })
    }

    /// Sends PINGREQ in time.
    fn ping_if_due(&mut self, context: &SimContext) -> Checked {
        let Some(wire) = &mut self.wire else {
            return Ok(());
        };
        let early = Duration::from_secs(u64::from(wire.wish.keep_alive_s)) / 2;
        let is_due = self
            .protocol
            .next_timeout()
            .is_some_and(|due| due <= context.now + early);
        if is_due && self.asleep_until <= context.now && self.protocol.state() == State::Connected {
            self.protocol
                .ping(context.now, &mut wire.unsent)
                .map_err(|error| Violation::new("well_formed", error.to_string()))?;
        }
        Ok(())
    }
}
