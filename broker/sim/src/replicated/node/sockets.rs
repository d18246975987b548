//! Opens, feeds, flushes and closes the replication channels and forwarding links of a node.

use shard_engine::InboundLinkKey;
use shard_replication::Mesh;
use wire_message::{Instant, ShardId};

use super::Node;
use crate::replicated::context::{Context, label};
use crate::replicated::defect::ReplicatedDefect;
use crate::replicated::network::{Arrival, MTU, Network, Process, Role, Segment, Socket};

/// Bytes that are written to a socket at once.
const WRITE_BYTES: usize = 64 << 10;

impl Node {
    /// Whether each shard has its link and all its channels to a node.
    pub(in crate::replicated) fn is_connected(&self, other: Process) -> bool {
        self.machine.shards().zip(&self.shards).all(|(id, shard)| {
            let open = shard
                .sockets
                .iter()
                .filter(|it| it.role != Role::Inbound && it.remote.0 == other);
            open.count() == 1 + self.mesh(other).remotes(id).count()
        })
    }

    fn mesh(&self, other: Process) -> Mesh {
        Mesh::new(self.shards.len(), other.shards.into())
    }

    /// Opens missing connections. Some attempts fail, so that they open in any order.
    pub(super) fn dial(&mut self, other: Process, network: &mut Network, context: &mut Context) {
        let dials_channels = self.process.member.node < other.member.node;
        for id in self.machine.shards() {
            let channels = self
                .mesh(other)
                .remotes(id)
                .filter(|_| dials_channels)
                .map(|to| (Role::Channel, to.0));
            for (role, to) in channels.chain([(Role::Outbound, id.0 % other.shards)]) {
                let remote = (other, ShardId(to));
                let is_open = self.shards[id.index()]
                    .sockets
                    .iter()
                    .any(|it| it.role == role && it.remote == remote);
                if is_open || context.has_faults && context.rng.chance(200) {
                    continue;
                }
                let socket = network.connect(role, (self.process, id), remote, context);
                self.open(socket, network, context);
            }
        }
    }

    /// Starts to use a connection, which replaces an earlier one.
    fn open(&mut self, mut socket: Socket, network: &mut Network, context: &mut Context) {
        let (now, id, to) = (context.now, socket.local.1, socket.endpoint());
        let (role, other) = (socket.role, socket.remote.0);
        let shard = &mut self.shards[id.index()];
        let previous = shard
            .sockets
            .iter()
            .position(|it| it.role == role && it.endpoint() == to);
        let is_superseded = previous.is_some_and(|index| shard.sockets[index].id > socket.id)
            || role == Role::Inbound && shard.accepted.get(&to) > Some(&socket.id);
        if is_superseded || !network.responsive.contains(&other) {
            // The handshake fails.
            network.send(&mut socket, Segment::Close, context);
            return;
        }
        if let Some(index) = previous {
            network.send(&mut shard.sockets.remove(index), Segment::Close, context);
        }
        log(&socket, "opens", context);
        match role {
            Role::Channel => self.machine.call(id, now, |engine, now, out| {
                engine.channel_opened(to, other.member.incarnation, other.shards.into(), now, out);
            }),
            Role::Inbound => {
                shard.accepted.insert(to, socket.id);
                shard.inbound.entry(to).or_default().disconnect();
            }
            Role::Outbound => {
                let (incarnation, mut hello) = (self.identify(other, now), Vec::new());
                self.shards[id.index()].outbound[usize::from(incarnation.peer.0)]
                    .connect(&mut hello);
                network.send(&mut socket, Segment::Data(hello), context);
                self.machine.call(id, now, |engine, _, out| {
                    engine.register_node(incarnation, out);
                    engine.reconnected(incarnation.peer, out);
                });
            }
        }
        socket.last_received = now;
        self.shards[id.index()].sockets.push(socket);
    }

    pub(in crate::replicated) fn close_where(
        &mut self,
        selects: impl Fn(&Socket) -> bool,
        network: &mut Network,
        context: &mut Context,
    ) {
        let now = context.now;
        for id in self.machine.shards() {
            while let Some(index) = self.shards[id.index()].sockets.iter().position(&selects) {
                let mut socket = self.shards[id.index()].sockets.remove(index);
                self.shards[id.index()].wake_at = Some(now);
                log(&socket, "closes", context);
                network.send(&mut socket, Segment::Close, context);
                if socket.role != Role::Inbound {
                    self.record_loss(socket.remote.0, now);
                }
                match socket.role {
                    Role::Channel => self.machine.call(id, now, |engine, now, out| {
                        engine.channel_closed(socket.endpoint(), now, out);
                    }),
                    Role::Inbound => {}
                    Role::Outbound => {
                        let peer = self.identify(socket.remote.0, now).peer;
                        self.shards[id.index()].outbound[usize::from(peer.0)].disconnect(now);
                    }
                }
            }
        }
    }

