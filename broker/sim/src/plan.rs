//! Run parameters, derived from the seed before the first event.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::limits::RING_RESERVE;
use shard_engine::{CommitSettings, Durability, ExternalAccess, OverloadSettings, Settings};
use shard_session::{Overflow, QueueLimits, Rate};
use shard_topics::Strategy;
use store_memory::{FaultPlan, Rng};
use store_model::limits::{RECENT_BODIES_MAX, REQUESTS_MAX};
use wire_message::Qos;

use crate::defect::Defect;
use crate::tenancy::Scenario;

/// How the broker's process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// `kill -9`: all writes survive.
    Killed,
    /// Power loss: only some unsynced writes survive.
    PowerLost,
    /// Graceful shutdown: clients are notified and the store is synced.
    Stopped,
}

/// Store settings, disk faults and restarts.
#[derive(Clone, Debug)]
pub(crate) struct StorePlan {
    /// Whether acknowledgements wait for the disk.
    pub(crate) durability: Durability,
    pub(crate) faults: FaultPlan,
    /// Probability, per mille, that the store takes another step before yielding.
    pub(crate) step_probability: u32,
    /// Longest time from the store to a shard.
    pub(crate) event_delay: Duration,
    /// Steps of the run after which the process ends, ascending.
    pub(crate) ends: Vec<(usize, End)>,
    /// Whether the disk also fails after quiescence.
    pub(crate) fails_after_quiescence: bool,
    /// An additional restart after quiescence.
    pub(crate) final_restart: Option<End>,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The seed it was made from.
    pub(crate) seed: u64,
    pub(crate) shards: usize,
    /// Number of conforming clients.
    pub(crate) clients: usize,
    /// Number of shared subscription members.
    pub(crate) members: usize,
    /// Number of further members, which replace each other as in a deployment.
    pub(crate) pods: usize,
    /// Number of clients that violate the protocol.
    pub(crate) faulty_clients: usize,
    /// Events of the faults phase.
    pub(crate) steps: usize,
    /// Capacity of a request ring between two shards.
    pub(crate) ring_entries: usize,
    /// Longest delay of a request or reply between shards.
    pub(crate) ring_delay: Duration,
    /// Bytes that a transport holds in each direction.
    pub(crate) pipe_bytes: usize,
    /// Longest delay of bytes.
    pub(crate) pipe_delay: Duration,
    /// Probability, per mille, that a stage of a turn is deferred.
    pub(crate) stall: u32,
    /// Probability, per mille, that a step breaks a transport.
    pub(crate) breaks: u32,
    /// Probability, per mille, that a client's step is a disconnect or takeover.
    pub(crate) leaves: u32,
    /// Probability, per mille, that a client stops reading for a while.
    pub(crate) sleeps: u32,
    /// Maximum delay of a control plane reply.
    pub(crate) control_delay: Duration,
    /// Probability, per mille, that a step kicks a client.
    pub(crate) kicks: u32,
    /// Probability, per mille, that a step overloads a shard.
    pub(crate) overloads: u32,
    /// Distinct topics.
    pub(crate) topics: usize,
    /// Largest payload.
    pub(crate) payload_bytes_max: u32,
    /// The store, unless sessions end with the process.
    pub(crate) store: Option<StorePlan>,
    /// Engine settings.
    pub(crate) settings: Settings,
    /// In a run with tenants, which has a workload of its own.
    pub(crate) tenancy: Option<Scenario>,
    /// The injected defect.
    pub(crate) defect: Option<Defect>,
}

