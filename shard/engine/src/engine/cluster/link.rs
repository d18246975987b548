//! Links to other nodes: frames in both directions.

mod codec;
mod inbound;
mod outbound;
mod receipts;
mod receive;
mod route;
mod send;

pub(crate) use self::inbound::InboundLinks;
pub use self::outbound::{Origin, OutboundLink, Placed};
pub(super) use self::receipts::{Expected, Receipts};
