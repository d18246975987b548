//! The buffer entries that a shard has yet to offer to their actions.

use std::collections::VecDeque;
use std::sync::Arc;

use store_model::SharedAppend;

/// Oldest first. Bounded by the journal, because the store places whatever the driver has not taken.
#[derive(Debug, Default)]
pub(crate) struct Offers(VecDeque<Arc<SharedAppend>>);

impl Offers {
    pub(super) fn push(&mut self, entry: Arc<SharedAppend>) {
        self.drop_placed();
        self.0.push_back(entry);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the oldest entry that its buffer does not have yet.
    pub(crate) fn pop(&mut self) -> Option<Arc<SharedAppend>> {
        self.drop_placed();
        self.0.pop_front()
    }

    fn drop_placed(&mut self) {
        while self.0.pop_front_if(|it| it.is_placed()).is_some() {}
    }
}
