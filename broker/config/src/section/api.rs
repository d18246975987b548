//! `api`: the REST API.

use crate::Documents;
use crate::field::section;
use crate::value::{Bind, ByteCount, Limit, List, Network, Rate};

section! {
    /// Settings of the REST API.
    pub struct ApiConfig {
        /// Enable the REST API.
        enable: bool = "true",
        /// Listen address of the REST API. Health checks need no API key.
        bind: Bind = "127.0.0.1:18083"; of Node,
        /// File of API keys, one per line: `name:secret[:role[@tenant][:scopes][:until]]`. `skein keys make` prints such lines with a hashed secret.
        /// The administrator key in the file `api.key` in `node.data_dir` works in addition.
        key_file: String = "",
        /// An API key that was created through `/api_key`: its `secret_hash`, `role`, `tenant`, `scopes`, `expired_at`, `enable` and `desc`.
        keys: Documents,
        /// Addresses or networks that may read `/metrics` and `/api/v5/prometheus` without an API key, such as `"127.0.0.1"` for a local
        /// Prometheus. Behind a proxy, all requests have the proxy's address.
        metrics_without_key: List<Network> = "",
        /// CORS: origins of web pages that may call the API, such as `"https://dashboard.example.org"`. Such a page gets all permissions of
        /// any key entered on it. Other origins are refused, except the API's own.
        allowed_origins: List<String> = "",
        /// Maximum size of a request body. Larger requests get status 413. ACL rule imports have a separate limit.
        max_request_size: ByteCount = "4MB"; in "1KB..256MB",
        /// Request rate limit per API key. Excess requests wait for up to a second, and then get status 429.
        max_request_rate: Limit<Rate> = "1000/s",
        /// TLS of the endpoint.
        ssl_options: ApiTlsConfig,
    }
}

section! {
    /// The API's TLS settings. With a certificate it serves only HTTPS.
    pub struct ApiTlsConfig {
        /// Server certificate (PEM), followed by its intermediate CAs. If set, the API serves only HTTPS. Reloaded when the file changes.
        certfile: String = "",
        /// Private key (PEM) of the certificate.
        keyfile: String = "",
        /// File with the password of the private key, if the key is encrypted.
        password_file: String = "",
    }
}
