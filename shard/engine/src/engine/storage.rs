//! Committing to the store, and loading and recovering sessions from it.

mod backpressure;
mod commit;
mod load;
mod qos2_internal;
mod recovery;
mod withdraw;

pub(crate) use self::qos2_internal::{InternalDedup, StoredPublisher};
pub use self::recovery::Restored;
