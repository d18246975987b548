//! The connection proxy: serves a client on any node while its session runs on the partition's leader.
//!
//! The accepting shard keeps the transport and a *proxied* connection without a session. The leader
//! has a *tunneled* connection without a transport, for which this module acts as the driver. Whole
//! MQTT packets travel between the two on a stream of their shards' channel.
//!
//! A credit window bounds the client's packets. The leader's packets count as unsent until the
//! accepting shard reports them as sent, so a slow client is handled like a local one.

mod accepting;
mod codec;
mod devices;
mod leader;
mod proxied;
mod tunnels;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shard_replication::{Channels, Endpoint, MalformedFrame, PartitionId};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use self::codec::{Frame, ListenerIdentity, Request, Response, Stream};
use self::devices::Devices;
use self::proxied::Proxied;
use self::tunnels::Tunnels;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::settings::ListenerId;

/// A shard's ends of all proxy streams.
#[derive(Debug, Default)]
pub(crate) struct Proxy {
    proxied: BTreeMap<ConnectionKey, Proxied>,
    devices: Devices,
    tunnels: Tunnels,
    /// Whether the proxy is calling one of the engine's entry points.
    is_driving: bool,
}

impl Engine {
    /// Turns the actions for tunneled connections into channel frames, and removes them from `out`.
    /// Call it before performing any outputs.
    #[inline]
    pub fn divert_proxied(&mut self, out: &mut Outputs) {
        if let Some((proxy, channels)) = self.proxy_mut() {
            proxy.tunnels.divert(channels, out);
        }
    }

    /// Handles a frame. One for a stream that has ended is ignored.
    pub(crate) fn proxy_frame(
        &mut self,
        from: Endpoint,
        mut frame: Bytes,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        let stream = Stream::decode(from, &mut frame)?;
        let partitions = self.cluster.replication().settings.partitions;
        match Frame::decode(&frame)? {
            Frame::Request(Request::Open(open)) if open.partition.0 >= partitions => {
                Err(MalformedFrame)
            }
            Frame::Response(Response::Redirect(to)) if to.0 >= partitions => Err(MalformedFrame),
            Frame::Request(request) => self.handle_proxy_request(stream, request, now, out),
            Frame::Response(response) => self.handle_proxy_response(stream, response, now, out),
        }
    }

    /// Ends all streams of a channel, in both directions.
    pub(crate) fn proxy_channel_closed(&mut self, to: Endpoint, now: Instant, out: &mut Outputs) {
        self.end_proxied_to(|it| it.leader == to, now, out);
        let tunneled = self.proxy().map(|proxy| proxy.tunnels.of_channel(to));
        for key in tunneled.unwrap_or_default() {
            self.end_tunneled(key, now, out);
        }
    }

    /// Ends the connections that this shard proxies to the former leaders of partitions.
    pub(crate) fn proxy_leaders_deposed(
        &mut self,
        moved: &BTreeSet<PartitionId>,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.end_proxied_to(|it| moved.contains(&it.partition), now, out);
    }

    /// Reports the end of a connection to its leader, if it was proxied.
    #[inline]
    pub(crate) fn forget_proxied(&mut self, key: ConnectionKey) {
        if let Some((proxy, channels)) = self.proxy_mut()
            && let Some(proxied) = proxy.proxied.remove(&key)
        {
            proxy.devices.remove(key);
            proxied.stream(key).request(&Request::Closed, channels);
        }
    }

    /// Whether the current entry point was called by the proxy, within another entry point.
    pub(crate) fn is_driven_by_proxy(&self) -> bool {
        self.proxy().is_some_and(|proxy| proxy.is_driving)
    }

    /// The number of connections that other nodes proxy to this shard.
    pub(crate) fn tunnel_count(&self) -> usize {
        self.proxy().map_or(0, |proxy| proxy.tunnels.len())
    }

    fn end_proxied_to(
        &mut self,
        is_lost: impl Fn(&Proxied) -> bool,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(proxy) = self.proxy() else { return };
        let lost = proxy.proxied.iter().filter(|(_, it)| is_lost(it));
        let lost: Vec<_> = lost.map(|(key, _)| *key).collect();
        for key in lost {
            // Server unavailable is not valid in DISCONNECT.
            self.end_proxied(key, ReasonCode::ServerBusy, now, out);
        }
    }

    #[inline]
    fn proxy(&self) -> Option<&Proxy> {
        Some(&self.cluster.replicated.as_deref()?.proxy)
    }

    #[inline]
    fn proxy_mut(&mut self) -> Option<(&mut Proxy, &mut Channels)> {
        let replicated = self.cluster.replicated.as_deref_mut()?;
        Some((&mut replicated.proxy, &mut replicated.channels))
    }
}

fn listener_identity(clients: &Clients, listener: ListenerId) -> ListenerIdentity<'_> {
    let settings = clients.listeners.of(listener);
    ListenerIdentity {
        name: &settings.name,
        zone: &settings.zone_name,
        mountpoint: &settings.mountpoint,
        durability: settings.durability as u8,
        authenticates: settings.authenticates,
        has_own_chain: clients.authorizer.policy().has_own_chain(&settings.name),
    }
}
