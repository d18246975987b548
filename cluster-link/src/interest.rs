//! Replication of subscription interest between nodes.
//!
//! Each shard owns the filters of some keys, and announces its node's interest in them to the owners of the same keys
//! on every other node. It has one [`Announcer`] per remote owner, and one [`RemoteInterest`] for all that it receives.

mod announcer;
mod exact;
mod filter_scan;
pub mod limits;
mod members;
mod message;
mod page;
mod patterns;
mod remote;
mod scope;
mod subtrees;

pub use self::announcer::Announcer;
pub use self::filter_scan::FilterScan;
pub use self::members::Members;
pub use self::message::{Delta, InterestEntry, Pattern, Repair, RepairRequest};
pub use self::patterns::Group;
pub use self::remote::{RemoteInterest, Wanted};
pub use self::scope::Scope;
