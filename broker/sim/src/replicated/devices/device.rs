//! The script of a device, or of the monitor that receives the wills.

use core::time::Duration;

use shard_replication::{Leader, PartitionId};
use wire_client::Settings;
use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use crate::client::{self, ConnectOptions, Event};
use crate::history::{Ending, PublishId, Published, WillState};
use crate::replicated::context::{
    Context, FAILOVER_TIMEOUT, PARTITIONS, SESSION_WAIT, machine_index,
};
use crate::replicated::network::{Loss, MTU};
use crate::replicated::node_client::{Abandoned, Environment, NodeClient, session};
use crate::replicated::permanent::PermanentFault;
use crate::replicated::world::running;
use crate::violation::{Checked, ensure};

/// No wildcard of the other clients matches it.
pub(super) const WILL_TOPIC: &str = "$device/will";

/// A delayed message follows the copy of its publisher's will to their partition, so its PUBACK shows that the copy is committed.
const BARRIER_TOPIC: &str = "$device/none";

const PAYLOAD_BYTES: usize = 8;

/// How long an abandoned CONNECT can take effect. Its leader may be paused for three failover timeouts, and then park it. One
/// that runs closes a silent channel sooner.
const STRAY_CONNECT_LIFE: Duration = FAILOVER_TIMEOUT
    .saturating_mul(3)
    .saturating_add(SESSION_WAIT);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A clean session on this machine. Each connection is that of a new device.
    Clean(usize),
    /// It sends DISCONNECT when its leader has been replaced and its node does not know that yet.
    Leaving,
    Monitor,
    /// It sends messages to its own subscription, and reconnects at once.
    Returning,
    /// It does not return when it is disconnected during the faults.
    Vanishing,
}

pub(super) struct Device {
    number: usize,
    role: Role,
    client: NodeClient,
    connection: Option<Connection>,
    deferred: Vec<DeferredWill>,
    /// Until when each CONNECT may reach the leader whose node crashed before answering, or gave up on it. Oldest first.
    stray_connects: Vec<Instant>,
    /// Its last message and when that was sent, until it is delivered or refused.
    awaited: Option<(PublishId, Instant)>,
    progress_at: Instant,
    round_trips_left: usize,
    /// `None` once it is gone.
    act_at: Option<Instant>,
}

/// A will that is dropped if its device is back in time.
struct DeferredWill {
    will: PublishId,
    due: Instant,
    /// The machine that has proxied its connection to a faulty one, and must report there why that has ended.
    proxy: Option<usize>,
}

struct Connection {
    will: PublishId,
    /// The leader that the consensus had appointed at CONNACK.
    leader: Option<Leader>,
    /// No grace period can have begun before this time.
    alive_at: Instant,
    /// Whether it has had its SUBACK or, with a clean session, its PUBACK.
    is_confirmed: bool,
    must_confirm: bool,
}

impl Device {
    pub(super) fn new(
        number: usize,
        role: Role,
        partition: PartitionId,
        context: &mut Context,
    ) -> Self {
        let mut ids = (0..1000).map(|it| format!("d{number}-{it}"));
        let id = ids.find(|it| PartitionId::of(it, PARTITIONS) == partition);
        let id = id.expect("there are few partitions");
        Self {
            number,
            role,
            client: NodeClient::new(id, Settings::default(), context),
            connection: None,
            deferred: Vec::new(),
            stray_connects: Vec::new(),
            awaited: None,
            progress_at: Instant::ZERO,
            round_trips_left: if role == Role::Returning {
                usize::MAX
            } else {
                0
            },
            act_at: Some(Instant::ZERO),
        }
    }