    pub(super) fn receive(
        &mut self,
        (socket, segment): Arrival,
        network: &mut Network,
        context: &mut Context,
    ) {
        let is_over = match segment {
            Segment::Open => {
                self.open(socket, network, context);
                false
            }
            Segment::Data(bytes) => !self.read(&socket, &bytes, context),
            Segment::Close => true,
        };
        if is_over {
            self.close_where(|it| it.id == socket.id, network, context);
        }
    }

    /// Returns whether the connection stays open.
    fn read(&mut self, socket: &Socket, bytes: &[u8], context: &mut Context) -> bool {
        let (now, id, from) = (context.now, socket.local.1, socket.endpoint());
        let Some(open) = self.shards[id.index()]
            .sockets
            .iter_mut()
            .find(|it| it.id == socket.id)
        else {
            return false;
        };
        open.last_received = now;
        if socket.role == Role::Channel {
            let result = self.machine.call(id, now, |engine, now, out| {
                engine.channel_received(from, bytes, now, out)
            });
            result.expect("engines send well-formed frames");
            return true;
        }
        let incarnation = self.identify(socket.remote.0, now);
        let shard = &mut self.shards[id.index()];
        let result = if socket.role == Role::Inbound {
            let link = shard.inbound.entry(from).or_default();
            link.take(
                bytes,
                (incarnation, from.shard),
                (&mut self.machine, id),
                now,
            )
        } else {
            shard.outbound[usize::from(incarnation.peer.0)].handle_bytes(bytes)
        };
        if let Err(error) = &result {
            log(socket, &format!("gets {error:?} on"), context);
        }
        result.is_ok()
    }

    pub(super) fn flush(&mut self, id: ShardId, network: &mut Network, context: &mut Context) {
        // A short write splits a frame.
        let limit = if context.rng.chance(30) {
            1 + context.rng.below(200)
        } else {
            WRITE_BYTES
        };
        let mut sockets = core::mem::take(&mut self.shards[id.index()].sockets);
        let are_links_blocked = context.injects(ReplicatedDefect::LinksBlocked)
            && network.responsive.len() < context.machines;
        let waits_for_slowest = context.injects(ReplicatedDefect::LinksWaitForSlowest)
            && sockets.iter().any(|it| network.room(it) < MTU);
        for socket in &mut sockets {
            let room = network.room(socket);
            let is_blocked = are_links_blocked || waits_for_slowest && room >= MTU;
            if is_blocked && socket.role == Role::Outbound {
                continue;
            }
            if room == 0 {
                context.stats.full_send_buffers += 1;
                self.shards[id.index()].wake_at = Some(context.now);
                continue;
            }
            let bytes = self.output(socket, limit.min(room), context.now);
            if !bytes.is_empty() {
                network.send(socket, Segment::Data(bytes), context);
            }
        }
        self.shards[id.index()].sockets = sockets;
    }

    fn output(&mut self, socket: &Socket, limit: usize, now: Instant) -> Vec<u8> {
        let (id, to, mut bytes) = (socket.local.1, socket.endpoint(), Vec::new());
        let has_more = match socket.role {
            Role::Channel => {
                let engine = &mut self.machine.engines[id.index()];
                if !engine.unflushed_channels().contains(&to) {
                    return bytes;
                }
                engine.channel_output(to, limit, &mut bytes);
                engine.unflushed_channels().contains(&to)
            }
            Role::Inbound => {
                let peer = self.identify(socket.remote.0, now).peer;
                let link = self.shards[id.index()].inbound.entry(to).or_default();
                return link.answer(
                    &self.machine,
                    id,
                    InboundLinkKey {
                        peer,
                        shard: to.shard,
                    },
                );
            }
            Role::Outbound => {
                let peer = self.identify(socket.remote.0, now).peer;
                let link = &mut self.shards[id.index()].outbound[usize::from(peer.0)];
                link.write(limit, &mut bytes);
                !bytes.is_empty() && link.due_bytes() > 0
            }
        };
        if has_more {
            self.shards[id.index()].wake_at = Some(now);
        }
        bytes
    }
}

fn log(socket: &Socket, verb: &str, context: &mut Context) {
    let [(own, from), (other, to)] =
        [socket.local, socket.remote].map(|(it, shard)| (label(it.member.node), shard));
    let role = socket.role;
    context.log(format_args!(
        "n{own} shard {from} {verb} socket {role:?} with n{other} shard {to}"
    ));
}
