//! All that the rest of the engine tells or asks the cluster. Everything else below `cluster` is private to it.
//!
//! On a standalone broker, the cluster never makes anything wait, takes no message, and has no work of its own. Questions get the
//! answers of a healthy node without peers. What is marked "only if sessions are replicated" must
//! not be called there. `Clients::cluster` holds the flags that the message path reads without a call; all are off.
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