    /// `connections` counts those of all devices.
    pub(super) fn step(
        &mut self,
        connections: &mut usize,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let now = environment.context.now;
        let Some(mut connection) = self.connection.take() else {
            if self.act_at.is_some_and(|at| now >= at) {
                self.connect(connections, environment);
            }
            return Ok(());
        };
        if running(environment.nodes, self.client.node()).is_none()
            && !self.client.is_connected()
            && self
                .client
                .connection
                .as_ref()
                .is_some_and(client::Connection::is_flushed)
        {
            self.stray_connects.push(now + STRAY_CONNECT_LIFE);
        }
        let had = self.client.session;
        let (events, has_ended) = self.client.poll(environment)?;
        ensure(
            had.is_none() || had == self.client.session,
            "session",
            || format!("{} lost its session", self.client.id),
        )?;
        for event in events {
            self.handle(event, &mut connection, environment);
        }
        let context = &mut *environment.context;
        if has_ended {
            return self.disconnected(&connection, context);
        }
        if self.role == Role::Leaving
            && context.has_faults
            && connection.is_confirmed
            && self.client.leader_in(environment.consensus.map()) != connection.leader
            && let Some(mut old) = self.client.disconnect(false, context)
        {
            old.send(environment.nodes, now);
            old.close(environment.nodes, now);
            if context.has_healthy_majority() {
                context
                    .history
                    .set_will(connection.will, WillState::Withdrawn);
                context.stats.disconnects_in_moves += 1;
            }
            self.act_at = None;
            return Ok(());
        }
        if self.client.is_connected() {
            self.act(&mut connection, environment);
        }
        self.client.flush(environment.nodes, now);
        self.connection = Some(connection);
        Ok(())
    }

    /// Sends DISCONNECT.
    pub(super) fn leave(mut self, context: &mut Context) -> Option<Abandoned> {
        let old = self.client.disconnect(false, context);
        old.or_else(|| {
            Some(
                self.client
                    .leave(Ending::Cut, context)?
                    .closing_at(context.now),
            )
        })
    }

    pub(super) fn stop(&mut self) {
        self.round_trips_left = self.round_trips_left.min(1);
    }

    pub(super) fn check_stopped(&self) -> Checked {
        ensure(self.round_trips_left == 0, "liveness", || {
            format!("{} completes no round trip", self.client.id)
        })
    }

    pub(super) fn check_progress(&self, bound: Duration, now: Instant) -> Checked {
        let holds = self.role != Role::Returning || now.since(self.progress_at) <= bound;
        ensure(holds, "progress", || {
            let (id, partition) = (&self.client.id, self.client.partition().0);
            format!("{id} in p{partition} has made no progress for {bound:?}")
        })
    }

    pub(super) const fn is_clean(&self) -> bool {
        matches!(self.role, Role::Clean(_))
    }

    fn topic(&self) -> String {
        match self.role {
            Role::Clean(_) => BARRIER_TOPIC.to_owned(),
            Role::Monitor => WILL_TOPIC.to_owned(),
            Role::Leaving | Role::Returning | Role::Vanishing => format!("$device/{}", self.number),
        }
    }

    fn connect(&mut self, connections: &mut usize, environment: &mut Environment<'_>) {
        let machine = if let Role::Clean(home) = self.role {
            home
        } else {
            environment.context.rng.below(environment.nodes.len())
        };
        let is_allowed = self.is_clean() || !environment.context.faulty.contains(&machine);
        if !is_allowed || !environment.is_reading(machine) {
            return;
        }
        let (context, network) = (&mut *environment.context, environment.network);
        let (now, deferred) = (context.now, self.deferred.len());
        // A CONNECT that overtakes the proxy's report is an ordinary takeover, which publishes the will.
        self.deferred
            .retain(|it| !it.proxy.is_some_and(|it| network.withholds(it, now)));
        context.stats.overtaken_reports += (deferred - self.deferred.len()) as u64;
        if self.is_clean() {
            let id = format!("d{}-{connections}", self.number);
            self.client.rename(id, &mut context.recorder());
            self.client.forget_in_flight();
        }
        *connections += 1;
        let options = ConnectOptions {
            will: Some((
                Published::new(WILL_TOPIC, Qos::AtLeastOnce, PAYLOAD_BYTES),
                0,
            )),
            ..session(!self.is_clean())
        };
        let will = self.client.connect(machine, options, environment);
        self.connection = will.map(|will| Connection {
            will,
            leader: None,
            alive_at: now,
            is_confirmed: false,
            must_confirm: true,
        });
    }

