//! The outcomes of rules and actions, for the alarms on their failure rates.

use broker_connectors::{Bridges, Report, Role};
use broker_control::Outcomes;
use shard_engine::RuleCount;

use crate::Catalog;
use crate::metrics::RuleState;

pub(crate) fn all(catalog: &Catalog, bridges: &Bridges) -> Vec<Outcomes> {
    let rules = catalog.rules.iter().map(|(id, it)| of_rule(id, &it.state));
    let actions = bridges.reports(Role::Action).into_iter().map(of_action);
    rules.chain(actions).collect()
}

fn of_rule(id: &str, state: &RuleState) -> Outcomes {
    let metrics = state.metrics();
    let actions =
        metrics.count(RuleCount::ActionFailed) + metrics.count(RuleCount::ActionOutOfService);
    let reasons = [
        ("sql_error", metrics.count(RuleCount::Exception)),
        ("action_failed", actions),
    ];
    let examples = state
        .last_error()
        .map(|error| reasons.map(|it| (it.0, error.clone())));
    Outcomes {
        alarm: format!("rule_failing:{id}"),
        what: format!("inputs of the rule {id}"),
        attempts: metrics.matched(),
        reasons: reasons.into(),
        examples: examples.into_iter().flatten().collect(),
        ..Outcomes::default()
    }
}

fn of_action(report: Report) -> Outcomes {
    let (id, metrics) = (report.id, report.metrics);
    let reasons = [
        ("rejected", metrics.failed),
        ("expired", metrics.dropped_expired),
        ("buffer_full", metrics.dropped_queue_full),
    ];
    let examples = [
        ("rejected", report.last_failure),
        ("expired", report.reason.clone()),
        ("buffer_full", report.reason),
    ];
    Outcomes {
        alarm: format!("action_failing:{id}"),
        what: format!("messages of the action {id}"),
        attempts: metrics.success + metrics.failed + metrics.dropped,
        reasons: reasons.into(),
        examples: examples.into_iter().filter(|it| !it.1.is_empty()).collect(),
        ..Outcomes::default()
    }
}
