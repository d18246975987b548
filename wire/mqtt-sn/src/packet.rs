//! The packets of MQTT-SN 1.2, section 5.4.

/// One MQTT-SN packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// ADVERTISE: a gateway announces itself.
    Advertise {
        /// The gateway.
        gateway_id: u8,
        /// Time until the next announcement.
        duration_s: u16,
    },
    /// SEARCHGW: a client looks for a gateway.
    SearchGateway {
        /// Broadcast radius in hops.
        radius: u8,
    },
    /// GWINFO: the answer to SEARCHGW.
    GatewayInfo {
        /// The gateway.
        gateway_id: u8,
        /// Its address; empty if the gateway itself answers.
        address: &'a [u8],
    },
    /// CONNECT.
    Connect {
        /// Whether the gateway must ask for a will.
        has_will: bool,
        /// Whether to discard the session.
        clean_session: bool,
        /// 1 for version 1.2.
        protocol_id: u8,
        /// Keep alive interval; 0 disables it.
        keep_alive_s: u16,
        /// The client id.
        client_id: &'a str,
    },
    /// CONNACK.
    Connack(ReturnCode),
    /// WILLTOPICREQ.
    WillTopicRequest,
    /// WILLTOPIC; `None` deletes the will.
    WillTopic(Option<WillTopic<'a>>),
    /// WILLMSGREQ.
    WillMessageRequest,
    /// WILLMSG.
    WillMessage(&'a [u8]),
    /// REGISTER.
    Register {
        /// The assigned id; 0 from a client.
        topic_id: u16,
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The topic name.
        topic: &'a str,
    },
    /// REGACK.
    Regack {
        /// The topic id.
        topic_id: u16,
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The outcome.
        code: ReturnCode,
    },
    /// PUBLISH.
    Publish(Publish<'a>),
    /// PUBACK, which also rejects a PUBLISH of any QoS.
    Puback {
        /// The topic id.
        topic_id: u16,
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The outcome.
        code: ReturnCode,
    },
    /// PUBCOMP, with its message id.
    Pubcomp(u16),
    /// PUBREC, with its message id.
    Pubrec(u16),
    /// PUBREL, with its message id.
    Pubrel(u16),
    /// SUBSCRIBE.
    Subscribe {
        /// Whether this is a retransmission.
        dup: bool,
        /// The requested QoS.
        qos: Qos,
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The topic filter.
        filter: Filter<'a>,
    },
    /// SUBACK.
    Suback {
        /// The granted QoS.
        qos: Qos,
        /// The topic id.
        topic_id: u16,
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The outcome.
        code: ReturnCode,
    },
    /// UNSUBSCRIBE.
    Unsubscribe {
        /// Matches a request with its acknowledgement.
        message_id: u16,
        /// The topic filter.
        filter: Filter<'a>,
    },
    /// UNSUBACK, with its message id.
    Unsuback(u16),
    /// PINGREQ, with the client id of a sleeping client or an empty one.
    Pingreq(&'a str),
    /// PINGRESP.
    Pingresp,
    /// DISCONNECT, with the seconds that the client will sleep.
    Disconnect(Option<u16>),
    /// WILLTOPICUPD; `None` deletes the will.
    WillTopicUpdate(Option<WillTopic<'a>>),
    /// WILLTOPICRESP.
    WillTopicResponse(ReturnCode),
    /// WILLMSGUPD.
    WillMessageUpdate(&'a [u8]),
    /// WILLMSGRESP.
    WillMessageResponse(ReturnCode),
}

/// An application message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// Whether this is a retransmission.
    pub dup: bool,
    /// The quality of service.
    pub qos: Qos,
    /// The retain flag.
    pub retain: bool,
    /// The topic.
    pub topic: Topic,
    /// 0 at QoS 0 and -1.
    pub message_id: u16,
    /// The payload.
    pub payload: &'a [u8],
}

/// The topic and flags of a will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WillTopic<'a> {
    /// The quality of service.
    pub qos: Qos,
    /// The retain flag.
    pub retain: bool,
    /// The topic name.
    pub topic: &'a str,
}

/// How a PUBLISH names its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// An id from REGISTER, REGACK or SUBACK.
    Registered(u16),
    /// An id that both sides know in advance.
    Predefined(u16),
    /// A topic name of two bytes.
    Short([u8; 2]),
}

impl Topic {
    /// The value of the topic id field.
    #[must_use]
    pub const fn id(self) -> u16 {
        match self {
            Self::Registered(id) | Self::Predefined(id) => id,
            Self::Short(name) => u16::from_be_bytes(name),
        }
    }
}

/// How SUBSCRIBE and UNSUBSCRIBE name their topic filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter<'a> {
    /// A topic name or a filter with wildcards.
    Name(&'a str),
    /// An id that both sides know in advance.
    Predefined(u16),
    /// A topic name of two bytes.
    Short([u8; 2]),
}

/// The quality of service, with the value of its two flag bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Qos {
    /// QoS 0.
    AtMostOnce = 0,
    /// QoS 1.
    AtLeastOnce = 1,
    /// QoS 2.
    ExactlyOnce = 2,
    /// QoS -1: at most once, without a connection.
    Connectionless = 3,
}

/// The outcome of a request. Reserved values are kept, and mean rejection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReturnCode(pub u8);

impl ReturnCode {
    /// Accepted.
    pub const ACCEPTED: Self = Self(0);
    /// Rejected: congestion. The request may be repeated later.
    pub const CONGESTION: Self = Self(1);
    /// Rejected: invalid topic id.
    pub const INVALID_TOPIC_ID: Self = Self(2);
    /// Rejected: not supported.
    pub const NOT_SUPPORTED: Self = Self(3);
}

pub(crate) const DUP: u8 = 0x80;
pub(crate) const RETAIN: u8 = 0x10;
pub(crate) const WILL: u8 = 0x08;
pub(crate) const CLEAN_SESSION: u8 = 0x04;
