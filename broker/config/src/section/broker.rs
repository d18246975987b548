//! `broker`: routing.

use std::collections::BTreeMap;

use crate::field::section;
use crate::value::SharedStrategy;

section! {
    /// Routing and shared subscriptions.
    pub struct BrokerConfig {
        /// Load balancing strategy of shared subscriptions.
        shared_subscription_strategy: SharedStrategy = "round_robin",
        /// Groups with a strategy of their own.
        shared_subscription_group: BTreeMap<String, SharedGroupConfig>,
        /// Maximum number of topics in each shard's route cache.
        route_cache_size: u32 = "65536"; in "1024..16777216",
        /// Follow EMQX where Skein differs by default: `$SYS` events, disconnect reasons, `POST /publish`, Prometheus names, denied
        /// wills and malformed packets.
        emqx_compatibility: bool = "false",
    }
}

section! {
    /// One group of shared subscribers.
    pub struct SharedGroupConfig {
        /// Load balancing strategy of this shared subscription group.
        strategy: SharedStrategy = "round_robin",
    }
}
