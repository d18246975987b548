//! Drives the gossip: datagrams, times, and what it says of other nodes.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

use cluster_link::membership::{Event, Membership, Outputs, Profile, ProfileTooLong, Settings};
use shard_runtime::ClusterOrder;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant as Moment;
use tracing::{debug, error};
use wire_message::Instant;

use super::nodes::Nodes;

/// How long the gossip waits for the first addresses of seeds.
const FIRST_LOOK_UP: Duration = Duration::from_secs(2);

/// How often nodes compare what they know of each other's interest.
const COMPARE: Duration = Duration::from_secs(30);

/// Bytes of the largest datagram that is taken; nodes send smaller ones.
const DATAGRAM_BYTES: usize = 2048;

/// Datagrams that are heard one after the other. Full: what else is due comes first, however many strangers send.
const DATAGRAMS_AT_ONCE: usize = 1024;

/// The gossip with its socket.
pub(super) struct Gossip {
    membership: Membership,
    socket: UdpSocket,
    nodes: Arc<Nodes>,
    start: Moment,
    profile: Profile,
    out: Outputs,
}

/// What the gossip is to say.
#[derive(Debug)]
pub(super) enum GossipCommand {
    /// That this node is there, to whoever is at an address.
    Greet(SocketAddr),
    /// That this node leaves; it answers when that is said.
    Leave(oneshot::Sender<()>),
    /// The same of a node that goes on alone.
    Part(oneshot::Sender<()>),
    /// How many clients this node takes, relative to others.
    Weight(u16),
}

impl Gossip {
    pub(super) fn new(
        settings: Settings,
        socket: UdpSocket,
        nodes: Arc<Nodes>,
    ) -> Result<Self, ProfileTooLong> {
        Ok(Self {
            profile: settings.profile.clone(),
            membership: Membership::new(settings, Instant::ZERO)?,
            socket,
            nodes,
            start: Moment::now(),
            out: Outputs::default(),
        })
    }

    /// Runs until the node leaves, or the runtime ends. `addresses`: where others may be, whenever somebody has looked.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::Receiver<GossipCommand>,
        mut addresses: mpsc::Receiver<Vec<SocketAddr>>,
    ) {
        let mut buffer = [0; DATAGRAM_BYTES];
        let mut compare = tokio::time::interval_at(Moment::now() + COMPARE, COMPARE);
        // The first look around is at once, the next one much later.
        if let Ok(Some(seeds)) = tokio::time::timeout(FIRST_LOOK_UP, addresses.recv()).await {
            self.membership.set_seeds(seeds);
        }
        let mut heard = 0;
        loop {
            let due = self.membership.next_timeout();
            let due = due.map(|due| self.start + due.since(Instant::ZERO));
            let timer = tokio::time::sleep_until(due.unwrap_or_else(|| Moment::now() + COMPARE));
            tokio::select! {
                // What came while the process stood still is heard before others are blamed for silence.
                biased;
                received = self.socket.recv_from(&mut buffer), if heard < DATAGRAMS_AT_ONCE => {
                    heard += 1;
                    if let Ok((bytes, from)) = received {
                        let now = self.now();
                        let datagram = &buffer[..bytes];
                        self.membership.handle_datagram(from, datagram, now, &mut self.out);
                    }
                }
                () = timer => {
                    let now = self.now();
                    self.membership.handle_timeout(now, &mut self.out);
                }
                Some(seeds) = addresses.recv() => self.membership.set_seeds(seeds),
                _ = compare.tick() => {
                    self.nodes.order_all(|| ClusterOrder::Compare);
                    self.nodes.forget_absent();
                    self.nodes.take_missed(self.membership.members());
                }
                command = commands.recv() => if self.say(command) {
                    return;
                },
                () = core::future::ready(()), if heard == DATAGRAMS_AT_ONCE => heard = 0,
            }
            self.perform();
        }
    }

    /// Says what is to be said; true if that was the last word.
    fn say(&mut self, command: Option<GossipCommand>) -> bool {
        let now = self.now();
        if let Some(GossipCommand::Weight(weight)) = command {
            self.profile.weight = weight;
            let profile = self.profile.clone();
            if let Err(error) = self.membership.set_profile(profile, now, &mut self.out) {
                error!(code = "node_weight_not_told", %error, "Could not announce this node's weight to the other nodes");
            }
            return false;
        }
        if let Some(GossipCommand::Greet(address)) = command {
            self.membership.greet(address, now, &mut self.out);
            return false;
        }
        self.membership.leave(now, &mut self.out);
        self.perform();
        let goes_on = matches!(command, Some(GossipCommand::Part(_)));
        if goes_on {
            self.nodes.part();
        }
        if let Some(GossipCommand::Leave(left) | GossipCommand::Part(left)) = command {
            // Whoever asked may be gone.
            _ = left.send(());
        }
        !goes_on
    }

    fn perform(&mut self) {
        for (to, datagram) in self.out.datagrams() {
            // What does not leave is as good as lost on the way.
            if let Err(error) = self.socket.try_send_to(datagram, to) {
                debug!(code = "datagram_not_sent", %to, %error, "Could not send a gossip datagram");
            }
        }
        for event in &self.out.events {
            match event {
                Event::Changed(member) | Event::Up(member) => self.nodes.up(member),
                Event::Down(node) => self.nodes.down(*node),
                Event::Removed => {
                    error!(
                        code = "node_removed",
                        "This node was removed from the cluster and runs standalone"
                    );
                    self.nodes.part();
                }
                Event::Superseded { run } => {
                    error!(
                        code = "node_doubled",
                        run,
                        "Duplicate node ID: two machines have the same data directory. This node now runs standalone"
                    );
                    self.nodes.part();
                }
            }
        }
        self.out.clear();
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.start.elapsed()
    }
}
