//! What a packet that stays unconsumed waits for, and what it has been granted.

use std::sync::Arc;

use cluster_link::link::Witness;
use wire_message::{ClientId, Instant};
use wire_mqtt::ReasonCode;

use crate::access::{Granted, Permission};
use crate::cluster::Claimed;
use crate::connect::Inherited;
use crate::connection::{Connection, SessionKey};
use crate::engine::Engine;
use crate::entry::NotRetained;
use crate::exchange::Exchange;
use crate::introduction::{Certificate, Introduction, PeerProcess};
use crate::key::ConnectionKey;
use crate::output::{Output, Outputs};
use crate::persist::Waits;
use crate::publish::Hooked;
use crate::rights::AskedBy;
use crate::route::HeldRoute;

/// The note on a connection whose front packet is not applied yet.
///
/// Grants stay until the packet is consumed, so that each wait happens once for each packet.
#[derive(Debug, Default)]
pub(crate) struct Hold {
    /// What it waits for now; `None`: the driver was told to feed it again.
    pub(crate) waiting: Option<Wait>,
    /// Its rates are paid.
    pub(crate) charged: bool,
    /// Its retained message is with its owner; what is to be durable before it is acknowledged.
    pub(crate) stored: Option<Waits>,
    /// The owner refused to retain its message.
    pub(crate) not_retained: Option<NotRetained>,
    /// The limit that ends or refuses the connection, as `skein why` names it.
    pub(crate) limit: Option<&'static str>,
    /// Until when it waits for the store.
    pub(crate) until: Option<Instant>,
    /// It waited for the store as long as it may.
    pub(crate) refused: bool,
    /// What publish hooks have made of it.
    pub(crate) hooked: Option<Box<Hooked>>,
    /// The route of its topic.
    pub(crate) route: Option<Box<HeldRoute>>,
    /// Who has its message from earlier attempts, if all were asked.
    pub(crate) witnesses: Option<Vec<Witness>>,
    /// Who the client is by its transport.
    pub(crate) introduction: Option<Arc<Introduction>>,
    /// The client's process, if it came through a Unix socket.
    pub(crate) process: Option<PeerProcess>,
    /// What its certificate says.
    pub(crate) certificate: Option<Arc<Certificate>>,
    /// The client id it was assigned.
    pub(crate) client: Option<ClientId>,
    /// Whether the client may connect, and what comes with it.
    pub(crate) authenticated: Option<Result<Granted, ReasonCode>>,
    /// The right to its client id, in a cluster.
    pub(crate) claimed: Option<Claimed>,
    /// What the client may do, in the order the control side was asked.
    pub(crate) authorized: Option<Authorized>,
    /// Which snapshot left that to the control side.
    pub(crate) asked_by: AskedBy,
    /// It has taken a connection of its own user's, and is not to stay outside for that: the last one stays.
    pub(crate) succeeds: bool,
    /// The session that it comes back to.
    pub(crate) returns_to: Option<SessionKey>,
    /// What it may keep of that.
    pub(crate) inherited: Option<Box<Inherited>>,
    /// How far it has come that proves who it is in several steps. Outlasts the packet.
    pub(crate) exchange: Option<Box<Exchange>>,
}

/// What the control side has said about a packet's wishes.
#[derive(Clone, Debug)]
pub(crate) struct Authorized {
    /// In the order it was asked.
    pub(crate) verdicts: Vec<Permission>,
    /// Until when the same holds for the next packets.
    pub(crate) until: Instant,
}

/// What a packet waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The control side's word on the client.
    Authenticated,
    /// The control side's word on rights.
    Authorized,
    /// The same, on what a session has.
    Inherited,
    /// The verdict of a publish hook.
    Hook,
    /// The right to its client id, and its session if another node has that.
    Claimed,
    /// Its rate allows the packet at this time.
    Rate(Instant),
    /// Room in a ring.
    Room,
    /// The messages that rules republish for a PUBLISH that is consumed already.
    Rules,
    /// What the session has on the disk.
    Loaded,
    /// The owners of a topic's keys.
    Route,
    /// Its client to take what it was sent, or the disk: there are more answers than may wait.
    Sent,
    /// The store to catch up.
    Store,
    /// The owner of a topic's retained message.
    Stored,
    /// A subscriber to catch up.
    Subscriber,
    /// The owners of filters, for a SUBSCRIBE that is consumed already.
    Subscribed,
    /// The will of the client's previous connection to be routed, until this time at the latest.
    Will(Instant),
    /// The word of all shards on who has a message that is repeated.
    Witnesses,
}

impl Hold {
    /// Whether somebody else has answered something about the packet, which would be asked again for the next one.
    pub(crate) const fn has_answers(&self) -> bool {
        self.authenticated.is_some()
            || self.authorized.is_some()
            || self.claimed.is_some()
            || self.inherited.is_some()
            || self.exchange.is_some()
    }

    /// What is left of the note when its packet is consumed; `None`: nothing.
    pub(crate) fn outlast(&mut self) -> Option<Self> {
        let rest = Self {
            // A SUBSCRIBE is consumed and still waits; what it was granted is not for the next packet.
            waiting: self.waiting,
            exchange: self.exchange.take(),
            ..Self::default()
        };
        if rest.exchange.is_none() {
            return rest.waiting.is_some().then_some(rest);
        }
        Some(Self {
            introduction: self.introduction.take(),
            process: self.process,
            certificate: self.certificate.take(),
            client: self.client.take(),
            ..rest
        })
    }
}

impl Connection {
    /// The note, made if there is none.
    pub(crate) fn hold_mut(&mut self) -> &mut Hold {
        self.hold.get_or_insert_default()
    }
}

impl Engine {
    /// Leaves the front packet of a connection where it is until [`Self::resume`].
    pub(crate) fn hold(&mut self, key: ConnectionKey, wait: Wait) {
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.hold_mut().waiting = Some(wait);
        }
        self.clients.note_wait(key, wait);
    }

    /// Has the driver feed the front packet again, if it waits for `wait`.
    pub(crate) fn resume(&mut self, key: ConnectionKey, wait: Wait, out: &mut Outputs) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let Some(hold) = connection.hold.as_mut() else {
            return;
        };
        if hold.waiting == Some(wait) {
            hold.waiting = None;
            // It was not read: only from here on is its silence its own.
            connection.keep_alive.packet_received(self.clients.now);
            out.actions.push(Output::Resume { connection: key });
        }
    }
}
