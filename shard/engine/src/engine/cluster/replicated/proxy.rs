//! The connection proxy: serves a client on any node while its session runs on the partition's leader.
//!
//! The accepting shard keeps the transport and a *proxied* connection without a session. The leader
//! has a *tunneled* connection without a transport, for which this module acts as the driver. Whole
//! MQTT packets travel between the two on a stream of their shards' channel.
//!
//! A credit window bounds the client's packets. The leader's packets count as unsent until the
//! accepting shard reports them as sent, so a slow client is handled like a local one.

mod accepting;
pub(super) mod codec;
mod devices;
mod leader;
mod payloads;
mod proxied;
mod tunnels;

use std::collections::{BTreeMap, VecDeque};

use shard_replication::Channels;
use wire_message::Instant;

use self::codec::{ListenerIdentity, Request};
use self::devices::Devices;
use self::payloads::RecentPayloads;
use self::proxied::{ClientState, Proxied, Stage};
use self::tunnels::{Tunnel, Tunnels};
use super::limits::PROXY_OPEN_GRACE;
use super::wills::WillId;
use crate::clients::Clients;
use crate::engine::cluster::Cluster;
use crate::engine::cluster::interface::{ProxiedState, TransportEvent};
use crate::key::ConnectionKey;
use crate::settings::ListenerId;

/// A shard's ends of all proxy streams.
#[derive(Debug, Default)]
pub(crate) struct Proxy {
    proxied: BTreeMap<ConnectionKey, Proxied>,
    devices: Devices,
    payloads: RecentPayloads,
    /// The wills of proxied connections.
    wills: BTreeMap<ConnectionKey, WillId>,
    tunnels: Tunnels,
    /// Proxied and tunneled connections that have lost their streams and are still to be ended, each at most once.
    lost: VecDeque<ConnectionKey>,
    /// Proxied connections whose leader is deposed, and when they are ended unless it has done that.
    deposed: BTreeMap<ConnectionKey, Instant>,
}

impl Proxy {
    pub(crate) fn state_of(&self, key: ConnectionKey) -> Option<ProxiedState<'_>> {
        let proxied = self.proxied.get(&key)?;
        let streams = proxied.multi_stream.as_deref();
        let is_connected = proxied.client == ClientState::Connected;
        Some(ProxiedState {
            answer_grace: (proxied.stage == Stage::Opening).then_some(PROXY_OPEN_GRACE),
            stream_info: streams.filter(|_| is_connected).map(|it| it.info),
            awaited: streams.map(|it| &it.awaited),
        })
    }

    pub(crate) fn connected_devices(&self, client: &str) -> Vec<ConnectionKey> {
        let is_connected = |key: &ConnectionKey| {
            let proxied = self.proxied.get(key);
            proxied.is_some_and(|it| it.client == ClientState::Connected)
        };
        let keys = self.devices.find(client).iter().copied();
        keys.filter(is_connected).collect()
    }

    pub(crate) fn is_tunneled(&self, key: ConnectionKey) -> bool {
        self.tunnels.contains(key)
    }

    pub(crate) fn tunnel_count(&self) -> usize {
        self.tunnels.len()
    }
}

impl Cluster {
    /// Passes an event to the leader. Returns false if the connection is not proxied.
    pub(in crate::engine::cluster) fn report_transport(
        &mut self,
        key: ConnectionKey,
        event: TransportEvent<'_>,
        clients: &mut Clients,
    ) -> bool {
        let request = match event {
            TransportEvent::Activity => Request::Activity,
            TransportEvent::Closed => Request::Closed,
            TransportEvent::Moved(peer) => Request::Moved(peer),
            TransportEvent::Recall(id) => Request::Recall(id),
            TransportEvent::Sent(bytes) => {
                // The leader knows nothing of the bytes that this shard has queued itself.
                let connection = clients.connections.get_mut(key);
                Request::Sent(bytes - connection.map_or(0, |it| core::mem::take(&mut it.unsent)))
            }
            TransportEvent::StreamLost(deliveries) => Request::StreamLost(deliveries.to_vec()),
            TransportEvent::StreamReport(report) => Request::StreamReport(Box::new(report.clone())),
        };
        let is_proxied = self.notify_leader(key, &request);
        if let (TransportEvent::Closed, Some((proxy, _))) = (event, self.proxy_mut()) {
            proxy.proxied.remove(&key);
            proxy.devices.remove(key);
            proxy.wills.remove(&key);
            proxy.deposed.remove(&key);
        }
        is_proxied
    }

    fn proxy(&self) -> Option<&Proxy> {
        Some(&self.replicated.as_deref()?.proxy)
    }

    fn proxy_mut(&mut self) -> Option<(&mut Proxy, &mut Channels)> {
        let replicated = self.replicated.as_deref_mut()?;
        Some((&mut replicated.proxy, &mut replicated.channels))
    }

    /// Whether the connection's session runs on another node.
    pub(in crate::engine::cluster) fn is_proxied(&self, key: ConnectionKey) -> bool {
        self.proxied(key).is_some()
    }

    /// Sends a request on the connection's stream. False if it is not proxied.
    fn notify_leader(&mut self, key: ConnectionKey, request: &Request<'_>) -> bool {
        let Some((proxied, channels)) = self.proxied_mut(key) else {
            return false;
        };
        proxied.stream(key).request(request, channels);
        true
    }

    fn proxied(&self, key: ConnectionKey) -> Option<&Proxied> {
        self.proxy()?.proxied.get(&key)
    }

    fn proxied_mut(&mut self, key: ConnectionKey) -> Option<(&mut Proxied, &mut Channels)> {
        let (proxy, channels) = self.proxy_mut()?;
        Some((proxy.proxied.get_mut(&key)?, channels))
    }

    /// Whether the cluster has closed or lost the transport of a tunneled connection.
    pub(in crate::engine::cluster) fn is_interrupted(&self, key: ConnectionKey) -> bool {
        self.proxy()
            .is_some_and(|proxy| proxy.tunnels.is_interrupted(key))
    }

    /// Whether `Engine::run_proxy` has something to do.
    pub(in crate::engine::cluster) fn has_proxy_work(&self) -> bool {
        self.replicated.as_deref().is_some_and(|it| {
            let tunnels = &it.proxy.tunnels;
            !tunnels.ready.is_empty() || tunnels.held.can_flush(&it.channels)
        })
    }

    fn tunnel_mut(&mut self, key: ConnectionKey) -> Option<(&mut Tunnel, &mut Channels)> {
        let (proxy, channels) = self.proxy_mut()?;
        Some((proxy.tunnels.get_mut(key)?, channels))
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
