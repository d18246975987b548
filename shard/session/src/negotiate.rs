//! Negotiation of connection parameters from CONNECT.

#[cfg(test)]
mod tests;

use core::num::{NonZeroU16, NonZeroU32};

use wire_message::Qos;
use wire_mqtt::{ConnackProperties, Connect, ReasonCode, Version, Will};

use crate::SessionExpiry;

/// Longest client ID that every MQTT 3.1 server must accept, in bytes.
const V31_CLIENT_ID_BYTES: usize = 23;

/// The broker's limits and capabilities, advertised in CONNACK where MQTT 5.0 has a property for them.
#[derive(Clone, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent switches of the operator"
)]
pub struct ConnectLimits {
    /// Maximum client ID length in bytes. A longer one is refused with 0x85.
    pub client_id_bytes_max: u16,
    /// Whether a 3.1 client's id may have more than 23 bytes, which that standard forbids.
    pub long_v31_client_ids: bool,
    /// Server Keep Alive in seconds, which overrides the client's. MQTT 5.0 only, since 3.x cannot announce it.
    pub server_keep_alive_s: Option<u16>,
    /// Session expiry of 3.x clients without clean session, seconds.
    pub session_expiry_default_s: u32,
    /// Cap on the session expiry of 5.0 clients, seconds; [`u32::MAX`]: none.
    pub session_expiry_max_s: u32,
    /// Cap on unacknowledged messages to a client, regardless of its Receive Maximum; at least 1.
    pub inflight_max: u16,
    /// Unacknowledged messages from a client; at least 1.
    pub receive_max: u16,
    /// Maximum inbound packet size in bytes; at least 4, the size of an acknowledgement.
    pub packet_bytes_max: u32,
    /// Highest topic alias a client may use; 0: none.
    pub topic_alias_max: u16,
    /// Highest topic alias towards a client that allows it; 0: none.
    pub topic_alias_out_max: u16,
    /// Maximum QoS. A will with a higher one is refused with 0x9B.
    pub qos_max: Qos,
    /// Whether retained messages are supported. If not, a retained will is refused with 0x9A.
    pub retain_available: bool,
    /// Whether wildcard subscriptions are supported.
    pub wildcard_available: bool,
    /// Whether shared subscriptions are supported.
    pub shared_available: bool,
    /// The Response Information for clients that request it.
    pub response_information: Option<Box<str>>,
}

impl Default for ConnectLimits {
    fn default() -> Self {
        Self {
            client_id_bytes_max: u16::MAX,
            long_v31_client_ids: true,
            server_keep_alive_s: None,
            session_expiry_default_s: 14 * 86_400,
            session_expiry_max_s: u32::MAX,
            inflight_max: 1_024,
            receive_max: 1_024,
            packet_bytes_max: 1 << 20,
            topic_alias_max: u16::MAX,
            topic_alias_out_max: 64,
            qos_max: Qos::ExactlyOnce,
            retain_available: true,
            wildcard_available: true,
            shared_available: true,
            response_information: None,
        }
    }
}

/// The connection parameters agreed by CONNECT and CONNACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent parameters")]
pub struct Negotiated<'a> {
    /// The protocol version.
    pub version: Version,
    /// The client's id; `None`: the broker assigns one, and tells a 5.0 client.
    pub client_id: Option<&'a str>,
    /// Whether an existing session is thrown away.
    pub clean_start: bool,
    /// Keep alive in force, seconds; 0: none.
    pub keep_alive_s: u16,
    /// How long the session outlives the connection.
    pub session_expiry: SessionExpiry,
    /// Maximum unacknowledged messages to the client.
    pub window: u16,
    /// Whether the window follows the pace of acknowledgements, because the client named no Receive Maximum.
    pub is_window_adaptive: bool,
    /// Maximum unacknowledged messages from the client; `u16::MAX` for MQTT 3.x.
    pub receive_max: u16,
    /// Maximum outbound packet size in bytes; [`u32::MAX`]: unlimited.
    pub packet_bytes_max: u32,
    /// Highest topic alias that the client may use; 0: none.
    pub alias_in_max: u16,
    /// Highest topic alias towards the client; 0: none.
    pub alias_out_max: u16,
    /// Whether reason strings and user properties may be sent on any packet.
    pub problem_information: bool,
    /// Whether the client asked for Response Information.
    pub response_information: bool,
}

