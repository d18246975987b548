//! All that the rest of the engine tells or asks the cluster. Everything else below `cluster` is private to it.
//!
//! Each function says what a standalone broker gets, so the standalone path can be read without going deeper.
//!
//! | Module | Subject |
//! | --- | --- |
//! | `questions` | the state of the cluster, partitions, and the members of shared subscriptions |
//! | `connections` | where a CONNECT runs, the life of a session, and proxied connections |
//! | `messages` | publishes, rule outputs, retained messages and filters |
//! | `turn` | timers, the store, and messages from other shards |

mod connections;
mod messages;
mod questions;
mod turn;

pub(crate) use self::connections::{ProxiedState, SessionEvent, TransportEvent};
pub(crate) use self::messages::RetainedEvent;
pub(crate) use self::turn::ShardEvent;