impl Plan {
    /// Derives a plan from `seed`.
    pub(crate) fn new(seed: u64, shards: usize, defect: Option<Defect>) -> Self {
        let mut rng = Rng::new(seed ^ ((shards as u64) << 56));
        let has_faults = rng.chance(850);
        let faults = |rng: &mut Rng, most| if has_faults { rng.between(0, most) } else { 0 };
        // No pipe is both small and slow, or a packet would outlast the keep alive.
        let (pipe_bytes, pipe_delay) = rng.pick(&[
            (64, Duration::from_micros(1)),
            (64, Duration::from_millis(1)),
            (1_500, Duration::from_millis(1)),
            (16_384, Duration::from_micros(1)),
            (16_384, Duration::from_millis(50)),
            (65_536, Duration::from_millis(5)),
        ]);
        let steps = 4_000 + rng.below(6_000);
        let store = StorePlan::new(seed ^ ((shards as u64) << 48), steps, defect);
        let mut settings = settings(&mut rng);
        store_settings(store.as_ref(), &mut settings);
        if defect.is_none() {
            vary_queues(seed, &mut settings.mqtt.queue);
            // Only some runs, since rules keep messages off the fast path.
            if seed % 5 == 1 {
                settings.rules = crate::rules::chain();
            }
        }
        settings.overload = Some(OverloadSettings {
            delay_max: Duration::from_millis(100),
            // The overload then clears after one second.
            patience: Duration::from_millis(125),
        });
        let plan = Self {
            seed,
            shards,
            clients: 5 + rng.below(8),
            members: rng.pick(&[0, 2, 3, 4]),
            pods: rng.pick(&[0, 3, 6]),
            faulty_clients: if has_faults { rng.below(3) } else { 0 },
            steps,
            store,
            ring_entries: RING_RESERVE + rng.pick(&[2, 4, 16, 64]),
            ring_delay: rng.pick(&[
                Duration::ZERO,
                Duration::from_micros(50),
                Duration::from_millis(5),
                Duration::from_millis(20),
            ]),
            pipe_bytes,
            pipe_delay,
            stall: rng.pick(&[0, 50, 300]),
            breaks: faults(&mut rng, 6),
            leaves: faults(&mut rng, 12),
            sleeps: faults(&mut rng, 10),
            control_delay: Duration::from_millis(20),
            kicks: faults(&mut rng, 2),
            overloads: faults(&mut rng, 2),
            topics: rng.pick(&[2, 5, 12]),
            payload_bytes_max: rng.pick(&[16, 300, 6_000]),
            settings,
            tenancy: None,
            defect,
        };
        plan.exposing_defect()
    }

    /// Derives a plan with a store, which commands need, at least two restarts, no action, and one to four shards.
    pub(crate) fn with_tenants(seed: u64, scenario: Scenario) -> Self {
        let mut rng = Rng::new(seed);
        loop {
            let plan = Self::new(rng.number(), 1 + rng.below(4), None);
            if plan.store.as_ref().is_some_and(|it| it.ends.len() >= 2) && !plan.has_action() {
                let tenancy = Some(scenario);
                return Self { tenancy, ..plan };
            }
        }
    }

    /// An early SUBACK does harm only if a client publishes before the rings have carried the subscription.
    fn exposing_defect(mut self) -> Self {
        if self.defect == Some(Defect::SubackEarly) {
            self.ring_delay = Duration::from_millis(100);
            (self.pipe_bytes, self.pipe_delay) = (16_384, Duration::from_micros(1));
        }
        if self.has_action() {
            self.settings.rules = crate::rules::chain();
        }
        if self.defect.is_some_and(Defect::needs_pods) {
            // Small queues would excuse the loss.
            let default = Settings::default();
            self.settings.mqtt.queue = default.mqtt.queue;
            self.settings.waiting_bytes_max = default.waiting_bytes_max;
            self.pods = 6;
        }
        self
    }
}

impl Plan {
    /// Whether no client subscribes to `#` until the end, so that some topics have subscribers on one shard only.
    pub(crate) const fn is_selective(&self) -> bool {
        self.defect.is_none() && self.seed % 3 == 2
    }

    /// Whether an action drains the buffer of the rules. In the other runs with rules, every output stays in it.
    pub(crate) fn has_action(&self) -> bool {
        let is_drawn = matches!(self.seed % 15, 5 | 6 | 11);
        let is_needed = |defect| defect == Defect::ConfirmedEarly;
        self.store.is_some() && self.defect.map_or(is_drawn, is_needed)
    }

    /// Whether the wall clock steps.
    pub(crate) const fn has_clock_steps(&self) -> bool {
        self.defect.is_none() && self.seed % 11 < 2
    }

    /// Whether members of groups may subscribe with QoS 0, which excuses the loss of any message that they could get.
    pub(crate) const fn has_qos0_members(&self) -> bool {
        self.seed % 7 == 3
    }

