//! Faults detected during a run.

use serde::{Deserialize, Serialize};
use wire_mqtt::ReasonCode;

use crate::limits::EXAMPLES_MAX;

/// Fault counts and examples, mergeable across pools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Faults {
    /// Duplicates that the QoS forbids.
    pub duplicates: u64,
    /// Duplicates that QoS 1 allows.
    pub duplicates_allowed: u64,
    /// Deliveries that came after a later message of the same publisher.
    pub reordered: u64,
    /// Deliveries with a wrong checksum.
    pub corrupt: u64,
    /// Deliveries without a subscription, on the wrong topic, or from another run.
    pub stray: u64,
    /// Deliveries and subscriptions with an unexpected QoS.
    pub downgraded: u64,
    /// Unplanned disconnects.
    pub disconnected: u64,
    /// Subscriptions that the broker refused.
    pub refused: u64,
    /// Connections, subscriptions and messages that authentication or authorization refused.
    #[serde(default)]
    pub denied: u64,
    /// Descriptions of the first faults.
    pub examples: Vec<String>,
}

impl Faults {
    /// Adds the faults of another pool.
    pub fn merge(&mut self, other: &Self) {
        self.duplicates += other.duplicates;
        self.duplicates_allowed += other.duplicates_allowed;
        self.reordered += other.reordered;
        self.corrupt += other.corrupt;
        self.stray += other.stray;
        self.downgraded += other.downgraded;
        self.disconnected += other.disconnected;
        self.refused += other.refused;
        self.denied += other.denied;
        let room = EXAMPLES_MAX.saturating_sub(self.examples.len());
        self.examples
            .extend(other.examples.iter().take(room).cloned());
    }

    /// Counts `count` refusals if their reason is about authentication or authorization.
    pub(crate) const fn count_denials(&mut self, reason: ReasonCode, count: u64) {
        if matches!(
            reason,
            ReasonCode::BadUserNameOrPassword
                | ReasonCode::NotAuthorized
                | ReasonCode::Banned
                | ReasonCode::BadAuthenticationMethod
        ) {
            self.denied += count;
        }
    }

    /// Stores an example unless the list is full or it repeats the last one.
    pub(crate) fn example(&mut self, text: String) {
        let is_new = self.examples.last() != Some(&text);
        if is_new && self.examples.len() < EXAMPLES_MAX {
            self.examples.push(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_or_busy_broker_denies_nothing() {
        let mut faults = Faults::default();
        faults.count_denials(ReasonCode::ServerUnavailable, 1);
        faults.count_denials(ReasonCode::ServerBusy, 1);
        faults.count_denials(ReasonCode::NotAuthorized, 3);
        assert_eq!(faults.denied, 3);
    }
}
