//! Plan builders, one per scenario.
//!
//! Each takes the shared [`Options`](crate::Options) and returns a validated plan.

pub(crate) mod build;
mod connect;
mod messaging;
mod retained;
mod session;
pub(crate) mod stages;

pub use connect::{ConnectMode, connect, idle};
pub use messaging::{
    fan_in, fan_out, head_of_line, p2p, quic_rebind, request_response, shared, slow, slow_devices,
    tls_storm,
};
pub use retained::retained;
pub use session::session;

#[cfg(test)]
mod tests;
