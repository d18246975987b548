//! Counts connection errors.

use std::collections::BTreeMap;

use crate::limits::ERROR_KINDS_MAX;

/// Occurrences per error message.
#[derive(Debug, Default)]
pub(crate) struct ErrorCounts(BTreeMap<String, u64>);

impl ErrorCounts {
    pub(crate) fn count(&mut self, text: String) {
        self.add(text, 1);
    }

    pub(crate) fn add(&mut self, text: String, times: u64) {
        if self.0.len() >= ERROR_KINDS_MAX && !self.0.contains_key(&text) {
            if let Some(mut last) = self.0.last_entry() {
                *last.get_mut() += times;
            }
            return;
        }
        *self.0.entry(text).or_default() += times;
    }

    /// All messages with their counts.
    pub(crate) fn list(&self) -> Vec<(String, u64)> {
        let pairs = self.0.iter();
        pairs.map(|(text, times)| (text.clone(), *times)).collect()
    }

    /// The most frequent message.
    pub(crate) fn most_frequent(&self) -> Option<&str> {
        let most_frequent = self.0.iter().max_by_key(|(_, times)| **times)?;
        Some(most_frequent.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kinds_are_bounded_without_losing_counts() {
        let mut errors = ErrorCounts::default();
        for kind in 0..ERROR_KINDS_MAX * 2 {
            errors.count(format!("kind {kind:03}"));
        }
        errors.add("kind 001".to_owned(), 100);
        assert_eq!(errors.list().len(), ERROR_KINDS_MAX);
        let sum: u64 = errors.list().iter().map(|(_, times)| times).sum();
        assert_eq!(sum, ERROR_KINDS_MAX as u64 * 2 + 100);
        assert_eq!(errors.most_frequent(), Some("kind 001"));
    }
}