/// Validates a decoded CONNECT and derives the connection parameters.
///
/// The caller handles authentication, authorization and session lookup.
///
/// # Errors
///
/// The reason to refuse the connection with, in CONNACK:
/// [`ReasonCode::ClientIdentifierNotValid`], [`ReasonCode::QosNotSupported`] or
/// [`ReasonCode::RetainNotSupported`].
///
/// # Specification
///
/// MQTT 5.0 section 3.1; 3.1.1 section 3.1; 3.1 section 3.1.
pub fn negotiate<'a>(
    connect: &Connect<'a>,
    limits: &ConnectLimits,
) -> Result<Negotiated<'a>, ReasonCode> {
    let client_id = client_id(connect, limits)?;
    let properties = &connect.properties;
    check_will(connect.will.as_ref(), limits)?;
    let v5 = connect.version == Version::V5;
    let session_expiry = if v5 {
        SessionExpiry::v5(
            properties.session_expiry_interval_s,
            limits.session_expiry_max_s,
        )
    } else {
        SessionExpiry::v3(connect.clean_start, limits.session_expiry_default_s)
    };
    let client_receive_max = properties.receive_maximum.map_or(u16::MAX, NonZeroU16::get);
    Ok(Negotiated {
        version: connect.version,
        client_id,
        clean_start: connect.clean_start,
        keep_alive_s: limits
            .server_keep_alive_s
            .filter(|_| v5)
            .unwrap_or(connect.keep_alive_s),
        session_expiry,
        window: client_receive_max.min(limits.inflight_max).max(1),
        is_window_adaptive: properties.receive_maximum.is_none(),
        receive_max: if v5 { limits.receive_max } else { u16::MAX },
        packet_bytes_max: properties
            .maximum_packet_size
            .map_or(u32::MAX, NonZeroU32::get),
        alias_in_max: if v5 { limits.topic_alias_max } else { 0 },
        alias_out_max: properties
            .topic_alias_maximum
            .unwrap_or(0)
            .min(limits.topic_alias_out_max),
        problem_information: v5 && properties.request_problem_information.unwrap_or(true),
        response_information: v5 && properties.request_response_information.unwrap_or(false),
    })
}

impl Negotiated<'_> {
    /// The properties of a successful CONNACK, omitting those that equal the standard's defaults.
    ///
    /// `requested_expiry_s` is the interval requested in CONNECT. The caller adds any assigned client ID. MQTT 3.x sends no
    /// properties.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 3.2.2.3; \[v5 3.2.2-9\], \[v5 3.2.2-21\], \[v5 3.2.2-22\],
    /// \[v5 3.1.2-28\].
    #[must_use]
    pub fn connack_properties<'l>(
        &self,
        requested_expiry_s: Option<u32>,
        limits: &'l ConnectLimits,
    ) -> ConnackProperties<'l> {
        let expiry_s = self.session_expiry.interval_s();
        let requested = self.response_information;
        ConnackProperties {
            session_expiry_interval_s: (expiry_s != requested_expiry_s.unwrap_or(0))
                .then_some(expiry_s),
            receive_maximum: unless(self.receive_max, u16::MAX).and_then(NonZeroU16::new),
            maximum_qos: unless(limits.qos_max, Qos::ExactlyOnce),
            retain_available: unless(limits.retain_available, true),
            maximum_packet_size: NonZeroU32::new(limits.packet_bytes_max),
            topic_alias_maximum: unless(self.alias_in_max, 0),
            wildcard_subscription_available: unless(limits.wildcard_available, true),
            shared_subscription_available: unless(limits.shared_available, true),
            server_keep_alive_s: limits.server_keep_alive_s,
            response_information: limits.response_information.as_deref().filter(|_| requested),
            ..ConnackProperties::default()
        }
    }
}

fn unless<T: Copy + PartialEq>(value: T, default: T) -> Option<T> {
    (value != default).then_some(value)
}

/// The client's id, or `None` if one is to be assigned.
fn client_id<'a>(
    connect: &Connect<'a>,
    limits: &ConnectLimits,
) -> Result<Option<&'a str>, ReasonCode> {
    let id = connect.client_id;
    let allowed = match connect.version {
        Version::V31 if id.len() > V31_CLIENT_ID_BYTES => limits.long_v31_client_ids,
        Version::V31 => !id.is_empty(),
        // [v311 3.1.3-7], [v311 3.1.3-8]: a persistent session needs a client ID to be resumed.
        Version::V311 => !id.is_empty() || connect.clean_start,
        Version::V5 => true,
    };
    if !allowed || id.len() > usize::from(limits.client_id_bytes_max) {
        return Err(ReasonCode::ClientIdentifierNotValid);
    }
    Ok(Some(id).filter(|id| !id.is_empty()))
}

fn check_will(will: Option<&Will<'_>>, limits: &ConnectLimits) -> Result<(), ReasonCode> {
    let Some(will) = will else { return Ok(()) };
    // [v5 3.2.2-12].
    if will.qos > limits.qos_max {
        return Err(ReasonCode::QosNotSupported);
    }
    // [v5 3.2.2-13].
    if will.retain && !limits.retain_available {
        return Err(ReasonCode::RetainNotSupported);
    }
    Ok(())
}
