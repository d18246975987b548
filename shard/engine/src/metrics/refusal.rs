//! Why a connection attempt fails. Each cause is declared once: description, name and remedy.

use wire_mqtt::ReasonCode;

macro_rules! causes {
    ($(#[doc = $about:literal] $cause:ident = $name:literal, $remedy:literal;)+) => {
        /// The cause of a failed handshake or a refused CONNECT.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum RefusalCause {
            $(#[doc = $about] $cause,)+
        }

        impl RefusalCause {
            /// All causes, in the order of their discriminants.
            pub const ALL: &[Self] = &[$(Self::$cause),+];

            /// The machine-readable name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$cause => $name,)+ }
            }

            /// A one-sentence description without a final period.
            #[must_use]
            pub const fn about(self) -> &'static str {
                match self { $(Self::$cause => $about.trim_ascii(),)+ }
            }

            /// What an operator can do about it.
            #[must_use]
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$cause => $remedy,)+ }
            }

            /// The name and description of its counter.
            pub(super) const fn metric(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$cause => (
                        concat!("connection.refused.", $name),
                        concat!("Failed connection attempts.", $about, "."),
                    ),)+
                }
            }
        }
    };
}

causes! {
    /// The address is denied
    AddressDenied = "address_denied",
        "Allow the address in the listener's `access_rules`.";
    /// The listener's connection limit is reached
    ListenerFull = "listener_full",
        "Raise the listener's `max_connections`.";
    /// The listener's connection rate is exceeded
    ListenerRate = "listener_rate",
        "Raise the listener's `max_conn_rate`.";
    /// The limit on open files is reached
    OpenFiles = "open_files",
        "Raise the limit of the process with `LimitNOFILE` or `ulimit -n`.";
    /// The broker is overloaded
    Overloaded = "overloaded",
        "Check the alarms, and let clients reconnect after a random delay.";
    /// The PROXY header is missing or invalid
    ProxyProtocol = "proxy_protocol",
        "Enable the PROXY protocol on the load balancer, or correct the listener's `trusted_proxies`.";
    /// The TLS handshake found no common version, cipher suite or protocol
    TlsIncompatible = "tls_incompatible",
        "Compare the client's settings with `ssl_options.versions`, `ssl_options.ciphers` and the certificate's key type.";
    /// The client certificate is missing or refused
    TlsCertificate = "tls_certificate",
        "Give the client a valid certificate, or correct `ssl_options.cacertfile` and the CRLs.";
    /// The pre-shared key does not match
    TlsPsk = "tls_psk",
        "Compare the client's identity and key with `ssl_options.psk_file`.";
    /// The TLS handshake is invalid
    TlsProtocol = "tls_protocol",
        "Check that the client uses TLS on this port, and that a proxy's PROXY setting matches the listener's.";
    /// The WebSocket handshake failed
    WebSocket = "websocket",
        "Compare the client's URL, subprotocol and origin with the listener's `websocket` settings.";
    /// The client aborted the handshake
    Aborted = "aborted",
        "Check the client's log. With TLS, check its trusted CAs, its clock and the host name.";
    /// The handshake or CONNECT timed out
    Timeout = "timeout",
        "Check the network, or raise `mqtt.idle_timeout` or the handshake timeout. With DTLS, check the pre-shared key too.";
    /// The client does not use the listener's protocol
    WrongProtocol = "wrong_protocol",
        "Check the client's port and transport, and the listener's `proxy_protocol`.";
    /// The CONNECT packet is invalid
    MalformedConnect = "malformed_connect",
        "Correct the client's settings, or update its MQTT library.";
    /// The MQTT version is not allowed
    MqttVersion = "mqtt_version",
        "Change the client's version or the listener's `mqtt_versions`.";
    /// CONNECT or CONNACK is too large
    PacketTooLarge = "packet_too_large",
        "Raise `mqtt.max_packet_size` or the client's Maximum Packet Size.";
    /// The client ID is not valid
    ClientId = "client_id",
        "Give the client an ID within `mqtt.max_clientid_len`.";
    /// The will is not valid or exceeds a limit
    Will = "will",
        "Change the will's topic, payload, QoS or retain flag, or the limit.";
    /// Authentication failed
    Credentials = "credentials",
        "Correct the client's credentials. The audit log names the authenticator.";
    /// The client is not authorized
    NotAuthorized = "not_authorized",
        "Check its credentials and its will's topic. The audit log names the authenticator or the rule.";
    /// The client is banned
    Banned = "banned",
        "Delete the ban, or wait until it expires. The audit log names it.";
    /// A quota or rate limit is exceeded
    Quota = "quota",
        "Raise the limit, or let the client connect less often.";
    /// The node is being drained
    Redirected = "redirected",
        "Connect to another node.";
    /// The broker cannot serve the client now
    Unavailable = "unavailable",
        "Check the alarms, the listener, the authentication backends and the cluster's status.";
}

impl RefusalCause {
    /// The cause that a CONNACK's reason code stands for.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other codes of a CONNACK blame the server"
    )]
    pub(crate) const fn of(reason: ReasonCode) -> Self {
        match reason {
            ReasonCode::MalformedPacket | ReasonCode::ProtocolError => Self::MalformedConnect,
            ReasonCode::UnsupportedProtocolVersion => Self::MqttVersion,
            ReasonCode::PacketTooLarge => Self::PacketTooLarge,
            ReasonCode::ClientIdentifierNotValid => Self::ClientId,
            ReasonCode::PayloadFormatInvalid
            | ReasonCode::QosNotSupported
            | ReasonCode::RetainNotSupported
            | ReasonCode::TopicNameInvalid => Self::Will,
            ReasonCode::BadAuthenticationMethod | ReasonCode::BadUserNameOrPassword => {
                Self::Credentials
            }
            ReasonCode::NotAuthorized => Self::NotAuthorized,
            ReasonCode::Banned => Self::Banned,
            ReasonCode::ConnectionRateExceeded | ReasonCode::QuotaExceeded => Self::Quota,
            ReasonCode::ServerBusy => Self::Overloaded,
            ReasonCode::ServerMoved | ReasonCode::UseAnotherServer => Self::Redirected,
            _ => Self::Unavailable,
        }
    }
}
