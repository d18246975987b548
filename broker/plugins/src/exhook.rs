//! ExHook: the broker as the gRPC client of servers that implement `emqx.exhook.v2.HookProvider`.

mod access;
mod counts;
mod grpc;
mod point;
mod proto;
mod server;
mod servers;
mod settings;

pub(crate) use access::{AccessRequest, authentication, authorization};
pub use counts::CallCounts;
pub(crate) use point::Point;
pub use server::{Server, ServerStatus};
pub(crate) use servers::Servers;
pub use settings::{Reconnect, ServerSettings};
