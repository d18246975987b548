//! Operations that wait for other writes: a record is removed in one place once it is durable in another.

use shard_table::{Key, Slab};
use store_model::Operation;

use super::waiters::Watermarks;
use crate::interface::QuestionId;

/// Marks keys of deferred operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfDeferred {}

pub(crate) type DeferredKey = Key<OfDeferred>;

/// Operations that wait for others to be durable. As many as there are messages that move: wills,
/// delayed and redispatched ones.
pub(super) type Deferred = Slab<(Watermarks, Continuation), OfDeferred>;

/// What follows when something is durable.
#[derive(Debug)]
pub(crate) enum Continuation {
    Answer(QuestionId),
    Write(Vec<Operation>),
}
