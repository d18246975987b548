//! Questions over HTTP, about who a client is or what it may do.

use crate::field::section;
use crate::value::{HttpMethod, Pairs};

section! {
    /// A server that knows clients. In `url`, `headers` and `body`, `${clientid}`, `${username}`, `${peerhost}` and `${peerport}`
    /// stand for the client's; `${password}` as well if it connects; `${action}`, `${topic}`, `${qos}` and `${retain}` if it wants to
    /// publish or subscribe.
    pub struct HttpConfig {
        /// URL of the HTTP service, such as `https://auth.example.org/mqtt`. Required. The path may contain the placeholders of `body`; the
        /// host may not.
        url: String = "" => AtReload,
        /// HTTP method. With `get`, `body` is sent as the query string.
        method: HttpMethod = "post" => AtReload,
        /// HTTP request headers, such as `{authorization = "Bearer abc"}`.
        headers: Pairs = "" => AtReload,
        /// Request body, such as `{user = "${username}"}`: sent as JSON, or as a form if the `content-type` header says so. Placeholders:
        /// `${clientid}`, `${username}`, `${peerhost}` and `${peerport}`; `${password}` for authentication; `${action}`, `${topic}`,
        /// `${qos}` and `${retain}` for authorization. Empty: the client's identity and address, with its password or the requested
        /// operation, named like the placeholders.
        body: Pairs = "" => AtReload,
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs.
        cacertfile: String = "" => AtReload,
        /// Client certificate (PEM) for mutual TLS. Empty: none.
        certfile: String = "" => AtReload,
        /// Private key (PEM) of the client certificate. Required with `certfile`.
        keyfile: String = "" => AtReload,
    }
}
