//! Operations that follow from others: what is removed in one place once it is durable in
//! another.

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
#[derive(Debug)]
pub(crate) struct Deferred(pub(crate) Slab<(Watermarks, Continuation), OfDeferred>);

/// What follows when something is durable.
#[derive(Debug)]
pub(crate) enum Continuation {
    Answer(QuestionId),
    Write(Vec<Operation>),
}

impl Deferred {
    pub(crate) fn new() -> Self {
        Self(Slab::new())
    }

    /// Whether nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
