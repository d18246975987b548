//! The MQTT connection of a datagram device to the broker.

use core::num::{NonZeroU16, NonZeroU32};
use core::time::Duration;

use wire_message::{Instant, Qos};
use wire_mqtt::{
    Ack, Connect, Disconnect, FilterRequest, FilterRequests, Packet, PacketId, Publish, ReasonCode,
    Subscribe, SubscribeProperties, Version,
};

use crate::Context;

/// The Receive Maximum of a translator. Further deliveries wait in the session's queue.
const RECEIVE_MAXIMUM: u16 = 16;

/// Which accepted clients must prove their address before the amplification limit is lifted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AddressValidation {
    /// All but those on loopback, whose address cannot be forged from the network.
    #[default]
    Remote,
    /// All clients.
    Always,
    /// No client.
    Never,
}

/// The state of the connection, the limits from its CONNACK, and its keep alive.
///
/// It sends PINGREQ regardless of the device's activity. The translator detects a dead device
/// through the device's protocol.
#[derive(Debug, Default)]
pub(crate) struct Upstream {
    state: State,
    keep_alive_s: u16,
    ping_at: Option<Instant>,
    last_id: u16,
    receive_maximum: u16,
    packet_size_max: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Closed,
    Connecting,
    Open,
}

impl Upstream {
    /// Ends the current connection without its will, and opens another; false if it is invalid.
    pub(crate) fn connect(
        &mut self,
        mut connect: Connect<'_>,
        size_max: usize,
        context: &mut Context<'_>,
    ) -> bool {
        connect.properties.receive_maximum = NonZeroU16::new(RECEIVE_MAXIMUM);
        connect.properties.maximum_packet_size =
            u32::try_from(size_max).ok().and_then(NonZeroU32::new);
        let packet = Packet::Connect(connect);
        if !has_valid_names(&connect) || packet.encoded_size(Version::V5).is_err() {
            return false;
        }
        self.send_disconnect(context);
        *self = Self {
            state: State::Connecting,
            keep_alive_s: connect.keep_alive_s,
            ..Self::default()
        };
        context.mqtt(&packet)
    }

    /// Ends the connection without its will.
    pub(crate) fn disconnect(&mut self, context: &mut Context<'_>) {
        self.send_disconnect(context);
        *self = Self::default();
        context.abort();
    }

