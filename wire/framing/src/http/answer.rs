//! Writes the server's handshake responses.

/// Appends the `101 Switching Protocols` response.
///
/// # Specification
///
/// RFC 6455 section 4.2.2, item 5.
pub(crate) fn accept(
    key: &str,
    subprotocol: Option<&str>,
    extension: Option<&str>,
    out: &mut Vec<u8>,
) {
    let mut line = |parts: [&str; 2]| {
        out.extend_from_slice(parts.concat().as_bytes());
        out.extend_from_slice(b"\r\n");
    };
    line(["HTTP/1.1 101 Switching Protocols", ""]);
    line(["Upgrade: websocket", ""]);
    line(["Connection: Upgrade", ""]);
    line(["Sec-WebSocket-Accept: ", &super::accept_key(key.as_bytes())]);
    if let Some(subprotocol) = subprotocol {
        line(["Sec-WebSocket-Protocol: ", subprotocol]);
    }
    if let Some(extension) = extension {
        line(["Sec-WebSocket-Extensions: ", extension]);
    }
    line(["", ""]);
}

/// Appends an error response with `text` as its body.
///
/// The body is omitted for a HEAD request.
pub(crate) fn refuse(status: u16, text: &str, is_head: bool, out: &mut Vec<u8>) {
    let (phrase, more) = match status {
        403 => ("Forbidden", ""),
        404 => ("Not Found", ""),
        405 => ("Method Not Allowed", "Allow: GET, HEAD\r\n"),
        408 => ("Request Timeout", ""),
        426 => (
            "Upgrade Required",
            "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n",
        ),
        431 => ("Request Header Fields Too Large", ""),
        503 => ("Service Unavailable", ""),
        _ => ("Bad Request", ""),
    };
    let connection = if status == 426 {
        "Upgrade, close"
    } else {
        "close"
    };
    let size = text.len() + 1;
    let body = if is_head {
        String::new()
    } else {
        format!("{text}\n")
    };
    let answer = format!(
        "HTTP/1.1 {status} {phrase}\r\n{more}Connection: {connection}\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Length: {size}\r\n\r\n{body}"
    );
    out.extend_from_slice(answer.as_bytes());
}
