//! The script of a publisher, a reader of a stream, or a worker of the queue.

use wire_client::{Acknowledge, Settings};
use wire_message::{Instant, Qos};
use wire_mqtt::{PacketId, ReasonCode};

use super::TOPICS;
use super::oracle::{StreamOracle, is_poison};
use crate::client::{Arrival, Event};
use crate::history::{Ending, Published};
use crate::replicated::context::Context;
use crate::replicated::node_client::{Environment, NodeClient, session};
use crate::replicated::world::running;
use crate::violation::{Checked, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Publisher,
    Reader(&'static str),
    Worker,
}

pub(super) struct Script {
    client: NodeClient,
    role: Role,
    is_stored: bool,
    must_subscribe: bool,
    /// A reader's next offset.
    next: u64,
    /// A worker's unacknowledged deliveries, with offset and message.
    work: Vec<(PacketId, u64, usize)>,
    act_at: Instant,
}

impl Script {
    pub(super) fn new(number: usize, role: Role, is_stored: bool, context: &mut Context) -> Self {
        let mut settings = Settings {
            inflight_max: 6,
            ..Settings::default()
        };
        if role == Role::Worker {
            settings.acknowledge = Acknowledge::ByCaller;
        }
        let id = format!("r{number}-{}", context.rng.below(1000));
        let mut client = NodeClient::new(id, settings, context);
        client.reads_stream = role != Role::Publisher;
        Self {
            client,
            role,
            is_stored,
            must_subscribe: true,
            next: 0,
            work: Vec::new(),
            act_at: Instant::ZERO,
        }
    }

    pub(super) fn step(
        &mut self,
        oracle: &mut StreamOracle,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let context = &mut *environment.context;
        let now = context.now;
        let is_due = now >= self.act_at;
        if is_due {
            self.act_at = context.after(1, 250);
        }
        let node = self
            .client
            .link()
            .and_then(|_| running(environment.nodes, self.client.node()));
        let Some(node) = node else {
            self.client.leave(Ending::Broken, context);
            let machine = is_due.then(|| context.rng.below(environment.nodes.len()));
            if let Some(machine) = machine.filter(|it| environment.is_reading(*it)) {
                self.work.clear();
                self.client
                    .connect(machine, session(self.is_stored), environment);
            }
            return Ok(());
        };
        if !node.is_reading(now) {
            return Ok(());
        }
        let (events, has_ended) = self.client.poll(environment)?;
        let context = &mut *environment.context;
        for event in events {
            if let Event::Connected { .. } = event {
                self.must_subscribe = true;
            } else if let Event::Accepted(id) = event {
                oracle.acknowledged.insert(oracle.number(id));
            } else if let Event::Subscribed { has_failed } = event {
                ensure(!has_failed, "reader", || {
                    format!("{} is refused", self.client.id)
                })?;
            } else if let Event::Delivered(arrival) = event {
                self.delivered(&arrival, oracle, context)?;
            }
        }
        if has_ended
            || self.client.is_closed()
            || is_due && context.has_faults && context.rng.chance(40)
        {
            self.act_at = context.after(1, 600);
            self.client.cut(environment);
        } else if self.client.is_connected() {
            self.act(is_due, oracle, environment);
        }
        self.client.flush(environment.nodes, now);
        Ok(())
    }

    fn act(&mut self, is_due: bool, oracle: &mut StreamOracle, environment: &mut Environment<'_>) {
        let context = &mut *environment.context;
        let qos = if self.is_stored {
            Qos::ExactlyOnce
        } else {
            Qos::AtLeastOnce
        };
        if self.role == Role::Publisher {
            if is_due && context.has_faults {
                let message = Published::new(TOPICS[oracle.published.len() % TOPICS.len()], qos, 4);
                let id = self.client.publish(message, environment);
                oracle
                    .published
                    .extend(id.map(|id| (id, self.client.number, qos)));
            }
        } else if core::mem::take(&mut self.must_subscribe) {
            let filter = match self.role {
                // A stored reader keeps its position, and a clean one names it.
                Role::Reader(name) if self.is_stored => format!("$stream/{name}@0"),
                Role::Reader(name) => format!("$stream/{name}@{}", self.next),
                Role::Publisher | Role::Worker => "$share/jobs/$s/#".to_owned(),
            };
            self.client.subscribe(&[&filter], qos, environment);
        } else if let Some((id, offset, message)) = self.work.pop_if(|_| context.rng.chance(60)) {
            let mut reason = ReasonCode::UnspecifiedError;
            if !is_poison(message) {
                reason = ReasonCode::Success;
                oracle.settled.entry(offset).or_insert(context.now);
            }
            self.client.acknowledge(id, reason, &mut context.recorder());
        }
    }

    pub(super) fn check_complete(&self, oracle: &StreamOracle) -> Checked {
        ensure(self.client.outbound.is_empty(), "liveness", || {
            format!("{} is not acknowledged", self.client.id)
        })?;
        let Role::Reader(name) = self.role else {
            return Ok(());
        };
        oracle.check_reader(name, self.next)
    }

    fn delivered(
        &mut self,
        arrival: &Arrival,
        oracle: &mut StreamOracle,
        context: &mut Context,
    ) -> Checked {
        let id = &self.client.id;
        let Some((offset, message)) = arrival.offset.zip(arrival.message) else {
            let text = String::from_utf8_lossy(&arrival.payload);
            let gap = text
                .trim_matches(|it: char| !it.is_ascii_digit())
                .parse::<u64>();
            self.next += gap.expect("the notice of a gap has its length");
            context.stats.stream_gaps += 1;
            return ensure(self.role == Role::Reader("short"), "reader", || {
                format!("{id} is told of a gap")
            });
        };
        let message = oracle.number(message);
        context.log(format_args!("{id} has s{message} at {offset}"));
        let Role::Reader(name) = self.role else {
            self.work
                .extend(arrival.packet_id.map(|it| (it, offset, message)));
            return oracle.delivered("jobs", offset, message, context.now);
        };
        context.stats.stream_deliveries += 1;
        context.stats.dead_letters += u64::from(name == "dead");
        let next = core::mem::replace(&mut self.next, offset + 1);
        ensure(
            offset == next || name == "last" && offset > next,
            "reader",
            || format!("{id} gets offset {offset} of {name} in place of {next}"),
        )?;
        oracle.delivered(name, offset, message, context.now)
    }
}
