//! Validates the server's handshake response.

use super::headers::Headers;
use crate::limits::HTTP_HEADERS_MAX;
use crate::{ClientError, Subprotocol};

/// Checks the response in `head` against the key and subprotocol of the request.
///
/// # Specification
///
/// RFC 6455 section 4.1, the list at its end; \[v5 6.0.0-4\].
pub(crate) fn check(head: &[u8], key: &str, subprotocol: Subprotocol) -> Result<(), ClientError> {
    let mut headers = [httparse::EMPTY_HEADER; HTTP_HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    if !response
        .parse(head)
        .is_ok_and(|status| status.is_complete())
    {
        return Err(ClientError::Malformed);
    }
    let status = response.code.unwrap_or_default();
    if status != 101 {
        return Err(ClientError::Refused { status });
    }
    let headers = Headers(response.headers);
    let switches = headers.lists("Upgrade", "websocket") && headers.lists("Connection", "upgrade");
    let accepted = headers.only("Sec-WebSocket-Accept") == Some(&super::accept_key(key.as_bytes()));
    if !switches || !accepted {
        return Err(ClientError::Accept);
    }
    if headers.only("Sec-WebSocket-Protocol") != Some(subprotocol.name()) {
        return Err(ClientError::Subprotocol);
    }
    // None was offered.
    if headers.list("Sec-WebSocket-Extensions").next().is_some() {
        return Err(ClientError::Extension);
    }
    Ok(())
}
