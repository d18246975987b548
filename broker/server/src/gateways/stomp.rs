//! The STOMP gateway.

use std::sync::Arc;

use broker_config::StompConfig;
use shard_gateway::Gateway;
use shard_gateway::stomp::{Limits, Stomp};

pub(super) fn gateway(config: &StompConfig) -> Result<Arc<dyn Gateway>, String> {
    let transaction_bytes = usize::try_from(config.max_transaction_size.0);
    Ok(Arc::new(Stomp {
        limits: Limits {
            headers_max: config.frame.max_headers as usize,
            header_bytes_max: config.frame.max_headers_length as usize,
            body_bytes_max: config.frame.max_body_length as usize,
        },
        transaction_bytes_max: transaction_bytes.map_err(|error| error.to_string())?,
    }))
}
