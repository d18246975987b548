//! The tables of one shard, for the tests of the components that borrow them.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use shard_session::{Inbound, Outbound, Queue, SessionExpiry, Subscriptions};
use shard_topics::{Mark, RouteVersions, SessionIndex, Subscription, SubscriptionId};
use store_model::{ExpirySource, Number, WallClock};
use wire_message::{
    ClientId, Expiry, FilterTarget, Instant, Message, MessageRef, Provenance, PublisherId, Qos,
    Seed, ShardId, TopicRef,
};

use super::{Clients, Connection, Origin, Session, UNARMED};
use crate::key::SessionKey;
use crate::routing::Router;
use crate::settings::{ListenerId, Settings, ShardInfo, Zone};

pub(crate) const NOW: Instant = Instant::from_secs(1);

/// The first of two shards, with a store.
pub(crate) struct Tables {
    pub(crate) clients: Clients,
    pub(crate) router: Router,
    pub(crate) info: ShardInfo,
}

impl Tables {
    pub(crate) fn new(settings: Settings) -> Self {
        let info = ShardInfo {
            shard: ShardId(0),
            shards: 2,
            seed: Seed(0),
            versions: Arc::new(RouteVersions::new(2)),
            clock: WallClock::default(),
            store: Some(Number(1 << 20)),
            rng_seed: 1,
        };
        Self {
            clients: Clients::new(Arc::new(settings), &info, NOW),
            router: Router::new(&info, 16),
            info,
        }
    }

    /// Adds a session that is not stored.
    pub(crate) fn session(&mut self, client: &str, is_connected: bool) -> SessionKey {
        let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let connections = &mut self.clients.connections;
        let connection =
            is_connected.then(|| connections.insert(Connection::new(ListenerId(0), peer, NOW)));
        let key = self.clients.insert(Session {
            client: ClientId::new(client),
            connection,
            publisher: self.clients.publisher_id(client),
            subscriptions: Subscriptions::new(),
            outbound: Outbound::new(8),
            queue: Queue::new(),
            inbound: Inbound::new(),
            extras: None,
            disk: None,
            number: Number(0),
            armed: UNARMED,
            origin: Origin::new(NOW, None),
            detached_at: NOW,
            expiry: SessionExpiry::of(60),
            expiry_source: ExpirySource::Client,
            mark: Mark::Transient,
            zone: Zone::default(),
            never_loaded: false,
        });
        if let Some(connection) = connection.and_then(|it| self.clients.connections.get_mut(it)) {
            connection.session = Some(key);
        }
        key
    }

    /// Adds a QoS 1 subscription to the index and to its session.
    pub(crate) fn subscribe(&mut self, key: SessionKey, filter: &str) -> SubscriptionId {
        let (target, index) = (
            FilterTarget::parse(filter).unwrap(),
            SessionIndex(key.index()),
        );
        let id = self.router.index_mut().subscribe(target, index, qos1()).id;
        self.clients
            .sessions
            .get_mut(key)
            .unwrap()
            .add_subscription(id, true);
        id
    }
}

pub(crate) fn qos1() -> Subscription {
    Subscription {
        qos: Qos::AtLeastOnce,
        ..Subscription::default()
    }
}

pub(crate) fn message(topic: &str, payload: &str) -> Arc<Message> {
    let message = MessageRef {
        topic: TopicRef::new(topic).unwrap(),
        payload: payload.as_bytes(),
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: NOW,
        publisher: PublisherId::BROKER,
        provenance: Provenance::NONE,
    };
    Arc::new(message.to_message())
}
