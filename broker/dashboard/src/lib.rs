//! The web dashboard, embedded in the broker.
//!
//! The built application in `dist` is compiled in. [`serve`] answers the requests that match no other route.

mod files;

pub use files::serve;
