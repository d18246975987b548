//! The metrics of rules, actions and connectors under the names that EMQX gives them.

use broker_connectors::{Metrics, Role, Status};
use broker_control::metrics::Kind::{Counter, Gauge};
use broker_control::metrics::{Family, Kind, Sample};
use shard_engine::RuleCount::{
    self, ActionDiscarded, ActionFailed, ActionOutOfService, ActionSuccess, Actions, Exception,
    NoResult, Passed,
};

use crate::Integration;

/// Name, help text, and the counters that add up to the value.
#[rustfmt::skip]
const RULES: &[(&str, &str, &[RuleCount])] = &[
    ("matched", "Inputs that FROM matched", &[Passed, NoResult, Exception]),
    ("passed", "Inputs that gave an output", &[Passed]),
    ("failed", "Inputs that gave no output", &[NoResult, Exception]),
    ("failed_exception", "Inputs that caused an error", &[Exception]),
    ("failed_no_result", "Inputs that WHERE rejected", &[NoResult]),
    ("actions_total", "Actions started", &[Actions]),
    ("actions_success", "Actions that succeeded", &[ActionSuccess]),
    ("actions_failed", "Actions that failed", &[ActionFailed, ActionOutOfService]),
    ("actions_failed_out_of_service", "Actions that were out of service", &[ActionOutOfService]),
    ("actions_failed_unknown", "Actions that failed for another reason", &[ActionFailed]),
    ("actions_discarded", "Actions that were discarded", &[ActionDiscarded]),
];

/// Name, type, help text, and the function that reads the value.
type Series = (&'static str, Kind, &'static str, fn(&Metrics) -> u64);

#[rustfmt::skip]
const ACTIONS: &[Series] = &[
    ("matched", Counter, "Rule outputs given to the action", |it| it.matched),
    ("success", Counter, "Messages that the target confirmed", |it| it.success),
    ("failed", Counter, "Messages that were rejected or could not be rendered", |it| it.failed),
    ("dropped", Counter, "Messages dropped", |it| it.dropped),
    ("dropped_expired", Counter, "Messages dropped after request_ttl", |it| it.dropped_expired),
    ("dropped_queue_full", Counter, "Messages dropped at a full buffer", |it| it.dropped_queue_full),
    ("retried", Counter, "Messages that needed a retry", |it| it.retried),
    ("retried_success", Counter, "Messages confirmed after a retry", |it| it.retried_success),
    ("retried_failed", Counter, "Messages that failed after a retry", |it| it.retried_failed),
    ("inflight", Gauge, "Messages that await a response", |it| it.inflight),
    ("queuing", Gauge, "Messages that wait in the buffer", |it| it.queuing),
];

impl Integration {
    /// This node's metrics of rules, actions and connectors under EMQX's names.
    #[must_use]
    pub fn emqx_metrics(&self) -> Vec<Family> {
        let catalog = self.catalog();
        let rules = || catalog.rules.iter();
        let [actions, connectors] =
            [Role::Action, Role::Connector].map(|role| self.bridges().reports(role));
        let uses = rules().map(|(_, rule)| rule.definition.actions.len()).sum();
        let enabled = rules().map(|(id, rule)| of(id, rule.definition.enable.into()));
        let mut all = vec![
            count("rules", "Rules", catalog.rules.len()),
            count("actions", "Actions of all rules", uses),
            count("connectors", "Connectors", connectors.len()),
            family(("rule", "enable"), Gauge, "1 if enabled", enabled),
        ];
        for (name, help, counts) in RULES {
            let samples = rules().map(|(id, rule)| {
                let totals = counts.iter().map(|it| rule.state.counters.total(*it));
                of(id, totals.sum())
            });
            all.push(family(("rule", name), Counter, help, samples));
        }
        for (role, reports) in [("action", &actions), ("connector", &connectors)] {
            let enabled = reports.iter().map(|it| of(&it.id, it.is_enabled.into()));
            all.push(family((role, "enable"), Gauge, "1 if enabled", enabled));
            let up = reports
                .iter()
                .map(|it| of(&it.id, (it.status == Status::Connected).into()));
            all.push(family((role, "status"), Gauge, "1 if connected", up));
        }
        for (name, kind, help, read) in ACTIONS {
            let samples = actions.iter().map(|it| of(&it.id, read(&it.metrics)));
            all.push(family(("action", name), *kind, help, samples));
        }
        all
    }
}

fn of(id: &str, value: u64) -> Sample {
    Sample {
        labels: vec![("id", id.to_owned())],
        value: value.into(),
    }
}

fn count(subject: &str, help: &str, count: usize) -> Family {
    let sample = Sample {
        labels: Vec::new(),
        value: (count as u64).into(),
    };
    family((subject, "count"), Gauge, help, [sample])
}

fn family(
    (subject, name): (&str, &str),
    kind: Kind,
    help: &str,
    samples: impl IntoIterator<Item = Sample>,
) -> Family {
    Family {
        name: format!("emqx_{subject}_{name}"),
        kind,
        help: help.to_owned(),
        samples: samples.into_iter().collect(),
    }
}
