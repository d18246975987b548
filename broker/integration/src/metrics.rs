//! The metrics and the last errors of rules.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use broker_connectors::Buffer as _;
use broker_control::metrics::{Family, Kind, Sample};
use shard_engine::{RuleCount, RuleCounters};

use crate::buffer::Buffers;
use crate::dead_letters::rule_buffer_name;
use crate::limits::ERRORS_MAX;
use crate::{Catalog, lock};

/// The span of [`RuleMetrics::rate_5m`].
const RATE_SPAN: Duration = Duration::from_mins(5);

/// The counters in the order of their numbers, each with its Prometheus family and label.
const COUNTS: [(RuleCount, Option<(usize, &str)>); 8] = [
    (RuleCount::Passed, Some((0, "passed"))),
    (RuleCount::NoResult, Some((0, "no_result"))),
    (RuleCount::Exception, Some((0, "exception"))),
    (RuleCount::Actions, None),
    (RuleCount::ActionSuccess, Some((1, "success"))),
    (RuleCount::ActionFailed, Some((1, "failed"))),
    (RuleCount::ActionOutOfService, Some((1, "out_of_service"))),
    (RuleCount::ActionDiscarded, Some((1, "discarded"))),
];

/// A failure of a rule or of one of its actions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleError {
    /// When, in Unix milliseconds.
    pub at: u64,
    /// Why.
    pub error: String,
    /// The input's columns as JSON, which may be cut off.
    pub input: String,
}

/// The metrics of a rule since they were reset.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RuleMetrics {
    counts: [u64; COUNTS.len()],
    /// Inputs per second.
    pub rate: f64,
    /// The highest `rate`.
    pub rate_max: f64,
    /// The moving average of `rate` over five minutes.
    pub rate_5m: f64,
}

impl RuleMetrics {
    /// One counter.
    #[must_use]
    pub const fn count(&self, count: RuleCount) -> u64 {
        self.counts[count as usize]
    }

    /// Inputs that `FROM` matched.
    #[must_use]
    pub const fn matched(&self) -> u64 {
        self.count(RuleCount::Passed)
            + self.count(RuleCount::NoResult)
            + self.count(RuleCount::Exception)
    }
}

/// The metrics and recent errors of a rule on this node.
#[derive(Debug)]
pub struct RuleState {
    pub(crate) counters: Arc<RuleCounters>,
    history: Mutex<History>,
}

#[derive(Debug, Default)]
struct History {
    /// The counts at the last reset, and the rates.
    base: RuleMetrics,
    /// Inputs until the last sample, and the time sampled.
    sampled: (u64, Duration),
    errors: VecDeque<RuleError>,
}

impl RuleState {
    pub(crate) fn new(shards: usize) -> Self {
        Self {
            // The last slot is for all other threads.
            counters: Arc::new(RuleCounters::new(shards + 1)),
            history: Mutex::default(),
        }
    }

    fn totals(&self) -> RuleMetrics {
        RuleMetrics {
            counts: COUNTS.map(|(count, _)| self.counters.total(count)),
            ..RuleMetrics::default()
        }
    }

    /// Its metrics now.
    #[must_use]
    pub fn metrics(&self) -> RuleMetrics {
        let mut metrics = lock(&self.history).base;
        for (count, total) in metrics.counts.iter_mut().zip(self.totals().counts) {
            *count = total - *count;
        }
        metrics
    }

    /// Sets its metrics to zero and forgets its errors. Prometheus counters go on.
    pub fn reset(&self) {
        let base = self.totals();
        *lock(&self.history) = History {
            base,
            sampled: (base.matched(), Duration::ZERO),
            errors: VecDeque::new(),
        };
    }

    /// Its last errors, the newest first.
    #[must_use]
    pub fn errors(&self) -> Vec<RuleError> {
        lock(&self.history).errors.iter().cloned().collect()
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        lock(&self.history)
            .errors
            .front()
            .map(|it| it.error.clone())
    }

    pub(crate) fn add_error(&self, error: RuleError) {
        let errors = &mut lock(&self.history).errors;
        errors.truncate(ERRORS_MAX - 1);
        errors.push_front(error);
    }

    /// Updates the rates; `elapsed` has passed since the last call.
    #[expect(clippy::cast_precision_loss, reason = "a rate is approximate")]
    pub(crate) fn sample(&self, elapsed: Duration) {
        let History { base, sampled, .. } = &mut *lock(&self.history);
        let matched = self.totals().matched();
        base.rate = (matched - sampled.0) as f64 / elapsed.as_secs_f64();
        *sampled = (matched, RATE_SPAN.min(sampled.1 + elapsed));
        base.rate_max = base.rate_max.max(base.rate);
        base.rate_5m += (base.rate - base.rate_5m) * elapsed.div_duration_f64(sampled.1).min(1.0);
    }
}

/// The counters of all rules for Prometheus and the other exporters. Only a rule that has had dead letters has their series.
pub(crate) fn families(catalog: &Catalog, buffers: &Buffers) -> Vec<Family> {
    let mut families = [
        (
            "skein_rule_inputs_total",
            "Messages and events that a rule's FROM matched, by result",
        ),
        (
            "skein_rule_actions_total",
            "Finished actions of a rule, by result",
        ),
        ("skein_rule_dead_letters", "Inputs in the dead-letter queue"),
        (
            "skein_rule_dead_letters_bytes",
            "Size of the dead-letter queue",
        ),
        (
            "skein_rule_dead_letters_dropped_total",
            "Inputs dropped at a limit of the dead-letter queue",
        ),
    ]
    .map(|(name, help)| Family {
        name: name.to_owned(),
        kind: if name.ends_with("_total") {
            Kind::Counter
        } else {
            Kind::Gauge
        },
        help: help.to_owned(),
        samples: Vec::new(),
    });
    for (id, rule) in &catalog.rules {
        for (count, series) in COUNTS {
            if let Some((family, result)) = series {
                families[family].samples.push(Sample {
                    labels: vec![("rule", id.clone()), ("result", result.to_owned())],
                    value: rule.state.counters.total(count).into(),
                });
            }
        }
        if let Some(depth) = buffers.existing(&rule_buffer_name(id)).map(|it| it.depth()) {
            let values = [depth.entries, depth.bytes, depth.dropped];
            for (family, value) in families[2..].iter_mut().zip(values) {
                family.samples.push(Sample {
                    labels: vec![("rule", id.clone())],
                    value: value.into(),
                });
            }
        }
    }
    families
        .into_iter()
        .filter(|family| !family.samples.is_empty())
        .collect()
}
