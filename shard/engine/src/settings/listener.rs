//! The settings of one listener.

use core::time::Duration;
use std::sync::Arc;

use shard_session::Rate;
use wire_mqtt::Version;

use crate::admission::{ConnectionLimiter, DeliveryRates};

/// The number of a listener, on every shard the same: the first are those of [`crate::Settings::listeners`] in
/// their order, others follow by [`crate::Engine::listen`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ListenerId(pub u16);

/// A group of listeners whose clients have limits of their own: its place in [`crate::Settings::zones`], counted
/// from 1; by default those of [`crate::Settings::mqtt`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone(pub u8);

/// What is promised to clients about the disk, if there is a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Sessions are not stored.
    Memory,
    /// Sessions are stored, and nothing waits for that.
    Relaxed,
    /// Sessions are stored, and what promises something leaves when it is on the disk.
    #[default]
    Strict,
}

/// Limits and conventions of one listener.
#[derive(Clone, Debug)]
pub struct ListenerSettings {
    /// Name, for events and logs: `tcp:default`.
    pub name: Box<str>,
    /// What counts its connections, the same on every shard.
    pub limiter: Arc<ConnectionLimiter>,
    /// Connections at the most, on all shards together. More: closed right after accept, counted.
    pub connections_max: u32,
    /// New connections per second, on all shards together. More: closed right after accept, counted.
    pub connect_rate: Option<Rate>,
    /// Whose limits hold for its clients.
    pub zone: Zone,
    /// What rules call that; empty: nothing.
    pub zone_name: Box<str>,
    /// What clients may speak. Others are told 0x84, or 1 before 5.0.
    pub versions: Vec<Version>,
    /// Messages that one client may publish. More: the connection is not read for a while.
    pub messages_rate: Option<Rate>,
    /// Bytes that one client may send. More: the connection is not read for a while.
    pub bytes_rate: Option<Rate>,
    /// Subscriptions that one client may ask for. More: the connection is not read for a while.
    pub subscribes_rate: Option<Rate>,
    /// Messages that all its clients may publish together. More: they are not read for a while, each in his turn.
    pub total_messages_rate: Option<Rate>,
    /// Bytes that all its clients may send together. More: the same.
    pub total_bytes_rate: Option<Rate>,
    /// Subscriptions that all its clients may ask for together. More: the same.
    pub total_subscribes_rate: Option<Rate>,
    /// Messages that one client may get. More: they wait in the session's queue.
    pub delivery_rates: DeliveryRates,
    /// Messages that all its clients may get together. More: the same.
    pub total_delivery_rates: DeliveryRates,
    /// How often one client may connect: an id from an address. More: told 0x9F, Connection rate exceeded.
    pub client_connect_rate: Option<Rate>,
    /// How often clients of one address may. More: the same.
    pub address_connect_rate: Option<Rate>,
    /// Put before every topic of the listener's clients and taken off deliveries; `${clientid}`,
    /// `${username}` and `${host}` are replaced. Empty: none.
    pub mountpoint: Box<str>,
    /// Bytes handed to the driver and not yet sent, above which a client counts as slow and its
    /// messages wait in the session's queue.
    pub unsent_bytes_max: u32,
    /// What is promised to the listener's clients about the disk.
    pub durability: Durability,
    /// Time a client may stay slow without taking a byte before it is cut off.
    pub send_timeout: Duration,
    /// Whether clients stay when the listener stops while the shard runs on.
    pub keeps_clients: bool,
}

impl ListenerSettings {
    /// Whether packets of its clients have to be paid for.
    pub(crate) const fn limits_rates(&self) -> bool {
        self.messages_rate.is_some()
            || self.bytes_rate.is_some()
            || self.subscribes_rate.is_some()
            || self.total_messages_rate.is_some()
            || self.total_bytes_rate.is_some()
            || self.total_subscribes_rate.is_some()
    }

    /// Whether messages to its clients have to be paid for.
    pub(crate) const fn limits_deliveries(&self) -> bool {
        self.delivery_rates.is_limited() || self.total_delivery_rates.is_limited()
    }
}

impl Default for ListenerSettings {
    fn default() -> Self {
        Self {
            name: "tcp:default".into(),
            limiter: Arc::default(),
            connections_max: u32::MAX,
            connect_rate: None,
            zone: Zone::default(),
            zone_name: "".into(),
            versions: vec![Version::V31, Version::V311, Version::V5],
            messages_rate: None,
            bytes_rate: None,
            subscribes_rate: None,
            total_messages_rate: None,
            total_bytes_rate: None,
            total_subscribes_rate: None,
            delivery_rates: DeliveryRates::default(),
            total_delivery_rates: DeliveryRates::default(),
            client_connect_rate: None,
            address_connect_rate: None,
            mountpoint: "".into(),
            unsent_bytes_max: 1 << 20,
            durability: Durability::Strict,
            send_timeout: Duration::from_secs(15),
            keeps_clients: true,
        }
    }
}