    /// Whether a session's queue, or all of them together, can overflow.
    pub(crate) fn has_small_queues(&self) -> bool {
        self.settings.mqtt.queue.messages_max < 100_000
            || self.settings.waiting_bytes_max < Settings::default().waiting_bytes_max
    }

    /// Whether the settings allow dropping a delivery of this QoS to a connected client.
    pub(crate) fn may_drop(&self, qos: Qos) -> bool {
        // A backlog on disk takes QoS 0 only if that is stored, and one in memory has no backpressure for it.
        let is_unstored = self.store.is_some() && !self.settings.mqtt.queue.store_qos0;
        self.has_small_queues()
            || qos == Qos::AtMostOnce && (is_unstored || self.has_slow_consumers())
    }

    /// Whether packets may take longer than a short keep alive.
    pub(crate) fn is_slow(&self) -> bool {
        let listener = &self.settings.listeners[0];
        let is_throttled = listener.messages_rate.is_some() || listener.subscribes_rate.is_some();
        self.pipe_bytes < 1_000 || is_throttled || self.has_slow_consumers()
    }

    /// Whether a session's client may be disconnected because its queue is full.
    pub(crate) fn may_refuse(&self) -> bool {
        self.settings.mqtt.queue.overflow == Overflow::Refuse || self.has_slow_consumers()
    }

    /// Whether a session may pause its publishers, and be disconnected as a slow consumer.
    pub(crate) fn has_slow_consumers(&self) -> bool {
        let queue = &self.settings.mqtt.queue;
        queue.memory_bytes_max < QueueLimits::default().memory_bytes_max
    }
}

impl StorePlan {
    /// Derives a plan from `seed`; `None` for a run without a store.
    fn new(seed: u64, steps: usize, defect: Option<Defect>) -> Option<Self> {
        let mut rng = Rng::new(seed);
        if defect.map_or_else(|| rng.chance(250), |defect| !defect.needs_store()) {
            return None;
        }
        let durability = rng.pick(&[
            Durability::Relaxed,
            Durability::Strict,
            Durability::Strict,
            Durability::Strict,
        ]);
        // Without strict durability, a crash may lose acknowledged data.
        let endings = match durability {
            Durability::Strict => &[End::Killed, End::PowerLost, End::PowerLost, End::Stopped][..],
            Durability::Memory | Durability::Relaxed => &[End::Stopped],
        };
        let count = if defect.is_some() { 4 } else { rng.below(5) };
        let mut ends: Vec<(usize, End)> = (0..count)
            .map(|_| (rng.below(steps), rng.pick(endings)))
            .collect();
        ends.sort_by_key(|(step, _)| *step);
        Some(Self {
            durability,
            faults: faults(durability, &mut rng),
            step_probability: rng.pick(&[300, 700, 950]),
            event_delay: rng.pick(&[
                Duration::ZERO,
                Duration::from_micros(50),
                Duration::from_millis(20),
            ]),
            ends,
            fails_after_quiescence: durability == Durability::Strict && rng.chance(300),
            final_restart: rng.chance(500).then(|| rng.pick(endings)),
        })
    }

    /// Reseeds the disk faults for the next process.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.faults.seed = seed;
    }
}

/// Disk fault rates for a run of a few thousand commit groups.
fn faults(durability: Durability, rng: &mut Rng) -> FaultPlan {
    // Without strict durability, a disk failure loses acknowledged data.
    let fails = u32::from(durability == Durability::Strict);
    FaultPlan {
        seed: rng.number(),
        batches_max: REQUESTS_MAX,
        delay_steps_max: rng.pick(&[0, 2, 20]),
        sync_steps_max: rng.pick(&[0, 5, 50, 500]),
        full: rng.pick(&[0, 0, 2, 10]),
        full_steps_max: rng.pick(&[10, 200, 2_000]),
        write_fails: rng.pick(&[0, 0, 0, fails]),
        sync_fails: rng.pick(&[0, 0, 0, fails]),
        unreadable: rng.pick(&[0, 0, 50, 300]),
        garbles: rng.pick(&[0, 500, 1000]),
        recent_bodies_max: rng.pick(&[0, 1, 8, RECENT_BODIES_MAX]),
    }
}

