//! The kinds of events: their names, their topics in `FROM`, and their columns.

use super::column::{Column, Column as C, Columns};

const BASE: Columns = Columns::NONE.with(&[C::Event, C::Metadata, C::Node, C::Timestamp]);
const IDENTITY: Columns = BASE.with(&[C::Clientid, C::Username, C::Peername]);
const CLIENT: Columns = IDENTITY.with(&[C::Peerhost, C::ClientAttrs]);
const CONTENT: Columns = BASE.with(&[C::Id, C::Topic, C::Payload, C::Qos, C::PubProps]);
const MESSAGE: Columns =
    CONTENT
        .union(IDENTITY)
        .with(&[C::Peerhost, C::Flags, C::PublishReceivedAt]);
const DELIVERY: Columns = MESSAGE.with(&[C::FromClientid, C::FromUsername]);
const SOCKET: Columns = IDENTITY.with(&[C::Sockname, C::ProtoName, C::ProtoVer]);
const CONNECT: Columns =
    SOCKET.with(&[C::Keepalive, C::CleanStart, C::ExpiryInterval, C::ConnProps]);
const ALARM: Columns = BASE.with(&[C::Name, C::Severity, C::Message, C::Details, C::ActivatedAt]);

macro_rules! kinds {
    ($(#[doc = $doc:literal] $kind:ident = $name:literal, $topics:expr, $columns:expr;)*) => {
        /// A kind of [`Event`](super::Event).
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventKind {
            $(#[doc = $doc] $kind,)*
        }

        impl EventKind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The value of the column `event`. For a source, `$bridges/<type>:<name>` replaces it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }

            /// Its topic in `FROM`, then the one from before EMQX 5.10 if there is one.
            /// Empty for messages and sources.
            #[must_use]
            pub const fn topics(self) -> &'static [&'static str] {
                match self {
                    $(Self::$kind => &$topics,)*
                }
            }

            /// When it occurs, in one sentence.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$kind => $doc.trim_ascii(),)*
                }
            }

            const fn columns(self) -> Columns {
                match self {
                    $(Self::$kind => const { $columns },)*
                }
            }
        }
    };
}

// Recorded events store the position of their kind: add new kinds at the end.
kinds! {
    /// A message was published.
    Publish = "message.publish", [], MESSAGE.with(&[C::ClientAttrs]);
    /// A message was sent to a subscriber.
    Delivered = "message.delivered",
        ["$events/message/delivered", "$events/message_delivered"],
        DELIVERY;
    /// A subscriber acknowledged a message.
    Acked = "message.acked",
        ["$events/message/acked", "$events/message_acked"],
        DELIVERY.with(&[C::PubackProps]);
    /// A message was dropped before it was routed to any subscriber.
    Dropped = "message.dropped",
        ["$events/message/dropped", "$events/message_dropped"],
        MESSAGE.with(&[C::Reason]);
    /// A message was dropped on its way to one subscriber.
    DeliveryDropped = "delivery.dropped",
        ["$events/message/delivery_dropped", "$events/delivery_dropped"],
        DELIVERY.with(&[C::Reason]);
    /// A client connected.
    Connected = "client.connected",
        ["$events/client/connected", "$events/client_connected"],
        CONNECT.with(&[
            C::Mountpoint, C::IsBridge, C::ReceiveMaximum, C::ConnectedAt, C::ClientAttrs,
        ]);
    /// A client disconnected.
    Disconnected = "client.disconnected",
        ["$events/client/disconnected", "$events/client_disconnected"],
        SOCKET.with(&[
            C::Reason, C::DisconnProps, C::ConnectedAt, C::DisconnectedAt, C::ClientAttrs,
        ]);
    /// A CONNACK was sent.
    Connack = "client.connack",
        ["$events/client/connack", "$events/client_connack"],
        CONNECT.with(&[C::ReasonCode, C::ConnectedAt]);
    /// A PINGREQ was received.
    Ping = "client.ping", ["$events/client/ping"], CONNECT;
    /// Authentication finished, with either result.
    Authentication = "client.check_authn_complete",
        ["$events/auth/check_authn_complete", "$events/client_check_authn_complete"],
        IDENTITY.with(&[C::ReasonCode, C::IsSuperuser, C::IsAnonymous, C::ClientAttrs]);
    /// An authorization check finished, with either result.
    Authorization = "client.check_authz_complete",
        ["$events/auth/check_authz_complete", "$events/client_check_authz_complete"],
        CLIENT.with(&[C::Topic, C::Action, C::AuthzSource, C::Result]);
    /// A client subscribed to one filter.
    Subscribed = "session.subscribed",
        ["$events/session/subscribed", "$events/session_subscribed"],
        CLIENT.with(&[C::Topic, C::Qos, C::SubProps]);
    /// A client unsubscribed from one filter.
    Unsubscribed = "session.unsubscribed",
        ["$events/session/unsubscribed", "$events/session_unsubscribed"],
        CLIENT.with(&[C::Topic, C::Qos, C::UnsubProps]);
    /// A message failed schema validation.
    ValidationFailed = "schema.validation_failed",
        ["$events/schema_validation/failed", "$events/schema_validation_failed"],
        MESSAGE.with(&[C::Validation]);
    /// A message transformation failed.
    TransformationFailed = "message.transformation_failed",
        ["$events/message_transformation/failed", "$events/message_transformation_failed"],
        MESSAGE.with(&[C::Transformation]);
    /// An alarm was activated.
    AlarmActivated = "alarm.activated", ["$events/sys/alarm_activated"], ALARM;
    /// An alarm was deactivated.
    AlarmDeactivated = "alarm.deactivated",
        ["$events/sys/alarm_deactivated"],
        ALARM.with(&[C::DeactivatedAt]);
    /// A source received a message from another system.
    Source = "source", [], CONTENT
        .with(&[C::Retain, C::Dup, C::Server, C::MessageReceivedAt])
        // Kafka
        .with(&[C::Key, C::Value, C::Partition, C::Offset, C::Ts, C::TsType])
        // Redis
        .with(&[C::Stream, C::EntryId, C::Fields]);
    /// An entry was added to the audit log.
    Audit = "sys.audit", ["$events/sys/audit"], BASE.with(&[C::Details]);
}

impl EventKind {
    /// The names of its columns in alphabetical order.
    pub fn column_names(self) -> impl Iterator<Item = &'static str> {
        self.columns().iter().map(Column::name)
    }

    /// Its columns without `metadata`, which belongs to the rule.
    pub(crate) fn own_columns(self) -> impl Iterator<Item = Column> {
        self.columns().iter().filter(|&one| one != C::Metadata)
    }

    pub(crate) const fn has(self, column: Column) -> bool {
        self.columns().contains(column)
    }
}

/// A set of kinds of events, as a bit mask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventSet(u32);

impl EventSet {
    /// Whether `kind` is in the set.
    #[must_use]
    pub const fn contains(self, kind: EventKind) -> bool {
        self.0 & (1 << kind as u8) != 0
    }

    /// The set with `kind` added.
    #[must_use]
    pub const fn with(self, kind: EventKind) -> Self {
        Self(self.0 | (1 << kind as u8))
    }

    /// The kinds that are in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The kinds in the set.
    pub fn kinds(self) -> impl Iterator<Item = EventKind> {
        let all = EventKind::ALL.iter().copied();
        all.filter(move |&kind| self.contains(kind))
    }

    /// The columns that at least one of the kinds has.
    pub(crate) fn columns(self) -> impl Iterator<Item = Column> {
        let all = self.kinds().map(EventKind::columns);
        all.fold(Columns::NONE, Columns::union).iter()
    }
}
