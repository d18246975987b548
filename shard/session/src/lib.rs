//! The protocol state of one MQTT client, as small pure types that the engine composes.
//!
//! Each type has one concern: in-flight messages ([`Outbound`], [`Inbound`]), queued messages ([`Queue`]), timeouts
//! ([`KeepAlive`], [`SessionExpiry`], [`Will`]), topic aliases ([`InboundAliases`], [`OutboundAliases`]), rate limits
//! ([`Limiter`]) or [`Subscriptions`]. [`negotiate()`] derives the connection parameters. None routes, encodes, reads a
//! clock or knows of another client.
//!
//! Most clients are idle, so each type allocates only while it holds something. Settings are passed by reference to
//! each call and never copied into a session.

mod coarse;
mod delivery;
mod inbound;
mod inbound_aliases;
mod keep_alive;
mod limiter;
pub mod limits;
mod negotiate;
mod outbound;
mod outbound_aliases;
mod queue;
mod session_expiry;
mod subscriptions;
mod will;
mod window;

pub use delivery::{Delivery, Record};
pub use inbound::{Inbound, InboundLimits, InboundOutcome};
pub use inbound_aliases::InboundAliases;
pub use keep_alive::KeepAlive;
pub use limiter::{Charge, Limiter, Rate, SharedLimiter};
pub use negotiate::{ConnectLimits, Negotiated, negotiate};
pub use outbound::{
    Acknowledged, BlockedLimits, InflightMetadata, Outbound, Resend, StreamReport, Unacked,
};
pub use outbound_aliases::{AliasUse, OutboundAliases};
pub use queue::{DropReason, Overflow, Priorities, Pushed, Queue, QueueLimits};
pub use session_expiry::SessionExpiry;
pub use subscriptions::Subscriptions;
pub use will::Will;
