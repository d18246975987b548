//! Storing retained messages without publishing them.

use std::sync::Arc;

use axum::Json;
use broker_control::BrokerHandle;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use shard_engine::limits::ADMIN_ROWS_MAX;
use shard_engine::{AdminQuery, AdminReply, NotRetained, PublishRequest, RetainedCopy};
use utoipa::{IntoParams, ToSchema};

use super::publish::{Message, TopicLimits, check_import_scope, publish_request};
use crate::request::{Body, Parameters, Problem};
use crate::routes::context::Context;

/// What happens to a topic that has a retained message.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RetainedImportQuery {
    /// Replace existing messages instead of keeping them. An empty payload then deletes
    #[serde(default)]
    overwrite: bool,
}

/// The result of an import of retained messages
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct RetainedImported {
    stored: usize,
    /// Topics that have kept their value
    kept: usize,
    failed: Vec<RetainedFailure>,
}

/// A message that was not imported
#[derive(Serialize, ToSchema)]
struct RetainedFailure {
    topic: String,
    reason: String,
}

declare!(import_retained: access = Administrator, scope = Connections, cluster = Local);
/// Import retained messages
///
/// They are stored, but not published: no subscriber gets them now, and no rule runs. Also needs the scope `publish`.
#[utoipa::path(post, path = "/mqtt/retainer/import", tag = "Retained messages", params(RetainedImportQuery), request_body = [Message], responses((status = 200, body = RetainedImported)))]
pub(crate) async fn import_retained(
    context: Context,
    Parameters(query): Parameters<RetainedImportQuery>,
    Body(messages): Body<Vec<Message>>,
) -> Result<Json<RetainedImported>, Problem> {
    check_import_scope(&context)?;
    let limits = TopicLimits::new(&context.broker);
    let (mut report, mut copies) = (RetainedImported::default(), Vec::new());
    for one in messages {
        let topic = one.topic.clone();
        match publish_request(one, limits) {
            Ok(message) => copies.push(RetainedCopy {
                message: PublishRequest {
                    retain: true,
                    ..message
                },
                overwrites: query.overwrite,
            }),
            Err(problem) => report.failed.push(RetainedFailure {
                topic,
                reason: problem.message,
            }),
        }
    }
    let mut copies = copies.into_iter().peekable();
    while copies.peek().is_some() {
        let batch = copies.by_ref().take(ADMIN_ROWS_MAX).collect();
        store(&context.broker, batch, &mut report).await?;
    }
    Ok(Json(report))
}

async fn store(
    broker: &BrokerHandle,
    batch: Arc<[RetainedCopy]>,
    report: &mut RetainedImported,
) -> Result<(), Problem> {
    let busy = || Problem::unavailable("the broker can't store this now; repeat the request");
    let query = |shard| broker.query_shard(shard, AdminQuery::CopyRetained(Arc::clone(&batch)));
    for reply in join_all(broker.shards().map(query)).await {
        let Some(AdminReply::RetainedCopied(results)) = reply else {
            return Err(busy());
        };
        for (index, result) in results {
            let mut fail = |reason: &str| {
                report.failed.push(RetainedFailure {
                    topic: batch[index].message.topic.as_str().to_owned(),
                    reason: reason.to_owned(),
                });
            };
            match result {
                Ok(()) => report.stored += 1,
                Err(NotRetained::Superseded) => report.kept += 1,
                Err(NotRetained::Fetching) => return Err(busy()),
                Err(NotRetained::Full) => fail("the limit on retained messages is reached"),
                Err(NotRetained::Memory) => fail("memory is near `node.max_memory`"),
                Err(NotRetained::TenantFull) => fail("a limit of its tenant is reached"),
                Err(NotRetained::TooLarge) => fail("it exceeds `retainer.max_payload_size`"),
            }
        }
    }
    Ok(())
}
