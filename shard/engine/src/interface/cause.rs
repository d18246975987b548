//! The causes of diagnostics, as `skein why` names them.

macro_rules! causes {
    ($($(#[doc = $about:literal])+ $cause:ident = $name:literal, $kind:literal;)+) => {
        /// The cause of a delay, denial, disconnect or drop.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Cause {
            $($(#[doc = $about])+ $cause,)+
        }

        impl Cause {
            /// All causes.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// The machine-readable name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$cause => $name,)+ }
            }

            /// The category: `delay`, `denial`, `disconnect` or `drop`.
            #[must_use]
            pub const fn kind(self) -> &'static str {
                match self { $(Self::$cause => $kind,)+ }
            }

            /// A one-sentence description without a final period.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self { $(Self::$cause => concat!($($about),+).trim_ascii(),)+ }
            }
        }
    };
}

causes! {
    /// A message for the client was dropped because its queue was full (`mqtt.max_mqueue_bytes`, `mqtt.max_mqueue_len`)
    QueueFull = "queue_full", "drop";
    /// A message for the client was dropped because the session queues on disk were full (`store.max_waiting_bytes`)
    WaitingFull = "waiting_full", "drop";
    /// A message expired before it was delivered
    Expired = "expired", "drop";
    /// A message exceeded the client's Maximum Packet Size
    TooLarge = "too_large", "drop";
    /// Queued messages were lost when the client's session ended
    SessionEnded = "session_ended", "drop";
    /// The client's connection was refused
    ConnectRefused = "connect_refused", "denial";
    /// The client is not authorized to publish to the topic
    PublishDenied = "publish_denied", "denial";
    /// A message from the client was refused because the ACL could not be checked: a source or a hook has failed, or all sources are disabled
    PublishUnchecked = "publish_unchecked", "denial";
    /// A message from the client was refused because the disk was too slow or full, or replicas were unavailable
    PublishRefused = "publish_refused", "denial";
    /// A message or subscription from the client was refused because of a limit
    LimitReached = "limit_reached", "denial";
    /// The client is not authorized to subscribe to the filter
    SubscribeDenied = "subscribe_denied", "denial";
    /// A subscription was refused because the ACL could not be checked: a source or a hook has failed, or all sources are disabled
    SubscribeUnchecked = "subscribe_unchecked", "denial";
    /// A subscription delivers nothing because the ACL denies it
    SubscriptionRevoked = "subscription_revoked", "denial";
    /// A message for the client was withheld because the ACL denies its topic
    DeliveryFiltered = "delivery_filtered", "denial";
    /// The client or the network closed the connection without a DISCONNECT
    ConnectionLost = "tcp_closed", "disconnect";
    /// Keep-alive timeout: the client sent nothing for one and a half times its keep-alive
    KeepAliveTimeout = "keepalive_timeout", "disconnect";
    /// Send timeout: the client read nothing for too long
    SendTimeout = "send_timeout", "disconnect";
    /// Slow consumer: the client's queue did not drain (`mqtt.max_mqueue_bytes`, `mqtt.slow_consumer_timeout`)
    SlowConsumer = "slow_consumer", "disconnect";
    /// The client held too much memory near `node.max_memory`
    MemoryLimit = "memory_limit", "disconnect";
    /// Session takeover: another connection used the same client ID
    TakenOver = "takenover", "disconnect";
    /// An operator disconnected the client
    Kicked = "kicked", "disconnect";
    /// The cluster ended the connection: a node stopped or failed, or the session moved to another node
    ClusterChange = "cluster_change", "disconnect";
    /// The client sent a packet that was too large
    PacketTooLarge = "frame_too_large", "disconnect";
    /// The client was disconnected because of a limit
    LimitExceeded = "limit_exceeded", "disconnect";
    /// The client attempted an unauthorized operation, or is no longer allowed to be connected
    NotAuthorized = "not_authorized", "disconnect";
    /// The MQTT 3 client was disconnected because the ACL could not be checked, or a hook has failed
    AclUnavailable = "acl_unavailable", "disconnect";
    /// The client's request could not be persisted because the disk was too slow or full, or replicas were unavailable
    QuotaExceeded = "quota_exceeded", "disconnect";
    /// An internal error of the broker: please report it
    InternalError = "internal_error", "disconnect";
    /// The client's credentials expired
    CredentialsExpired = "credentials_expired", "disconnect";
    /// The client violated the MQTT protocol
    ProtocolError = "protocol_error", "disconnect";
    /// Reading from the client was paused by a rate limit
    Throttled = "throttled", "delay";
    /// Deliveries to the client were paused by a rate limit
    Paced = "delivery_throttled", "delay";
    /// A message from the client waited because another shard was too busy
    RingFull = "ring_full", "delay";
    /// A message from the client waited for a slow subscriber to catch up
    SubscriberSlow = "subscriber_slow", "delay";
    /// A message from the client waited for the disk, or for replicas
    StoreBehind = "store_behind", "delay";
    /// Reading from the client was paused because it did not read its acknowledgements
    AcksNotRead = "answers_not_taken", "delay";
}

impl Cause {
    /// The cause and its description on a node that reaches no majority, if that explains it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "it explains no others")]
    pub(crate) const fn in_minority(self) -> Option<(Self, &'static str)> {
        Some(match self {
            Self::ClusterChange | Self::QuotaExceeded => (
                Self::ClusterChange,
                "The client was disconnected because its node reached no majority of the core nodes",
            ),
            Self::PublishRefused => (
                self,
                "A message from the client was refused because its node reached no majority of the core nodes",
            ),
            Self::StoreBehind => (
                self,
                "A message from the client waited because its node reached no majority of the core nodes",
            ),
            _ => return None,
        })
    }

    /// The cause for the reason string of a disconnect event, or `None` for a normal disconnect.
    pub(crate) fn of_disconnect(reason: &str) -> Option<Self> {
        Some(match reason {
            "acl_unavailable" => Self::AclUnavailable,
            "cluster_change" => Self::ClusterChange,
            "credentials_expired" => Self::CredentialsExpired,
            "frame_too_large" => Self::PacketTooLarge,
            "internal_error" => Self::InternalError,
            "keepalive_timeout" => Self::KeepAliveTimeout,
            "kicked" => Self::Kicked,
            "limit_exceeded" => Self::LimitExceeded,
            "not_authorized" => Self::NotAuthorized,
            "protocol_error" => Self::ProtocolError,
            "quota_exceeded" => Self::QuotaExceeded,
            "send_timeout" => Self::SendTimeout,
            "slow_consumer" => Self::SlowConsumer,
            "memory_limit" => Self::MemoryLimit,
            "takenover" => Self::TakenOver,
            "tcp_closed" => Self::ConnectionLost,
            _ => return None,
        })
    }
}
