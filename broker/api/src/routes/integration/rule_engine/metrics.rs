//! The metrics and the last errors of a rule.

use axum::http::StatusCode;
use axum::{Extension, Json};
use broker_connectors::Depth;
use broker_control::BrokerHandle;
use broker_integration::{Integration, RuleError, RuleMetrics};
use serde::Serialize;
use shard_engine::RuleCount;
use utoipa::ToSchema;

use super::find;
use crate::request::{PathParams, Problem};

/// Counts since the start or the last reset
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct SqlRuleCounts {
    /// Inputs that `FROM` matched: `passed` + `failed`
    matched: u64,
    /// Inputs per second
    #[serde(rename = "matched.rate")]
    rate: f64,
    #[serde(rename = "matched.rate.max")]
    rate_max: f64,
    #[serde(rename = "matched.rate.last5m")]
    rate_5m: f64,
    /// Inputs with at least one output
    passed: u64,
    /// `failed.no_result` + `failed.exception`
    failed: u64,
    /// Inputs without an output
    #[serde(rename = "failed.no_result")]
    no_result: u64,
    /// Inputs for which the statement failed
    #[serde(rename = "failed.exception")]
    exception: u64,
    /// Outputs times actions
    #[serde(rename = "actions.total")]
    actions: u64,
    #[serde(rename = "actions.success")]
    success: u64,
    /// `actions.failed.out_of_service` + `actions.failed.unknown`
    #[serde(rename = "actions.failed")]
    actions_failed: u64,
    /// Not tried, because the action is disabled
    #[serde(rename = "actions.failed.out_of_service")]
    out_of_service: u64,
    /// A template failed, the target rejected the output, or it expired
    #[serde(rename = "actions.failed.unknown")]
    unknown: u64,
    /// Dropped at a limit, such as a full buffer or a cycle of rules
    #[serde(rename = "actions.discarded")]
    discarded: u64,
    /// Inputs in the dead-letter queue now
    dead_letters: u64,
    /// Their size
    #[serde(rename = "dead_letters.bytes")]
    dead_letters_bytes: u64,
    /// Inputs dropped at a limit of the dead-letter queue, since the start
    #[serde(rename = "dead_letters.dropped")]
    dead_letters_dropped: u64,
}

impl SqlRuleCounts {
    fn new(metrics: RuleMetrics, letters: Depth) -> Self {
        let count = |count| metrics.count(count);
        Self {
            matched: metrics.matched(),
            rate: metrics.rate,
            rate_max: metrics.rate_max,
            rate_5m: metrics.rate_5m,
            passed: count(RuleCount::Passed),
            failed: count(RuleCount::NoResult) + count(RuleCount::Exception),
            no_result: count(RuleCount::NoResult),
            exception: count(RuleCount::Exception),
            actions: count(RuleCount::Actions),
            success: count(RuleCount::ActionSuccess),
            actions_failed: count(RuleCount::ActionOutOfService) + count(RuleCount::ActionFailed),
            out_of_service: count(RuleCount::ActionOutOfService),
            unknown: count(RuleCount::ActionFailed),
            discarded: count(RuleCount::ActionDiscarded),
            dead_letters: letters.entries,
            dead_letters_bytes: letters.bytes,
            dead_letters_dropped: letters.dropped,
        }
    }
}

/// The metrics of a rule on one node
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlRuleNodeMetrics {
    node: String,
    metrics: SqlRuleCounts,
}

/// The metrics of a rule
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlRuleMetrics {
    id: String,
    metrics: SqlRuleCounts,
    node_metrics: Vec<SqlRuleNodeMetrics>,
}

/// A failure of a rule or of one of its actions
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlRuleError {
    /// Unix time in milliseconds
    at: u64,
    error: String,
    /// The input's columns as JSON text, cut off after 4 KiB
    input: String,
}

declare!(show_rule_metrics: access = Viewer, scope = DataIntegration, cluster = Gather(Status));
/// Show the metrics of a rule
#[utoipa::path(get, path = "/rules/{id}/metrics", tag = "Rules", params(("id" = String, Path, description = "The rule's ID")), responses((status = 200, body = SqlRuleMetrics)))]
pub(crate) async fn show_rule_metrics(
    broker: BrokerHandle,
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
) -> Result<Json<SqlRuleMetrics>, Problem> {
    let metrics = find(&integration, &id)?.state.metrics();
    let metrics = SqlRuleCounts::new(metrics, integration.rule_dead_letter_depth(&id));
    let node_metrics = vec![SqlRuleNodeMetrics {
        node: broker.node().name,
        metrics: metrics.clone(),
    }];
    Ok(Json(SqlRuleMetrics {
        id,
        metrics,
        node_metrics,
    }))
}

declare!(reset_rule_metrics: access = Administrator, scope = DataIntegration, cluster = Broadcast(First));
/// Reset the metrics and the errors of a rule
#[utoipa::path(put, path = "/rules/{id}/metrics/reset", tag = "Rules", params(("id" = String, Path, description = "The rule's ID")), responses((status = 204, description = "Reset")))]
pub(crate) async fn reset_rule_metrics(
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
) -> Result<StatusCode, Problem> {
    find(&integration, &id)?.state.reset();
    Ok(StatusCode::NO_CONTENT)
}

declare!(list_rule_errors: access = Viewer, scope = DataIntegration, cluster = Gather(Errors));
/// List the last ten errors of a rule with their inputs, the newest first
#[utoipa::path(get, path = "/rules/{id}/errors", tag = "Rules", params(("id" = String, Path, description = "The rule's ID")), responses((status = 200, body = [SqlRuleError])))]
pub(crate) async fn list_rule_errors(
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
) -> Result<Json<Vec<SqlRuleError>>, Problem> {
    let errors = find(&integration, &id)?.state.errors().into_iter();
    Ok(Json(
        errors
            .map(|RuleError { at, error, input }| SqlRuleError { at, error, input })
            .collect(),
    ))
}
