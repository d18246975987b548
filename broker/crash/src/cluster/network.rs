//! A network namespace per node, with links that can be cut in each direction.
//!
//! This process must run in an otherwise empty network namespace: see `scripts/test-cluster`. A cut
//! points the neighbour entry at an unused MAC address, which silently drops packets in that
//! direction only.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;

/// The bridge that joins the veth pairs.
const BRIDGE: &str = "bridge";

/// The nodes' namespaces, connected to each other and to this process.
#[derive(Debug)]
pub(super) struct Network {
    nodes: usize,
}

impl Network {
    /// Creates the namespaces.
    ///
    /// # Errors
    ///
    /// If this process has an interface other than loopback, or lacks the privileges.
    pub(super) fn new(nodes: usize) -> Result<Self, String> {
        let known = fs::read_to_string("/proc/self/net/dev").map_err(|error| error.to_string())?;
        let mut interfaces = known.lines().filter_map(|line| line.split_once(':'));
        if interfaces.any(|(name, _)| name.trim() != "lo") {
            return Err(
                "this needs a network namespace of its own: use scripts/test-cluster".into(),
            );
        }
        ip(&format!("link add {BRIDGE} type bridge"))?;
        ip(&format!("address add {}/24 dev {BRIDGE}", address(nodes)))?;
        ip(&format!("link set {BRIDGE} up"))?;
        let network = Self { nodes };
        for node in 0..nodes {
            let (mac, name) = (mac(node), name(node));
            ip(&format!("netns add {name}"))?;
            ip(&format!(
                "link add wire{node} type veth peer name wire address {mac} netns {name}"
            ))?;
            ip(&format!("link set wire{node} master {BRIDGE} up"))?;
            ip(&format!(
                "-n {name} address add {}/24 dev wire",
                address(node)
            ))?;
            ip(&format!("-n {name} link set wire up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        for (from, to) in network.directions() {
            Self::heal(from, to)?;
        }
        Ok(network)
    }

    /// Every direction between two nodes.
    pub(super) fn directions(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.nodes;
        let directions = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
        directions.filter(|(from, to)| from != to)
    }

    /// Drops all packets from `from` to `to`.
    pub(super) fn cut(&self, from: usize, to: usize) -> Result<(), String> {
        Self::set_neighbour(from, to, self.nodes)
    }

    /// The opposite of [`Self::cut`].
    pub(super) fn heal(from: usize, to: usize) -> Result<(), String> {
        Self::set_neighbour(from, to, to)
    }

    /// On `from`, resolves the address of `to` to the MAC address of `mac_owner`.
    fn set_neighbour(from: usize, to: usize, mac_owner: usize) -> Result<(), String> {
        ip(&format!(
            "-n {} neighbour replace {} lladdr {} nud permanent dev wire",
            name(from),
            address(to),
            mac(mac_owner)
        ))
    }

    /// Runs a program in the network of a node.
    pub(super) fn command(node: usize) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &name(node)]);
        command
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Leftovers disappear with this process's namespace.
        for node in 0..self.nodes {
            let _ = ip(&format!("link delete wire{node}"));
            let _ = ip(&format!("netns delete {}", name(node)));
        }
        let _ = ip(&format!("link delete {BRIDGE}"));
    }
}

/// The IP address of a node. The index after the last node is this process.
pub(super) fn address(node: usize) -> IpAddr {
    let number = u8::try_from(node + 1).expect("the node count fits in a byte");
    Ipv4Addr::new(10, 77, 0, number).into()
}

/// The MAC address of a node. The index after the last node is unused.
fn mac(node: usize) -> String {
    format!("02:00:00:00:00:{:02x}", node + 1)
}

fn name(node: usize) -> String {
    format!("node{node}")
}

fn ip(arguments: &str) -> Result<(), String> {
    let done = Command::new("ip").args(arguments.split(' ')).output();
    let done = done.map_err(|error| format!("run ip: {error}"))?;
    if done.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&done.stderr);
    Err(format!("ip {arguments}: {}", stderr.trim()))
}
