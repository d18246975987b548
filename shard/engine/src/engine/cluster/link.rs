//! Links to other nodes: frames in both directions.

mod codec;
mod inbound;
mod outbound;
mod receive;
mod route;

pub(crate) use self::inbound::InboundLinks;
pub use self::outbound::{Origin, OutboundLink, Placed};
