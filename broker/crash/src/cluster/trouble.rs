//! What goes wrong with a node or a wire, and for how long.

use std::fmt;
use std::mem::swap;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::network::Network;
use super::node::Node;
use crate::chance::Chance;

/// What can go wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The wire between two nodes.
    Cut,
    /// Of the wire between two nodes, one direction.
    CutOneWay,
    /// A process stands still, and goes on.
    Freeze,
    /// A node reaches no other one, but its clients.
    Isolate,
    /// A process is killed, and started again.
    Kill,
    /// A process is stopped in peace, and started again: as another version, if there is one.
    Restart,
    /// A process is killed, and started again. Its clients wait for that, and go to another node.
    Scatter,
    /// A process is killed, and started again with an empty disk.
    Wipe,
}

/// All of them.
pub(super) const KINDS: [Kind; 8] = [
    Kind::Cut,
    Kind::CutOneWay,
    Kind::Freeze,
    Kind::Isolate,
    Kind::Kill,
    Kind::Restart,
    Kind::Scatter,
    Kind::Wipe,
];

/// For how long a node may say nothing without being given up by others.
const UNNOTICED_MAX: Duration = Duration::from_secs(3);

/// Something that goes wrong.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trouble {
    pub(super) kind: Kind,
    pub(super) node: usize,
    /// The other end, where a wire is concerned; or where clients go.
    pub(super) other: usize,
    pub(super) lasts: Duration,
}

impl Trouble {
    /// Chooses where and for how long: nodes notice some troubles, and others are over before.
    pub(super) fn choose(kind: Kind, nodes: usize, chance: &mut Chance) -> Self {
        let node = chance.pick(&(0..nodes).collect::<Vec<_>>()).to_owned();
        let others: Vec<_> = (0..nodes).filter(|other| *other != node).collect();
        let (low, high) = *chance.pick(&[(100, 1_000), (1_000, 3_000), (6_000, 9_000)]);
        Self {
            kind,
            node,
            other: *chance.pick(&others),
            lasts: Duration::from_millis(chance.within(low, high)),
        }
    }

    /// Lets it happen.
    pub(super) fn begin(&self, nodes: &mut [Node], network: &Network) -> Result<(), String> {
        let node = &mut nodes[self.node];
        match self.kind {
            Kind::Cut | Kind::CutOneWay | Kind::Isolate => {
                let mut cut = network.ways().filter(|way| self.cuts(*way));
                cut.try_for_each(|(from, to)| network.cut(from, to))
            }
            Kind::Freeze => node.signal(Signal::SIGSTOP),
            Kind::Kill | Kind::Scatter | Kind::Wipe => node.kill(),
            Kind::Restart => node.ask_to_stop(),
        }
    }

    /// Ends it, once a process that was ended has left. `binary` is what a node runs as that is stopped in peace; what it ran as before comes back.
    pub(super) fn end(
        &self,
        nodes: &mut [Node],
        network: &Network,
        binary: &mut PathBuf,
    ) -> Result<(), String> {
        let node = &mut nodes[self.node];
        match self.kind {
            Kind::Cut | Kind::CutOneWay | Kind::Isolate => {
                let mut cut = network.ways().filter(|way| self.cuts(*way));
                cut.try_for_each(|(from, to)| Network::heal(from, to))
            }
            Kind::Freeze => node.signal(Signal::SIGCONT),
            Kind::Kill | Kind::Scatter => node.start(),
            Kind::Wipe => node.wipe().and_then(|()| node.start()),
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
            Kind::Freeze | Kind::Kill | Kind::Restart | Kind::Scatter | Kind::Wipe => false,
        }
    }

    /// Whether nodes may stop waiting for another one because of it.
    pub(super) fn is_noticed(&self) -> bool {
        matches!(
            self.kind,
            Kind::Kill | Kind::Restart | Kind::Scatter | Kind::Wipe
        ) || self.lasts > UNNOTICED_MAX
    }

    /// Whether the process of a node went on all the time.
    pub(super) fn spares(&self, node: usize) -> bool {
        match self.kind {
            Kind::Cut | Kind::CutOneWay | Kind::Isolate => true,
            Kind::Freeze | Kind::Kill | Kind::Restart | Kind::Scatter | Kind::Wipe => {
                node != self.node
            }
        }
    }

    /// Whether messages from clients of one node to those of another, or the same, had nothing in their way.
    pub(super) fn lets_through(&self, from: usize, to: usize) -> bool {
        let is_cut = from != to && (self.cuts((from, to)) || self.cuts((to, from)));
        !is_cut && self.spares(from) && self.spares(to)
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, other) = (self.node, self.other);
        match self.kind {
            Kind::Cut => write!(f, "nodes {node} and {other} cut off from each other")?,
            Kind::CutOneWay => write!(f, "nothing from node {node} to node {other}")?,
            Kind::Freeze => write!(f, "node {node} stands still")?,
            Kind::Isolate => write!(f, "node {node} cut off from all others")?,
            Kind::Kill => write!(f, "node {node} killed")?,
            Kind::Restart => write!(f, "node {node} stopped")?,
            Kind::Scatter => write!(f, "node {node} killed, its clients sent to node {other},")?,
            Kind::Wipe => write!(f, "node {node} killed, its disk emptied")?,
        }
        write!(f, " for {:.1} s", self.lasts.as_secs_f64())
    }
}
