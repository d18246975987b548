//! Committing to the store, and loading and recovering sessions from it.

mod backpressure;
mod commit;
mod completion;
mod load;
mod paging;
mod promote;
mod qos2_internal;
mod qos2_receipts;
mod recovery;

pub(crate) use self::qos2_internal::InternalDedup;
pub use self::recovery::Restored;
