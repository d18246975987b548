//! `api`: the control endpoint.

use crate::Documents;
use crate::field::section;
use crate::value::{Bind, ByteCount, Limit, List, Network, Rate};

section! {
    /// The HTTP endpoint for operators.
    pub struct ApiConfig {
        /// Whether the endpoint is served.
        enable: bool = "true",
        /// Where it listens. Without an API key it shows the state, and nothing else.
        bind: Bind = "127.0.0.1:18083",
        /// API keys, one a line: `name:secret[:role[:scopes][:until]]`; `skein keys make` writes lines with a hash in place
        /// of the secret. Whoever may read `api.key` in `node.data_dir` needs none of them.
        key_file: String = "" => AtReload,
        /// An API key that was created through `/api_key`: its `secret_hash`, `role`, `scopes`, `expired_at`, `enable` and `desc`.
        keys: Documents => AtReload,
        /// Who is shown `/metrics` and the same below `/api/v5/prometheus` without an API key: `"127.0.0.1"` for a Prometheus on this machine, or networks. Behind a proxy
        /// everybody has the proxy's address.
        metrics_without_key: List<Network> = "",
        /// Web pages that may use the endpoint, by their origins: `"https://dashboard.example.org"`. Whoever wrote such a page can
        /// do what the key allows that somebody enters there. All others are refused, but for those of the endpoint itself.
        allowed_origins: List<String> = "",
        /// Largest body of a request. Larger: code 413. Files with rules have a bound of their own.
        max_request_size: ByteCount = "4MB"; in "1KB..256MB",
        /// Requests with one key. What comes faster waits for up to a second, then: code 429.
        max_request_rate: Limit<Rate> = "1000/s",
        /// TLS of the endpoint.
        ssl_options: ApiTlsConfig,
    }
}

section! {
    /// With a certificate the endpoint speaks HTTPS, and nothing else. Files are PEM, and read again when they change.
    pub struct ApiTlsConfig {
        /// The certificate, then those that lead from it to a root.
        certfile: String = "",
        /// Its private key.
        keyfile: String = "",
        /// Holds the password of the key, if that has one.
        password_file: String = "",
    }
}
