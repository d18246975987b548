//! The store's lifecycle: it is opened and loaded before the shards start, and closed after they stop.

mod handle;
mod metrics;
mod offers;
mod opening;
mod port;
mod read_ahead;
mod restore;
mod restored;
mod settings;
mod wake;

pub(crate) use handle::SharedStore;
pub use handle::{StoreCopyError, StoreHandle};
pub use metrics::{GroupLatency, StoreMetrics, StoreSpace};
pub(crate) use offers::OfferSender;
pub use offers::Offers;
pub use opening::error_chain;
pub(crate) use opening::{OpenStore, convert_for_mode, open};
pub(crate) use port::StorePort;
pub(crate) use restore::{Source, restore};
pub use settings::StoreSettings;
pub(crate) use wake::ShardWake;
