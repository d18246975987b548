//! Node and network faults.

use std::fmt;
use std::mem::swap;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::network::Network;
use super::node::Node;
use crate::rng::Rng;

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A partition between two nodes.
    Cut,
    /// A one-way partition between two nodes.
    CutOneWay,
    /// A process is suspended and resumed.
    Freeze,
    /// A node is partitioned from all other nodes, but not from its clients.
    Isolate,
    /// A process is killed, and started again.
    Kill,
    /// A graceful restart, into the other version if there is one.
    Restart,
    /// A process is killed, and started again. Meanwhile its clients use another node.
    KillAndRedirect,
    /// Like `KillAndRedirect`, with the loss of the disk. Once the node has caught up, a second one is wiped.
    Wipe,
    /// Like `Wipe`, but only a sector of each table is lost.
    Damage,
}

impl Kind {
    /// Whether the node must copy its partitions again.
    pub(super) const fn loses_data(self) -> bool {
        matches!(self, Self::Wipe | Self::Damage)
    }
}

pub(super) const KINDS: [Kind; 9] = [
    Kind::Cut,
    Kind::CutOneWay,
    Kind::Freeze,
    Kind::Isolate,
    Kind::Kill,
    Kind::Restart,
    Kind::KillAndRedirect,
    Kind::Wipe,
    Kind::Damage,
];

/// A fault, its target and its duration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) node: usize,
    /// The other side of a partition, or the node that clients move to.
    pub(super) other: usize,
    pub(super) duration: Duration,
}

impl Fault {
    /// Draws a target and a duration, below or above the failure detection time.
    pub(super) fn choose(kind: Kind, nodes: usize, rng: &mut Rng) -> Self {
        let node = rng.pick(&(0..nodes).collect::<Vec<_>>()).to_owned();
        let others: Vec<_> = (0..nodes).filter(|other| *other != node).collect();
        let (low, high) = *rng.pick(&[(100, 1_000), (1_000, 3_000), (6_000, 9_000)]);
        Self {
            kind,
            node,
            other: *rng.pick(&others),
            duration: Duration::from_millis(rng.within(low, high)),
        }
    }

    /// Injects the fault.
    pub(super) fn begin(&self, nodes: &mut [Node], network: &Network) -> Result<(), String> {
        let node = &mut nodes[self.node];
        match self.kind {
            Kind::Cut | Kind::CutOneWay | Kind::Isolate => {
                let mut cut = network
                    .directions()
                    .filter(|direction| self.cuts(*direction));
                cut.try_for_each(|(from, to)| network.cut(from, to))
            }
            Kind::Freeze => node.signal(Signal::SIGSTOP),
            Kind::Kill | Kind::KillAndRedirect | Kind::Wipe | Kind::Damage => node.kill(),
            Kind::Restart => node.terminate(),
        }
    }

    /// Heals the fault; a stopped process must have exited. A graceful restart swaps the node's
    /// binary with `binary`.
    pub(super) fn end(
        &self,
        nodes: &mut [Node],
        network: &Network,
        binary: &mut PathBuf,
    ) -> Result<(), String> {
        let node = &mut nodes[self.node];
        match self.kind {
            Kind::Cut | Kind::CutOneWay | Kind::Isolate => {
                let mut cut = network
                    .directions()
                    .filter(|direction| self.cuts(*direction));
                cut.try_for_each(|(from, to)| Network::heal(from, to))
            }
            Kind::Freeze => node.signal(Signal::SIGCONT),
            Kind::Kill | Kind::KillAndRedirect => node.start(),
            Kind::Wipe => node.wipe().and_then(|()| node.start()),
            Kind::Damage => node.damage().and_then(|()| node.start()),
            Kind::Restart => {
                swap(binary, &mut node.binary);
                node.start()
            }
        }
    }

    fn cuts(&self, (from, to): (usize, usize)) -> bool {
        let (node, other) = (self.node, self.other);
        match self.kind {
            Kind::Cut => (from, to) == (node, other) || (to, from) == (node, other),
            Kind::CutOneWay => (from, to) == (node, other),
            Kind::Isolate => from == node || to == node,
            Kind::Freeze
            | Kind::Kill
            | Kind::Restart
            | Kind::KillAndRedirect
            | Kind::Wipe
            | Kind::Damage => false,
        }
    }

    /// Whether a node keeps running without a majority.
    pub(super) const fn leaves_a_minority(&self) -> bool {
        matches!(
            self.kind,
            Kind::Cut | Kind::CutOneWay | Kind::Freeze | Kind::Isolate
        )
    }

    /// Whether the node stays live. Either end of a broken link may be marked as failed.
    pub(super) const fn is_unaffected(&self, node: usize) -> bool {
        let hits_both = matches!(self.kind, Kind::Cut | Kind::CutOneWay) || self.kind.loses_data();
        node != self.node && !(hits_both && node == self.other)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, other) = (self.node, self.other);
        match self.kind {
            Kind::Cut => write!(f, "nodes {node} and {other} cut off from each other")?,
            Kind::CutOneWay => write!(f, "nothing from node {node} to node {other}")?,
            Kind::Freeze => write!(f, "node {node} suspended")?,
            Kind::Isolate => write!(f, "node {node} cut off from all others")?,
            Kind::Kill => write!(f, "node {node} killed")?,
            Kind::Restart => write!(f, "node {node} stopped")?,
            Kind::KillAndRedirect => {
                write!(f, "node {node} killed, its clients sent to node {other},")?;
            }
            Kind::Wipe => write!(f, "node {node} and then node {other} lost with their disks")?,
            Kind::Damage => write!(f, "node {node} and then node {other} killed and damaged")?,
        }
        write!(f, " for {:.1} s", self.duration.as_secs_f64())
    }
}