    fn send_disconnect(&self, context: &mut Context<'_>) {
        if !self.is_closed() {
            context.mqtt(&Packet::Disconnect(Disconnect::default()));
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.state == State::Open
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    /// Takes the limits from a CONNACK.
    pub(crate) fn deliver(&mut self, packet: &Packet<'_>, now: Instant) {
        let Packet::Connack(connack) = packet else {
            return;
        };
        if connack.reason.is_error() {
            *self = Self::default();
            return;
        }
        let properties = connack.properties;
        self.state = State::Open;
        self.keep_alive_s = properties.server_keep_alive_s.unwrap_or(self.keep_alive_s);
        self.receive_maximum = properties.receive_maximum.map_or(u16::MAX, NonZeroU16::get);
        self.packet_size_max = properties
            .maximum_packet_size
            .map_or(u32::MAX, NonZeroU32::get);
        self.schedule_ping(now);
    }

    /// Lifts the amplification limit for an accepted client that need not prove its address.
    pub(crate) fn validate(&self, validation: AddressValidation, context: &mut Context<'_>) {
        let is_exempt = match validation {
            AddressValidation::Remote => context.peer.ip().to_canonical().is_loopback(),
            AddressValidation::Always => false,
            AddressValidation::Never => true,
        };
        if is_exempt && self.is_open() && context.credit != usize::MAX {
            context.prove();
        }
    }

    /// How many publishes may be unacknowledged.
    pub(crate) fn window(&self) -> usize {
        self.receive_maximum.into()
    }

    pub(crate) fn next_id(&mut self) -> PacketId {
        self.last_id = self.last_id.checked_add(1).unwrap_or(1);
        PacketId::new(self.last_id).unwrap_or(PacketId::MIN)
    }

    /// Publishes; false if the message exceeds the broker's packet size.
    pub(crate) fn publish(&self, publish: &Publish<'_>, context: &mut Context<'_>) -> bool {
        let packet = Packet::Publish(*publish);
        let fits = |size| !self.is_open() || size <= self.packet_size_max;
        packet.encoded_size(Version::V5).is_ok_and(fits) && context.mqtt(&packet)
    }

    pub(crate) const fn next_timeout(&self) -> Option<Instant> {
        self.ping_at
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut Context<'_>) {
        if is_due(self.ping_at, context.now) {
            context.mqtt(&Packet::Pingreq);
            self.schedule_ping(context.now);
        }
    }

    fn schedule_ping(&mut self, now: Instant) {
        let interval = Duration::from_secs(self.keep_alive_s.into()) / 2;
        self.ping_at = (self.keep_alive_s > 0).then(|| now + interval);
    }
}

/// Asks for the verdict on `connect` while the current connection goes on; false if it is invalid.
pub(crate) fn authenticate(connect: &Connect<'_>, context: &mut Context<'_>) -> bool {
    has_valid_names(connect) && context.authenticate(*connect)
}

fn has_valid_names(connect: &Connect<'_>) -> bool {
    is_text(connect.client_id) && connect.username.is_none_or(is_text)
}

/// Whether MQTT can carry `text` as a string.
pub(crate) fn is_text(text: &str) -> bool {
    wire_message::check_text(text.as_bytes()).is_ok()
}

/// Subscribes to one filter; false if the packet cannot be encoded.
pub(crate) fn subscribe(
    packet_id: PacketId,
    request: FilterRequest<'_>,
    subscription_id: Option<u32>,
    context: &mut Context<'_>,
) -> bool {
    context.mqtt(&Packet::Subscribe(Subscribe {
        packet_id,
        properties: SubscribeProperties {
            subscription_id,
            ..SubscribeProperties::default()
        },
        requests: FilterRequests::new(&[request]),
    }))
}

/// Unsubscribes from one filter; false if the packet cannot be encoded.
pub(crate) fn unsubscribe(packet_id: PacketId, filter: &str, context: &mut Context<'_>) -> bool {
    context.mqtt(&Packet::Unsubscribe(wire_mqtt::Unsubscribe {
        packet_id,
        user_properties: wire_mqtt::UserProperties::default(),
        filters: wire_mqtt::Filters::new(&[filter]),
    }))
}

/// Whether `filter` is a valid topic filter.
pub(crate) fn is_filter(filter: &str) -> bool {
    is_text(filter) && wire_message::FilterRef::new(filter).is_ok()
}

pub(crate) const fn success(packet_id: PacketId) -> Ack<'static> {
    Ack::new(packet_id, ReasonCode::Success)
}

/// The PUBACK or PUBREC that the broker expects for a delivery, if any.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BrokerAck(Option<(Qos, PacketId)>);

impl BrokerAck {
    pub(crate) fn of(publish: &Publish<'_>) -> Self {
        Self(publish.packet_id.map(|id| (publish.qos, id)))
    }

    pub(crate) const fn is_expected(self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn send(self, context: &mut Context<'_>) {
        self.send_with(ReasonCode::Success, context);
    }

    /// Acknowledges with an error code, which frees the delivery's slot in the broker's window.
    pub(crate) fn refuse(self, context: &mut Context<'_>) {
        self.send_with(ReasonCode::UnspecifiedError, context);
    }

    fn send_with(self, reason: ReasonCode, context: &mut Context<'_>) {
        match self.0 {
            Some((Qos::ExactlyOnce, id)) => context.mqtt(&Packet::Pubrec(Ack::new(id, reason))),
            Some((_, id)) => context.mqtt(&Packet::Puback(Ack::new(id, reason))),
            None => false,
        };
    }
}

pub(crate) fn is_due(deadline: Option<Instant>, now: Instant) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}

pub(crate) fn earliest<const N: usize>(deadlines: [Option<Instant>; N]) -> Option<Instant> {
    deadlines.into_iter().flatten().min()
}

/// The FNV-1a hash, for comparisons that need no collision resistance.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Sixteen unpredictable bits.
pub(crate) fn random_id(context: &mut Context<'_>) -> u16 {
    let [low, high, ..] = context.random().to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// Whether the broker refused for lack of capacity or because it could not check the request, so that a retry may succeed.
pub(crate) const fn is_transient(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::ServerUnavailable
            | ReasonCode::ImplementationSpecificError
            | ReasonCode::ServerBusy
            | ReasonCode::ServerShuttingDown
            | ReasonCode::QuotaExceeded
            | ReasonCode::MessageRateTooHigh
            | ReasonCode::ConnectionRateExceeded
            | ReasonCode::UseAnotherServer
    )
}
