//! Operations that wait for other writes: a record is removed in one place once it is durable in another.

use shard_table::{Key, Slab};
use store_model::Operation;

use super::waiters::Watermarks;
use crate::interface::{AdminReply, ControlRequestId};

/// Marks keys of deferred operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfDeferred {}

pub(crate) type DeferredKey = Key<OfDeferred>;

/// Operations that wait for durability. One per message being moved: wills, delayed and
/// redispatched messages.
pub(super) type Deferred = Slab<(Watermarks, Continuation), OfDeferred>;

/// The work to do once the watermarks are durable.
#[derive(Debug)]
pub(crate) enum Continuation {
    Answer(ControlRequestId, Box<AdminReply>),
    Write(Vec<Operation>),
}
