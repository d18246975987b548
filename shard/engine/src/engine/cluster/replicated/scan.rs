//! An incremental scan of a shard's sessions.

use shard_table::{Key, Slab};

/// A position among the sessions. A pass always runs to its end, so that repeated requests starve no session.
#[derive(Debug, Default)]
pub(super) struct SessionScan {
    /// The index at which the current pass continues.
    position: Option<u32>,
    /// Whether another pass follows.
    is_requested: bool,
}

impl SessionScan {
    pub(super) const fn is_idle(&self) -> bool {
        self.position.is_none() && !self.is_requested
    }

    /// Ensures that every session is visited after this call.
    pub(super) const fn request(&mut self) {
        self.is_requested = true;
    }

    /// The next session to visit. `None` ends a pass.
    pub(super) fn advance<T, K>(&mut self, sessions: &Slab<T, K>) -> Option<Key<K>> {
        if self.position.is_none() && core::mem::take(&mut self.is_requested) {
            self.position = Some(0);
        }
        let key = sessions.key_from(self.position.take()?)?;
        self.position = Some(key.index() + 1);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_during_a_pass_cause_one_more_pass() {
        let (mut scan, mut sessions) = (SessionScan::default(), Slab::<u8>::new());
        let [first, second] = [1, 2].map(|it| Some(sessions.insert(it)));
        assert_eq!(scan.advance(&sessions), None);
        scan.request();
        assert_eq!(scan.advance(&sessions), first);
        scan.request();
        scan.request();
        for expected in [second, None, first, second, None, None] {
            assert_eq!(scan.advance(&sessions), expected);
        }
    }
}
