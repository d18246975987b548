//! Merging the streamed responses of all nodes.

use axum::body::{Body, BodyDataStream, Bytes};
use axum::http::response::Parts;
use axum::http::{StatusCode, header};
use axum::response::Response;
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt as _, stream};

use super::call::{Call, NodeResponse};

/// The head of the first successful response, and all successful bodies. Fails with the local response if that is an error other
/// than 404, or if no node has the resource.
async fn open(call: &Call) -> Result<(Parts, Vec<BodyDataStream>), Response> {
    let local = call.local().await;
    if !local.status().is_success() && local.status() != StatusCode::NOT_FOUND {
        return Err(local);
    }
    let others = &call.targets[1..];
    let responses = join_all(others.iter().map(|target| call.open(target, &call.query))).await;
    let mut successes = Vec::new();
    for (target, response) in others.iter().zip(responses) {
        match response {
            Ok(response) if response.status().is_success() => successes.push(response),
            Ok(response) if response.status() == StatusCode::NOT_FOUND => {}
            Ok(response) => target.fail(
                NodeResponse::read(response)
                    .await
                    .map_or_else(|reason| reason, |it| it.reason()),
            ),
            Err(reason) => target.fail(reason),
        }
    }
    let first = if local.status().is_success() {
        local
    } else {
        successes.pop().ok_or(local)?
    };
    let (mut parts, body) = first.into_parts();
    parts.headers.remove(header::CONTENT_LENGTH);
    let bodies = [body]
        .into_iter()
        .chain(successes.into_iter().map(Response::into_body));
    Ok((parts, bodies.map(Body::into_data_stream).collect()))
}

/// Concatenates the bodies. An error in one aborts the response.
pub(super) async fn concatenate(call: &Call) -> Response {
    match open(call).await {
        Ok((parts, bodies)) => {
            Response::from_parts(parts, Body::from_stream(stream::iter(bodies).flatten()))
        }
        Err(response) => response,
    }
}

/// Interleaves the lines of all bodies as they arrive. An error in one aborts the response.
pub(super) async fn interleave(call: &Call) -> Response {
    match open(call).await {
        Ok((parts, bodies)) => Response::from_parts(
            parts,
            Body::from_stream(stream::select_all(bodies.into_iter().map(whole_lines))),
        ),
        Err(response) => response,
    }
}

/// Buffers a body so that every chunk ends at a line break.
fn whole_lines(body: BodyDataStream) -> impl Stream<Item = Result<Bytes, axum::Error>> + Unpin {
    let mut rest = Vec::new();
    body.map(move |chunk| {
        rest.extend_from_slice(&chunk?);
        let end = rest
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        Ok(rest.drain(..end).collect::<Vec<_>>().into())
    })
}
