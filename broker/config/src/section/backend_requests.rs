//! `questions`: how requests to an authentication or authorization backend are made.

use crate::field::section;
use crate::value::{Interval, OnMissing};

section! {
    /// Timeout, connection pool, failure policy and cache of a backend.
    pub struct BackendRequestsConfig {
        /// Request timeout of the backend.
        timeout: Interval = "2s"; in "10ms..1m",
        /// Connection pool size: the maximum number of concurrent requests to the backend. Further requests wait.
        pool_size: u16 = "8"; in "1..256",
        /// What to do when the backend is unreachable or times out: refuse the request as unavailable (`deny`), or try the next
        /// authenticator or ACL source (`ignore`). A query that the backend rejects is always refused.
        no_answer: OnMissing = "deny",
        /// Time to live of cached backend responses. The cache key includes the password, except for user records from a database. Refused
        /// logins are never cached. `0s` disables the cache.
        cache_ttl: Interval = "0s"; in "0s..1d",
        /// Maximum number of cached backend responses.
        cache_max: u32 = "10000"; in "1..10000000",
    }
}
