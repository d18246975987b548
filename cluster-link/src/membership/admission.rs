//! Rejection of replayed datagrams and superseded incarnations.

use std::collections::BTreeMap;

use super::replay::ReplayWindow;
use super::seal::{DatagramId, Salt};
use crate::NodeId;

/// The admission decision for an authentic datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// New, and from the sender's latest incarnation.
    Fresh,
    /// The sender is superseded by this incarnation.
    Outdated(u64),
    /// A duplicate, or older than the replay window.
    Replayed,
}

/// The latest incarnation of each node.
#[derive(Debug)]
pub(crate) struct Incarnations(BTreeMap<NodeId, Incarnation>);

#[derive(Debug)]
struct Incarnation {
    number: u64,
    salt: Salt,
    window: ReplayWindow,
}

impl Incarnations {
    /// Creates a table that holds only the local node.
    pub(crate) fn new(node: NodeId, number: u64, salt: Salt) -> Self {
        Self(BTreeMap::from([(node, Incarnation::new(number, salt))]))
    }

    pub(crate) fn admit(
        &mut self,
        node: NodeId,
        number: u64,
        datagram_id: DatagramId,
    ) -> Admission {
        let fresh = || Incarnation::new(number, datagram_id.salt);
        let latest = self.0.entry(node).or_insert_with(fresh);
        if number > latest.number {
            *latest = fresh();
        }
        if number < latest.number || datagram_id.salt != latest.salt {
            Admission::Outdated(latest.number)
        } else if latest.window.accept(datagram_id.number) {
            Admission::Fresh
        } else {
            Admission::Replayed
        }
    }

    /// Retains the nodes that `keep` accepts.
    pub(crate) fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| keep(*node));
    }
}

impl Incarnation {
    fn new(number: u64, salt: Salt) -> Self {
        Self {
            number,
            salt,
            window: ReplayWindow::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_incarnations_and_replays_are_rejected() {
        let (own, other) = (NodeId([1; 16]), NodeId([2; 16]));
        let mut incarnations = Incarnations::new(own, 5, [5; 16]);
        let mut admit = |node, run: u8, number| {
            let datagram_id = DatagramId {
                salt: [run; 16],
                number,
            };
            incarnations.admit(node, run.into(), datagram_id)
        };
        assert_eq!(admit(other, 3, 0), Admission::Fresh);
        assert_eq!(admit(other, 3, 0), Admission::Replayed);
        assert_eq!(admit(other, 4, 0), Admission::Fresh);
        assert_eq!(admit(other, 3, 1), Admission::Outdated(4));
        assert_eq!(admit(own, 4, 0), Admission::Outdated(5));
        assert_eq!(
            admit(own, 6, 0),
            Admission::Fresh,
            "a later run of this node"
        );
    }
}
