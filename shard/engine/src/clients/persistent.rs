//! Deliveries to persistent sessions, and their records in the store.

mod ack_queue;
mod deferred;
mod deliver;
mod entries;
mod eviction;
mod invariants;
mod load;
mod overflow;
mod paging;
mod promote;
mod qos2;
mod queue;
mod reads;
mod records;
mod recount;

pub(crate) use self::entries::{MovedEntry, Writing};
pub(crate) use self::eviction::Eviction;
pub(crate) use self::queue::order;
pub(crate) use self::records::{from_record, to_record};
