//! Testing SQL statements on a sample event, and dry runs on live traffic.

use core::time::Duration;
use std::io;

use axum::{Extension, Json};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use broker_integration::{ActionPreview, Difference, Integration, TestError};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shard_rules::EventKind;
use utoipa::ToSchema;

use super::find;
use crate::request::{Audited, Body, ErrorCode, PathParams, Problem};

/// Maximum duration of a dry run.
const SECONDS_MAX: u64 = 30;

/// A statement and an event
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RuleTest {
    sql: String,
    /// `event_type`, such as `message_publish` or `$bridges/<type>:<name>`, and any columns; the others get sample values.
    /// `payload_base64` gives a binary payload
    #[schema(value_type = Object)]
    context: Map<String, Value>,
}

impl Audited for RuleTest {}

declare!(test_rule: access = Administrator, scope = DataIntegration, cluster = Local, audited = Never);
/// Run a statement on a sample event
///
/// Answers with the output of `SELECT`, or with the array of the outputs of `FOREACH`; with 412 if `FROM` or `WHERE` does not match.
#[utoipa::path(post, path = "/rule_test", tag = "Rules", request_body = RuleTest, responses((status = 200, body = Value)))]
pub(crate) async fn test_rule(
    Extension(integration): Extension<Integration>,
    Body(test): Body<RuleTest>,
) -> Result<Json<Value>, Problem> {
    check_payload(&test.context)?;
    let tested =
        tokio::task::spawn_blocking(move || integration.catalog().test(&test.sql, test.context));
    tested
        .await
        .map_err(io::Error::other)?
        .map(Json)
        .map_err(problem)
}

fn check_payload(context: &Map<String, Value>) -> Result<(), Problem> {
    let is_valid = |it: &Value| {
        it.as_str()
            .is_some_and(|it| BASE64_STANDARD.decode(it).is_ok())
    };
    let is_valid = context.get("payload_base64").is_none_or(is_valid);
    let refused = || Problem::bad_request("`payload_base64` is not Base64");
    is_valid.then_some(()).ok_or_else(refused)
}

fn problem(error: TestError) -> Problem {
    match error {
        TestError::Invalid(why) => Problem::bad_request(why),
        TestError::NoMatch => Problem::new(
            ErrorCode::NotMatch,
            "FROM or WHERE does not match the event",
        ),
    }
}

/// A statement, an event and the actions of a rule
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ActionsTest {
    sql: String,
    /// As for `/rule_test`
    #[schema(value_type = Object)]
    context: Map<String, Value>,
    /// As in a rule
    actions: Vec<Value>,
}

impl Audited for ActionsTest {}

/// What an action makes of an output
#[derive(Serialize, ToSchema)]
pub(crate) struct RenderedAction {
    /// `<type>:<name>`, or the name of a built-in action
    action: String,
    /// Names the fields that it reads and the statement never selects
    warning: Option<String>,
    values: Vec<PlaceholderValue>,
    /// Of an SQL action: its statement, with literals in place of the bound parameters
    row: Option<String>,
}

/// A placeholder of an action
#[derive(Serialize, ToSchema)]
pub(crate) struct PlaceholderValue {
    placeholder: String,
    /// Its value as text; `null` if the output lacks it
    value: Option<String>,
}

impl From<ActionPreview> for RenderedAction {
    fn from(preview: ActionPreview) -> Self {
        let value = |(placeholder, value)| PlaceholderValue { placeholder, value };
        Self {
            warning: preview.warning(),
            action: preview.action,
            values: preview.values.into_iter().map(value).collect(),
            row: preview.row,
        }
    }
}

declare!(preview_actions: access = Administrator, scope = DataIntegration, cluster = Local, audited = Never);
/// Fill in the placeholders of actions for a sample event
///
/// Uses the first output of the statement, and sends nothing. Answers with 412 if there is no output.
#[utoipa::path(post, path = "/rule_test/actions", tag = "Rules", request_body = ActionsTest, responses((status = 200, body = [RenderedAction])))]
pub(crate) async fn preview_actions(
    Extension(integration): Extension<Integration>,
    Body(test): Body<ActionsTest>,
) -> Result<Json<Vec<RenderedAction>>, Problem> {
    check_payload(&test.context)?;
    let catalog = integration.catalog();
    let preview = move || catalog.preview(&test.sql, test.context, &test.actions);
    let previews = tokio::task::spawn_blocking(preview).await;
    let previews = previews.map_err(io::Error::other)?.map_err(problem)?;
    Ok(Json(previews.into_iter().map(Into::into).collect()))
}

