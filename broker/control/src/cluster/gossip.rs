//! The driver of the gossip protocol: its socket, timers and membership events.

use core::net::SocketAddr;
use core::time::Duration;
use std::sync::Arc;

use broker_consensus::{TICK, next_tick};
use cluster_link::membership::{Event, Membership, Outputs, Profile, ProfileTooLong, Settings};
use shard_runtime::ClusterCommand;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant as TokioInstant;
use tracing::{debug, error};
use wire_message::Instant;

use super::nodes::Nodes;

/// How long to wait for the first resolution of the seeds.
const FIRST_RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of anti-entropy checks on the interest of other nodes.
const ANTI_ENTROPY_INTERVAL: Duration = Duration::from_secs(30);

/// A timer that fires less late than this counts as punctual, so that the timers that it sets are due at ticks too.
const TIMER_SLACK: Duration = Duration::from_millis(50);

/// The size of the receive buffer. Nodes send smaller datagrams.
const DATAGRAM_BYTES: usize = 2048;

/// Maximum number of datagrams handled in a row. Then other work runs first, so that a flood cannot starve it.
const DATAGRAM_BURST_MAX: usize = 1024;

/// The gossip task.
pub(super) struct Gossip {
    membership: Membership,
    socket: UdpSocket,
    nodes: Arc<Nodes>,
    /// A tick, and the zero of the protocol's clock.
    start: TokioInstant,
    profile: Profile,
    out: Outputs,
}

/// A command for the gossip task.
#[derive(Debug)]
pub(super) enum GossipCommand {
    /// Announce this node to an address.
    Announce(SocketAddr),
    /// Announce that this node leaves, reply, and end the task.
    Leave(oneshot::Sender<()>),
    /// Announce that this node leaves, reply, and continue standalone.
    Detach(oneshot::Sender<()>),
    /// Announce this node's relative share of clients.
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
            start: next_tick(TICK) - TICK,
            out: Outputs::default(),
        })
    }

    /// Runs until the node leaves or the runtime shuts down. `addresses` yields the seeds each time they are resolved.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::Receiver<GossipCommand>,
        mut addresses: mpsc::Receiver<Vec<SocketAddr>>,
    ) {
        let mut buffer = [0; DATAGRAM_BYTES];
        let mut anti_entropy = tokio::time::interval_at(
            TokioInstant::now() + ANTI_ENTROPY_INTERVAL,
            ANTI_ENTROPY_INTERVAL,
        );
        // The first discovery round starts immediately and the second much later, so wait for the seeds.
        if let Ok(Some(seeds)) = tokio::time::timeout(FIRST_RESOLVE_TIMEOUT, addresses.recv()).await
        {
            self.membership.set_seeds(seeds);
        }
        let mut burst = 0;
        let mut level = self.nodes.own.level.subscribe();
        loop {
            let due = self.membership.next_timeout();
            let due = tick_from(due.unwrap_or_else(|| self.now() + ANTI_ENTROPY_INTERVAL));
            let timer = tokio::time::sleep_until(self.start + due.since(Instant::ZERO));
            tokio::select! {
                // After a stall, read the queued datagrams before timeouts make other nodes suspect.
                biased;
                received = self.socket.recv_from(&mut buffer), if burst < DATAGRAM_BURST_MAX => {
                    burst += 1;
                    if let Ok((bytes, from)) = received {
                        let now = self.now();
                        let datagram = &buffer[..bytes];
                        self.membership.handle_datagram(from, datagram, now, &mut self.out);
                    }
                }
                () = timer => {
                    let now = self.now();
                    let now = if now.since(due) < TIMER_SLACK { due } else { now };
                    self.membership.handle_timeout(now, &mut self.out);
                }
                Some(seeds) = addresses.recv() => self.membership.set_seeds(seeds),
                Ok(()) = level.changed() => self.nodes.review(self.membership.members()),
                _ = anti_entropy.tick() => {
                    self.nodes.broadcast(|| ClusterCommand::Compare);
                    self.nodes.forget_absent();
                    self.nodes.add_missing(self.membership.members());
                }
                command = commands.recv() => if self.handle_command(command) {
                    return;
                },
                () = core::future::ready(()), if burst == DATAGRAM_BURST_MAX => burst = 0,
            }
            self.flush_outputs();
        }
    }

    /// Executes a command, and returns whether the task should end.
    fn handle_command(&mut self, command: Option<GossipCommand>) -> bool {
        let now = self.now();
        if let Some(GossipCommand::Weight(weight)) = command {
            self.profile.weight = weight;
            let profile = self.profile.clone();
            if let Err(error) = self.membership.set_profile(profile, now, &mut self.out) {
                error!(code = "node_weight_not_told", %error, "Could not announce this node's weight to the other nodes");
            }
            return false;
        }
        if let Some(GossipCommand::Announce(address)) = command {
            self.membership.announce_to(address, now, &mut self.out);
            return false;
        }
        self.membership.leave(now, &mut self.out);
        self.flush_outputs();
        let is_detaching = matches!(command, Some(GossipCommand::Detach(_)));
        if is_detaching {
            self.nodes.detach();
        }
        if let Some(GossipCommand::Leave(reply) | GossipCommand::Detach(reply)) = command {
            // The receiver may have been dropped.
            _ = reply.send(());
        }
        !is_detaching
    }

    fn flush_outputs(&mut self) {
        for (to, datagram) in self.out.datagrams() {
            // The protocol treats this like any lost datagram.
            if let Err(error) = self.socket.try_send_to(datagram, to) {
                debug!(code = "datagram_not_sent", %to, %error, "Could not send a gossip datagram");
            }
        }
        for event in &self.out.events {
            match event {
                Event::Changed(member) | Event::Up(member) => self.nodes.up(member),
                // A refused node is down already, or was never a member.
                Event::Down(node) if self.nodes.own.level.forget(*node) => {}
                Event::Down(node) => self.nodes.down(*node),
                Event::Removed => {
                    error!(
                        code = "node_removed",
                        "This node was removed from the cluster and runs standalone"
                    );
                    self.nodes.detach();
                }
                Event::Superseded { run } => {
                    error!(
                        code = "node_doubled",
                        run,
                        "Duplicate node ID: two machines have the same data directory. This node now runs standalone"
                    );
                    self.nodes.detach();
                }
            }
        }
        self.out.clear();
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.start.elapsed()
    }
}

/// The first tick that is not before `due`. The protocol's periods are multiples of a tick, so only the first of a series moves.
fn tick_from(due: Instant) -> Instant {
    let nanos = due.since(Instant::ZERO).as_nanos();
    Instant::ZERO + Duration::from_nanos_u128(nanos.next_multiple_of(TICK.as_nanos()))
}

#[cfg(test)]
mod tests {
    use cluster_link::membership::limits::{
        GOSSIP_INTERVAL, PROBE_INTERVAL, PROBE_TIMEOUT, SUSPICION,
    };

    use super::*;

    #[test]
    fn sharing_the_tick_lengthens_no_timeout_of_failure_detection() {
        let tick = tick_from(Instant::ZERO + Duration::from_millis(1));
        assert_eq!(tick, Instant::ZERO + TICK);
        for period in [GOSSIP_INTERVAL, PROBE_INTERVAL, PROBE_TIMEOUT, SUSPICION] {
            assert_eq!(tick_from(tick + period), tick + period);
        }
    }
}
