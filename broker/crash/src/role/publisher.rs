//! A publisher that keeps its window full and completes in-flight messages after every crash.

use std::rc::Rc;
use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::Version;

use super::{Mode, StepContext};
use crate::device::{Device, MessageSpec};
use crate::history::Kind;
use crate::mqtt::qos;
use crate::rng::Rng;

/// Maximum messages per step, for fairness.
const STEP: usize = 8;

/// Publishes to many topics.
pub(crate) struct Publisher {
    pub(crate) topics: Vec<Rc<str>>,
    /// Exclusive topics with one QoS each, so that the last value is well defined.
    pub(crate) retained: Vec<(Rc<str>, Qos)>,
    /// Where delayed messages go.
    pub(crate) delayed: Rc<str>,
    /// Messages left to publish in this broker run.
    pub(crate) left: u64,
    pub(crate) window: usize,
    /// Whether it randomly drops its connection.
    pub(crate) is_flapping: bool,
}

impl Publisher {
    pub(super) fn act(&mut self, device: &mut Device, context: &mut StepContext<'_>) {
        if !device.is_open() {
            device.connect(context.address, context.log);
        }
        if !device.is_connected() || context.mode != Mode::Load {
            return;
        }
        if self.is_flapping && context.rng.once_in(150) {
            device.close(context.log);
            return;
        }
        for _ in 0..STEP {
            if self.left == 0 || device.inflight() >= self.window {
                return;
            }
            self.left -= 1;
            let spec = self.next_message(device.version(), context.rng);
            device.publish(&spec, context.log);
        }
    }

    fn next_message(&self, version: Version, rng: &mut Rng) -> MessageSpec {
        let padding = match rng.within(0, 199) {
            0 => rng.within(10_000, 60_000),
            1..20 => rng.within(200, 4_000),
            _ => rng.within(0, 200),
        };
        let (topic, qos, kind) = match rng.within(0, 59) {
            0 if version == Version::V5 => {
                let topic = rng.pick(&self.topics);
                (
                    topic,
                    qos(rng.within(1, 2)),
                    Kind::Expiring(Duration::from_secs(1)),
                )
            }
            1 => {
                let delay = Duration::from_secs(rng.within(1, 2));
                (&self.delayed, qos(rng.within(1, 2)), Kind::Delayed(delay))
            }
            2..10 => {
                let (topic, qos) = rng.pick(&self.retained);
                let kind = if rng.once_in(8) {
                    Kind::Clear
                } else {
                    Kind::Retained
                };
                (topic, *qos, kind)
            }
            _ => (rng.pick(&self.topics), qos(rng.within(1, 2)), Kind::Plain),
        };
        let padding = usize::try_from(padding).unwrap_or(0);
        MessageSpec {
            topic: Rc::clone(topic),
            qos,
            kind,
            padding,
        }
    }
}