/// A changed statement
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DryRunRequest {
    sql: String,
    /// How long to sample; default 5
    #[schema(minimum = 1, maximum = 30)]
    seconds: Option<u64>,
}

impl Audited for DryRunRequest {}

/// What a statement made of an input: either field
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunResult {
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl From<Result<Vec<Value>, String>> for DryRunResult {
    fn from(result: Result<Vec<Value>, String>) -> Self {
        Self {
            error: result.as_ref().err().cloned(),
            outputs: result.ok(),
        }
    }
}

/// An input with different results
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunDifference {
    /// Its columns
    input: Value,
    current: DryRunResult,
    changed: DryRunResult,
}

/// Where two statements differ
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunReport {
    /// Inputs that either statement selected
    inputs: u64,
    /// Those that were compared: at most 2,000
    compared: u64,
    /// Those with different results
    different: u64,
    /// The first 20
    differences: Vec<DryRunDifference>,
}

declare!(dry_run_rule: access = Administrator, scope = DataIntegration, cluster = Local, is_long_running = true);
/// Compare a changed statement with a rule on live traffic
///
/// The changed statement runs no actions, and the rule goes on as it is.
#[utoipa::path(post, path = "/rules/{id}/dry_run", tag = "Rules", params(("id" = String, Path, description = "The rule's ID")), request_body = DryRunRequest, responses((status = 200, body = DryRunReport)))]
pub(crate) async fn dry_run_rule(
    Extension(integration): Extension<Integration>,
    PathParams(id): PathParams,
    Body(request): Body<DryRunRequest>,
) -> Result<Json<DryRunReport>, Problem> {
    let (rule, seconds) = (find(&integration, &id)?, request.seconds.unwrap_or(5));
    if !(1..=SECONDS_MAX).contains(&seconds) {
        return Err(Problem::bad_request(format!(
            "`seconds` must be from 1 to {SECONDS_MAX}"
        )));
    }
    let run = integration
        .dry_run(rule, request.sql, Duration::from_secs(seconds))
        .await;
    let run = run.map_err(Problem::bad_request)?;
    let difference = |Difference {
                          input,
                          current,
                          changed,
                      }| DryRunDifference {
        input,
        current: current.into(),
        changed: changed.into(),
    };
    Ok(Json(DryRunReport {
        inputs: run.inputs,
        compared: run.compared,
        different: run.different,
        differences: run.differences.into_iter().map(difference).collect(),
    }))
}

/// Something that rules can select
#[derive(Serialize, ToSchema)]
pub(crate) struct RuleEvent {
    /// Its name in `FROM`. Messages are selected by their topics instead
    event: &'static str,
    /// Its `event_type` for `/rule_test`
    event_type: String,
    title: &'static str,
    description: &'static str,
    /// The names of its columns
    columns: Vec<&'static str>,
    /// A sample value for each column
    test_columns: Value,
    sql_example: String,
}

declare!(list_rule_events: access = Viewer, scope = DataIntegration, cluster = Local);
/// List the events that rules can select
#[utoipa::path(get, path = "/rule_events", tag = "Rules", responses((status = 200, body = [RuleEvent])))]
pub(crate) async fn list_rule_events() -> Json<Vec<RuleEvent>> {
    let event = |kind: &EventKind| {
        let unnamed = if *kind == EventKind::Source {
            "$bridges/<type>:<name>"
        } else {
            "$events/message_publish"
        };
        RuleEvent {
            event: kind.topics().first().copied().unwrap_or(unnamed),
            event_type: kind.name().replace('.', "_"),
            title: kind.title(),
            description: kind.description(),
            columns: kind.column_names().collect(),
            test_columns: serde_json::from_str(&kind.sample_json()).unwrap_or_default(),
            sql_example: kind.example(),
        }
    };
    Json(EventKind::ALL.iter().map(event).collect())
}
