//! The upload of an archive, which is streamed to the disk.

use core::time::Duration;
use std::io::{self, Write};

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use futures_util::StreamExt as _;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::timeout;
use utoipa::IntoParams;

use super::ArchiveView;
use crate::request::{ErrorCode, Parameters, Problem};
use crate::routes::context::Context;

/// An upload that stalls for this long fails, because no backup can be created while it lasts.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Chunks that wait for the disk. At the limit, the request is not read further.
const CHUNKS_MAX: usize = 4;

/// The name for an uploaded archive
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct UploadQuery {
    /// A name that no archive has yet: letters, digits, `.`, `-` and `_`
    filename: String,
}

declare!(upload_archive: access = Administrator, scope = System, cluster = Local);
/// Upload an archive
///
/// The body is the file. It is verified, and has the same limits as an archive that is created here. A key with scopes may not upload.
#[utoipa::path(post, path = "/data/files", tag = "Archives", params(UploadQuery), request_body(content = String, content_type = "application/octet-stream"), responses((status = 201, body = ArchiveView)))]
pub(crate) async fn upload_archive(
    context: Context,
    Parameters(query): Parameters<UploadQuery>,
    body: Body,
) -> Result<(StatusCode, Json<ArchiveView>), Problem> {
    if !context.caller.scopes.is_unrestricted() {
        let message = "a key with scopes may not upload an archive: it can hold users and API keys";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let (sender, mut chunks) = mpsc::channel(CHUNKS_MAX);
    let receive = async move {
        let mut body = body.into_data_stream();
        // After a refusal the rest is read and dropped, or a browser would not show the response.
        let error = loop {
            match timeout(STALL_TIMEOUT, body.next()).await {
                Ok(None) => return,
                Ok(Some(Ok(chunk))) => _ = sender.send(Ok(chunk)).await,
                Ok(Some(Err(error))) => break io::Error::other(error),
                Err(_) => break io::Error::other("the upload has stalled"),
            }
        };
        _ = sender.send(Err(error)).await;
    };
    let write = move |file: &mut dyn Write| -> io::Result<()> {
        while let Some(chunk) = chunks.blocking_recv() {
            file.write_all(&chunk?)?;
        }
        Ok(())
    };
    let (archive, ()) = tokio::join!(
        context.broker.upload_archive(query.filename, write),
        receive
    );
    let view = ArchiveView::new(context.broker.node().name, archive?);
    Ok((StatusCode::CREATED, Json(view)))
}
