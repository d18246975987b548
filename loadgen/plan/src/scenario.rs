//! Plan builders, one per scenario.
//!
//! Each takes the shared [`Options`](crate::Options) and returns a validated plan.

pub(crate) mod build;
mod connect;
mod fan;
mod head_of_line;
mod pairs;
mod quic_rebind;
mod requests;
mod retained;
mod session;
mod slow;
pub(crate) mod stages;
mod tls_storm;

pub use connect::{ConnectMode, connect, idle};
pub use fan::{fan_in, fan_out, shared};
pub use head_of_line::head_of_line;
pub use pairs::p2p;
pub use quic_rebind::quic_rebind;
pub use requests::request_response;
pub use retained::retained;
pub use session::session;
pub use slow::slow;
pub use tls_storm::tls_storm;

#[cfg(test)]
mod tests;