    fn handle(
        &mut self,
        event: Event,
        connection: &mut Connection,
        environment: &mut Environment<'_>,
    ) {
        let context = &mut *environment.context;
        let now = context.now;
        match event {
            Event::Connected { .. } => {
                connection.leader = self.client.leader_in(environment.consensus.map());
                for deferred in self.deferred.drain(..).filter(|it| now < it.due) {
                    context.history.set_will(deferred.will, WillState::Returned);
                    context.stats.dropped_wills += 1;
                }
            }
            Event::Delivered(arrival) => {
                if let Some((_, sent_at)) = self.awaited.take_if(|it| Some(it.0) == arrival.message)
                {
                    connection.alive_at = connection.alive_at.max(sent_at);
                    (self.progress_at, self.act_at) = (now, Some(context.after(100, 500)));
                    self.round_trips_left -= 1;
                }
            }
            Event::Finished(_, reason) if reason.is_error() => self.awaited = None,
            Event::Finished(..) => connection.is_confirmed |= self.is_clean(),
            Event::Subscribed { has_failed } => {
                (connection.is_confirmed, connection.must_confirm) = (!has_failed, has_failed);
            }
            Event::Refused(ReasonCode::ServerUnavailable) => {
                self.stray_connects.push(now + STRAY_CONNECT_LIFE);
            }
            Event::Accepted(_)
            | Event::Disconnected(_)
            | Event::Pong
            | Event::Refused(_)
            | Event::Released(_)
            | Event::Unsubscribed { .. } => {}
        }
    }

    fn act(&mut self, connection: &mut Connection, environment: &mut Environment<'_>) {
        let (now, permanent) = (environment.context.now, environment.context.permanent);
        let must_confirm = core::mem::take(&mut connection.must_confirm);
        if must_confirm && !self.is_clean() {
            self.client
                .subscribe(&[&self.topic()], Qos::AtLeastOnce, environment);
        } else if must_confirm
            || connection.is_confirmed
                && self.round_trips_left > 0
                && self.awaited.is_none()
                && self.act_at <= Some(now)
                && self.client.outbound.is_empty()
        {
            let is_large = permanent == Some(PermanentFault::LossyPaths(Loss::LargePackets));
            let bytes = if is_large { MTU } else { PAYLOAD_BYTES };
            let message = Published {
                delay_s: self.is_clean().then_some(0),
                ..Published::new(self.topic(), Qos::AtLeastOnce, bytes)
            };
            let id = self.client.publish(message, environment);
            self.awaited = Some((id.expect("the window is empty"), now));
        }
    }

    /// The cluster has ended the connection, or its node has crashed.
    fn disconnected(&mut self, connection: &Connection, context: &mut Context) -> Checked {
        let old = self.client.leave(Ending::ByBroker, context);
        let Abandoned {
            node,
            connection: old,
            ..
        } = old.expect("it had a connection");
        let will = connection.will;
        self.act_at = Some(context.after(1, 150));
        let is_gone = self.is_clean() || self.role == Role::Vanishing && context.has_faults;
        if is_gone && connection.is_confirmed {
            context.history.set_will(will, WillState::Due);
        }
        if let Role::Clean(machine) = self.role {
            context.stats.clean_wills += u64::from(connection.is_confirmed);
            let is_healthy = context.has_healthy_majority() && !context.faulty.contains(&machine);
            return ensure(!is_healthy, "presence", || {
                format!("{} is evicted from a healthy node", self.client.id)
            });
        }
        // A proxy that cannot tell the leader why it closed leaves an ordinary takeover, which publishes the will.
        let is_reported = context.permanent.is_some();
        let is_at_leader = connection.leader.is_some_and(|it| it.member == node);
        let is_taken_over = old.disconnect_reason == Some(ReasonCode::SessionTakenOver);
        // The DISCONNECT of a takeover can be late, so what counts is when the connection was last known to be alive.
        self.stray_connects
            .retain(|until| connection.alive_at < *until);
        if is_gone && connection.is_confirmed {
            context.stats.deferred_wills += 1;
            self.act_at = None;
        } else if is_taken_over && !self.stray_connects.is_empty() {
            // Its own earlier CONNECT has arrived, which is an ordinary takeover too.
            self.stray_connects.remove(0);
        } else if is_reported || is_at_leader {
            let grace = Duration::from_secs(context.will_grace_s.into())
                .saturating_sub(context.clock_skew());
            let is_faulty = |it: Leader| context.faulty.contains(&machine_index(it.member.node));
            self.deferred.push(DeferredWill {
                will,
                due: connection.alive_at + grace,
                proxy: connection
                    .leader
                    .is_some_and(|it| !is_at_leader && is_faulty(it))
                    .then(|| machine_index(node.node)),
            });
        }
        Ok(())
    }
}
