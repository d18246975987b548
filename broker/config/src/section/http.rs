//! The HTTP backend for authentication and authorization.

use crate::field::section;
use crate::value::{HttpMethod, Pairs};

section! {
    /// An HTTP backend. `url`, `headers` and `body` may contain placeholders.
    pub struct HttpConfig {
        /// URL of the HTTP service, such as `https://auth.example.org/mqtt`. Required. The path may contain the placeholders of `body`; the
        /// host may not.
        url: String = "",
        /// HTTP method. With `get`, `body` is sent as the query string.
        method: HttpMethod = "post",
        /// HTTP request headers, such as `{authorization = "Bearer abc"}`.
        headers: Pairs = "",
        /// Request body, such as `{user = "${username}"}`: sent as JSON, or as a form if the `content-type` header says so. Placeholders:
        /// `${clientid}`, `${username}`, `${peerhost}` and `${peerport}`; `${password}` for authentication; `${action}`, `${topic}`,
        /// `${qos}` and `${retain}` for authorization. Empty: the client's identity and address, with its password or the requested
        /// operation, named like the placeholders.
        body: Pairs = "",
        /// Also send authentication requests for clients without a password or user name, with empty values in their place.
        ask_without_password: bool = "false",
        /// CA bundle (PEM) used to verify the server. Empty: the system's CAs.
        cacertfile: String = "",
        /// Client certificate (PEM) for mutual TLS. Empty: none.
        certfile: String = "",
        /// Private key (PEM) of the client certificate. Required with `certfile`.
        keyfile: String = "",
    }
}
