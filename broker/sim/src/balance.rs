//! The balance of one node: acknowledged = delivered + stored + discarded, exactly and after every step.
//!
//! Each topic has one holder: a stored session, a shared subscription, a queue or a stream. Clients count what is acknowledged and
//! delivered, the records on the disk are what is stored, and only the discards come from the engines. The node is idle between steps.
//! A reason may count only as many messages as the clients have exposed to it.

mod broker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{Discard, Discards, MessageKey, QueueDefinition, Settings, StreamDefinition};
use shard_session::Overflow;
use store_memory::Rng;
use wire_mqtt::{Connect, Version};

pub use self::broker::BalanceDefect;
use self::broker::Broker;
use crate::violation::{Violation, catch_panic, ensure};

const STEPS: usize = 60;
const TOPICS: [&str; 6] = ["a", "b", "group", "jobs", "log", "last"];

/// The client IDs and filters of the stored sessions.
const SUBSCRIBERS: [(&str, &str); 4] = [
    ("a", "a"),
    ("b", "b"),
    ("m0", "$share/g/group"),
    ("m1", "$share/g/group"),
];

/// Long enough for retention and every short expiry interval.
const PAUSE: Duration = Duration::from_secs(3);

struct Scenario {
    broker: Broker,
    rng: Rng,
    /// The reasons that the settings allow for any message.
    limits: Vec<Discard>,
    /// By reason: the acknowledged messages that it can apply to.
    exposed: BTreeMap<Discard, u64>,
    /// By topic: the acknowledged messages since its session last ended.
    queued: BTreeMap<&'static str, u64>,
    published: u64,
    acknowledged: u64,
    delivered: BTreeSet<u64>,
}

/// Runs the scenario of a seed, and returns what was discarded.
///
/// # Errors
///
/// The first step after which the balance does not hold, or a reason that the scenario does not allow.
pub fn run_balance(seed: u64, defect: Option<BalanceDefect>) -> Result<Discards, Violation> {
    catch_panic(|| {
        let mut scenario = Scenario::new(seed, defect);
        for number in 0..STEPS {
            let step = scenario.step();
            scenario.broker.advance(PAUSE);
            let (discards, stored) = (scenario.broker.discards(), scenario.broker.stored());
            for (reason, count, _) in discards.iter() {
                let exposed = scenario.exposed.get(&reason).copied().unwrap_or(0);
                ensure(count <= exposed, "balance", || {
                    format!("the scenario does not allow {count} of {reason:?}, only {exposed}")
                })?;
            }
            let (acknowledged, delivered) =
                (scenario.acknowledged, scenario.delivered.len() as u64);
            let discarded: u64 = discards.iter().map(|(_, count, _)| count).sum();
            ensure(
                acknowledged == delivered + stored + discarded,
                "balance",
                || {
                    let reasons: Vec<_> = discards.iter().collect();
                    format!(
                        "after step {number}, {step}: {acknowledged} acknowledged, but {delivered} delivered, {stored} stored and {discarded} discarded: {reasons:?}"
                    )
                },
            )?;
        }
        Ok(scenario.broker.discards())
    })
}

impl Scenario {
    fn new(seed: u64, defect: Option<BalanceDefect>) -> Self {
        let (mut rng, mut settings) = (Rng::new(seed), Settings::default());
        let mut limits = Vec::new();
        let [mut jobs, mut log, mut last] = ["jobs", "log", "last"].map(stream);
        (jobs.queue, log.messages_max, last.is_last_value) =
            (Some(QueueDefinition::default()), 5, true);
        match seed % 3 {
            0 => {}
            1 => {
                (settings.mqtt.queue.messages_max, jobs.messages_max) = (6, 6);
                settings.mqtt.queue.overflow =
                    rng.pick(&[Overflow::DropNewest, Overflow::DropOldest]);
                limits.extend([Discard::SessionQueueFull, Discard::QueueLimit]);
            }
            _ => {
                (settings.waiting_bytes_max, jobs.age_max) = (4000, 4 * PAUSE);
                limits.extend([Discard::DiskBudget, Discard::QueueRetention]);
            }
        }
        settings.streams = Arc::new([jobs, log, last]);
        let mut broker = Broker::new(settings, 1 + rng.below(3), defect);
        for (client, filter) in SUBSCRIBERS {
            broker.consume(&stored(client), filter, 0);
        }
        Self {
            broker,
            rng,
            limits,
            exposed: BTreeMap::new(),
            queued: BTreeMap::new(),
            published: 0,
            acknowledged: 0,
            delivered: BTreeSet::new(),
        }
    }