/// Gives a fifth of the seeds the default limits, and a fifth the default policy with low
/// thresholds.
fn vary_queues(seed: u64, queue: &mut QueueLimits) {
    match seed % 5 {
        0 => *queue = QueueLimits::default(),
        1 => {
            *queue = QueueLimits {
                memory_bytes_max: 8_000,
                spill_bytes: 500,
                ..QueueLimits::default()
            };
        }
        2 => queue.spill_bytes = 500,
        _ => {}
    }
}

/// The chance that a shard finds no input after a turn. Otherwise it counts as busy until its next turn.
pub(crate) const IDLE_PER_MILLE: u32 = 700;

/// Many seeds have a long commit interval, so that more acknowledgements and faults meet an open batch.
pub(crate) const fn commit_settings(seed: u64) -> CommitSettings {
    let interval = match seed % 17 {
        0 => Duration::ZERO,
        1..=8 => Duration::from_millis(25),
        _ => CommitSettings::PACED.interval,
    };
    CommitSettings {
        interval,
        ..CommitSettings::PACED
    }
}

/// Applies the store plan to the engine settings.
fn store_settings(store: Option<&StorePlan>, settings: &mut Settings) {
    let durability = store.map_or(Durability::Memory, |store| store.durability);
    settings.listeners[0].durability = durability;
    if let Some(store) = store {
        settings.commit = commit_settings(store.faults.seed);
        let is_short = store.faults.seed.is_multiple_of(2);
        settings.store_wait_max = Duration::from_millis(if is_short { 300 } else { 10_000 });
        if store.faults.seed.is_multiple_of(4) {
            settings.waiting_bytes_max = 10_000;
        }
        // Queues grow while clients are offline, and a client refused because of its own messages
        // would never progress.
        if settings.mqtt.queue.overflow == Overflow::Refuse {
            settings.mqtt.queue.messages_max = 100_000;
        }
    }
}

/// Draws limits that are small enough to be reached.
fn settings(rng: &mut Rng) -> Settings {
    let mut settings = Settings::default();
    let listener = &mut settings.listeners[0];
    listener.unsent_bytes_max = rng.pick(&[256, 4_096, 65_536]);
    listener.send_timeout = Some(Duration::from_secs(20));
    let mqtt = &mut settings.mqtt;
    mqtt.connect_timeout = Duration::from_secs(10);
    mqtt.packet_timeout = Some(mqtt.connect_timeout);
    mqtt.connect.packet_bytes_max = 16_384;
    mqtt.connect.inflight_max = rng.pick(&[1, 3, 32]);
    mqtt.connect.receive_max = rng.pick(&[1, 4, 32]);
    mqtt.inbound.receive_max = mqtt.connect.receive_max;
    mqtt.queue.memory_bytes_max = mqtt.queue.bytes_max;
    mqtt.queue.overflow = rng.pick(&[Overflow::DropNewest, Overflow::DropOldest, Overflow::Refuse]);
    // With a lower limit, a refused client might never receive its own messages.
    mqtt.queue.messages_max = if mqtt.queue.overflow == Overflow::Refuse {
        rng.pick(&[100_000, 300])
    } else {
        rng.pick(&[100_000, 100_000, 8, 40])
    };
    mqtt.queue.store_qos0 = rng.chance(700);
    settings.shared.strategy = rng.pick(&[
        Strategy::HashClientId,
        Strategy::HashTopic,
        Strategy::LeastInflight,
        Strategy::Local,
        Strategy::Random,
        Strategy::RoundRobin,
        Strategy::Sticky,
    ]);
    // Some runs defer authentication or authorization to the control plane.
    settings.access = Arc::new(ExternalAccess {
        connecting: rng.chance(200),
        acting: rng.chance(200),
    });
    settings.listeners[0].messages_rate = rng.chance(150).then_some(Rate::per_second(100, 5));
    settings.route_cache_topics = rng.pick(&[1, 4, 1_000]);
    let listener = &mut settings.listeners[0];
    listener.subscribes_rate = rng.chance(150).then_some(Rate::per_second(100, 2));
    listener.delivery_rates.messages = rng.chance(150).then_some(Rate::per_second(200, 3));
    settings
}
