//! The readers of a stream and the workers of two queues, which store what the publishers of a round send.
//!
//! They have a history of their own, because the rules for ordinary subscriptions do not apply to them.

mod audit;

use std::net::SocketAddr;
use std::time::Duration;

pub(crate) use self::audit::{Violation, audit, describe};
use crate::client_set::QUIET;
use crate::device::Device;
use crate::history::History;
use crate::log::Log;
use crate::mqtt::qos;
use crate::rng::Rng;
use crate::role::{Mode, Presence, Role, StepContext};
use crate::workload::{fixed_subscriber, profile, spec};

/// The declarations.
pub(crate) const CONFIG: &str = r#"
streams.declared.all.topic_filter = "t/#"
mq.declared.jobs.topic_filter = "t/#"
mq.declared.backlog.topic_filter = "t/1"
"#;

/// A reader or a worker.
struct Consumer {
    /// The name of its stream or queue.
    source: &'static str,
    filter: &'static str,
    /// The prefix of the topics that it must get.
    topics: &'static str,
    /// An offline consumer first connects after the last crash.
    presence: Presence,
}

/// Indexed by client ID.
const CONSUMERS: [Consumer; 7] = [
    Consumer::new("all", "$stream/all@0", "t/", Presence::Always),
    Consumer::new("all", "$stream/all@0", "t/", Presence::Flapping),
    Consumer::new("all", "$stream/all@0", "t/", Presence::Offline),
    Consumer::new("all", "$stream/all@0/t/2", "t/2", Presence::Offline),
    Consumer::new("jobs", "$queue/jobs", "t/", Presence::Always),
    Consumer::new("jobs", "$share/jobs/t/#", "t/", Presence::Flapping),
    Consumer::new("backlog", "$queue/backlog", "t/1", Presence::Offline),
];

impl Consumer {
    const fn new(
        source: &'static str,
        filter: &'static str,
        topics: &'static str,
        presence: Presence,
    ) -> Self {
        Self {
            source,
            filter,
            topics,
            presence,
        }
    }

    fn is_reader(&self) -> bool {
        self.filter.starts_with("$stream/")
    }
}

/// The clients of [`CONSUMERS`] and their history.
pub(crate) struct Consumers {
    pub(crate) log: Log,
    clients: Vec<(Device, Role)>,
}

impl Consumers {
    pub(crate) fn new(seed: u64) -> Self {
        let (mut log, mut rng, mut clients) = (Log::new(seed), Rng::new(seed), Vec::new());
        for (number, consumer) in CONSUMERS.iter().enumerate() {
            // Only MQTT 5 has offsets.
            let mut profile = profile(&format!("consumer-{number}"), 1, &mut rng);
            profile.receive_maximum = Some(64);
            let specs = vec![spec(consumer.filter, qos(2), 0)];
            let mut subscriber = fixed_subscriber(consumer.presence, specs);
            subscriber.settled = true;
            clients.push((Device::new(profile, &mut log), Role::Subscriber(subscriber)));
        }
        Self { log, clients }
    }

    /// Advances every client by one step.
    pub(crate) fn turn(&mut self, address: SocketAddr, mode: Mode, rng: &mut Rng) {
        let mut context = StepContext {
            address,
            mode,
            run_number: 0,
            rng,
            log: &mut self.log,
        };
        for (device, role) in &mut self.clients {
            role.act(device, &mut context);
            device.poll(context.log);
        }
    }

    /// Whether everything has arrived, or nothing has for `lost_after`.
    pub(crate) fn is_drained(&self, published: &History, lost_after: Duration) -> bool {
        let quiet = self.log.idle_time();
        quiet > lost_after
            || quiet > QUIET && audit::missing(published, &self.log.history).is_empty()
    }
}