    /// Takes a random step, and describes it.
    fn step(&mut self) -> String {
        let (client, filter) = self.rng.pick(&SUBSCRIBERS);
        let mut connect = stored(client);
        let what = match self.rng.below(14) {
            0 => {
                self.broker.restart(1 + self.rng.below(3));
                return "a restart".to_owned();
            }
            1 => {
                let worker = Connect::new(Version::V5, "worker");
                self.delivered
                    .extend(self.broker.consume(&worker, "$queue/jobs", usize::MAX));
                return "a worker".to_owned();
            }
            2 => {
                connect.clean_start = true;
                self.expose_queue(filter, Discard::SessionEnded);
                "starts clean"
            }
            3 => {
                self.expose_queue(filter, Discard::SessionExpired);
                let mut brief = stored(client);
                brief.properties.session_expiry_interval_s = Some(1);
                self.broker.consume(&brief, filter, 0);
                self.broker.advance(PAUSE);
                "expires"
            }
            4 => {
                connect.properties.maximum_packet_size = 200.try_into().ok();
                "takes only small packets"
            }
            5 | 6 => "resumes",
            _ => return self.publish(),
        };
        let count = self.rng.pick(&[0, 3, usize::MAX]);
        self.delivered
            .extend(self.broker.consume(&connect, filter, count));
        format!("{client} {what}")
    }

    /// A session with this filter is about to end. The messages of a group stay with its other member.
    fn expose_queue(&mut self, filter: &str, reason: Discard) {
        *self.exposed.entry(reason).or_default() += self.queued.remove(filter).unwrap_or(0);
    }

    fn publish(&mut self) -> String {
        let topic = self.rng.pick(&TOPICS);
        for _ in 0..=self.rng.below(12) {
            self.published += 1;
            let mut payload = self.published.to_be_bytes().to_vec();
            payload.resize(self.rng.pick(&[8, 8, 300]), 0);
            let expiry_s = self.rng.chance(150).then_some(1);
            if !self.broker.publish(topic, &payload, expiry_s) {
                continue;
            }
            self.acknowledged += 1;
            *self.queued.entry(topic).or_default() += 1;
            let own = [
                (Discard::Expired, expiry_s.is_some()),
                (Discard::StreamRetention, topic == "log"),
                (Discard::Superseded, topic == "last"),
                (Discard::TooLarge, payload.len() > 8),
            ];
            let own = own.iter().filter(|it| it.1).map(|it| &it.0);
            for reason in own.chain(&self.limits) {
                *self.exposed.entry(*reason).or_default() += 1;
            }
        }
        format!("messages to {topic}")
    }
}

fn stored(client: &str) -> Connect<'_> {
    let mut connect = Connect::new(Version::V5, client);
    connect.clean_start = false;
    connect.properties.session_expiry_interval_s = Some(3600);
    connect
}

fn stream(name: &str) -> StreamDefinition {
    StreamDefinition {
        name: name.into(),
        filter: name.try_into().expect("the filter is valid"),
        age_max: Duration::MAX,
        bytes_max: u64::MAX,
        messages_max: u64::MAX,
        key: MessageKey::Topic,
        is_last_value: false,
        queue: None,
    }
}
