//! Links to other nodes: frames in both directions, and the spool for nodes that are unreachable.

mod codec;
mod inbound;
mod internal_queues;
mod outbound;
mod receive;
mod spool;

pub(crate) use self::codec::DecodedPayload;
pub(crate) use self::inbound::InboundLink;
pub use self::outbound::{Origin, OutboundLink, Placed};
pub(crate) use self::spool::{Spool, UNHEARD_MAX};
