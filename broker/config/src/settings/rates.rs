//! Converts rate limits for the engine.

use core::time::Duration;

use shard_engine::DeliveryRates;
use shard_session::Rate as EngineRate;

use crate::ApiConfig;
use crate::value::{Auto, ByteCount, ByteRate, Limit, Rate};

/// A rate of connections or messages; none: no limit.
pub(super) fn count_rate(limit: Limit<Rate>, burst: Option<u32>) -> Option<EngineRate> {
    let limit = limit.finite();
    limit.map(|Rate { amount, per }| rate(amount, per, burst.map(u64::from)))
}

/// A rate of bytes; `None` if unlimited.
pub(super) fn byte_rate(limit: Limit<ByteRate>, burst: Option<ByteCount>) -> Option<EngineRate> {
    let limit = limit.finite();
    limit.map(|ByteRate { amount, per }| rate(amount, per, burst.map(|bytes| bytes.0)))
}

/// The delivery rate limits.
pub(super) fn deliveries(
    (messages, messages_burst): (Limit<Rate>, Auto<u32>),
    (bytes, bytes_burst): (Limit<ByteRate>, Auto<ByteCount>),
) -> DeliveryRates {
    DeliveryRates {
        messages: count_rate(messages, messages_burst.chosen()),
        bytes: byte_rate(bytes, bytes_burst.chosen()),
    }
}

/// A rate of `amount` per period. The burst defaults to `amount`.
fn rate(amount: u64, per: Duration, burst: Option<u64>) -> EngineRate {
    EngineRate {
        units: amount.max(1),
        per,
        burst: burst.unwrap_or(amount).max(1),
    }
}

impl ApiConfig {
    /// The request rate limit per API key; `None` if unlimited.
    #[must_use]
    pub fn request_rate(&self) -> Option<EngineRate> {
        let limit = self.max_request_rate.finite();
        limit.map(|limit| rate(limit.amount, limit.per, None))
    }
}
