//! The fields of `$SYS` events as EMQX has them. All times are in milliseconds.

use core::fmt::Write as _;

use shard_rules::{Connection, Event};
use shard_topics::{RetainHandling, Subscription};

use super::{Notice, push_attributes, push_json};

/// Formats the event of a connection.
pub(super) fn connection_notice(event: &Event<'_>, now_ms: u64) -> Option<Notice> {
    if let Event::Disconnected {
        connection, reason, ..
    } = event
    {
        let mut fields = connection_fields(connection);
        let _ = write!(
            fields,
            ",\"reason\":\"{reason}\",\"disconnected_at\":{now_ms}"
        );
        return Some(("disconnected", fields));
    }
    let Event::Connected(connection) = event else {
        return None;
    };
    let mut fields = connection_fields(connection);
    let _ = write!(
        fields,
        ",\"keepalive\":{},\"clean_start\":{},\"expiry_interval\":{}",
        connection.keep_alive_s,
        connection.clean_start,
        u64::from(connection.session_expiry_s) * 1000
    );
    if !connection.client.attributes.is_empty() {
        push_attributes(&mut fields, connection.client.attributes);
    }
    Some(("connected", fields))
}

/// Adds the user name to a subscription event, and the options if it has begun.
pub(super) fn extend_subscription(
    fields: &mut String,
    username: Option<&str>,
    begun: Option<Subscription>,
) {
    fields.push(',');
    push_username(fields, username);
    if let Some(options) = begun {
        let handling = match options.retain_handling {
            RetainHandling::Always => 0,
            RetainHandling::IfNew => 1,
            RetainHandling::Never => 2,
        };
        let _ = write!(
            fields,
            ",\"subopts\":{{\"qos\":{},\"nl\":{},\"rap\":{},\"rh\":{handling}}}",
            options.qos.bits(),
            u8::from(options.no_local),
            u8::from(options.retain_as_published)
        );
    }
}

fn connection_fields(connection: &Connection<'_>) -> String {
    let mut fields = String::new();
    push_username(&mut fields, connection.client.username);
    if let Some(peer) = connection.client.peer {
        let _ = write!(fields, ",\"ipaddress\":\"{}\"", peer.ip());
    }
    let _ = write!(
        fields,
        ",\"sockport\":{},\"proto_name\":\"{}\",\"proto_ver\":{},\"connected_at\":{}",
        connection.local.map_or(0, |local| local.port()),
        connection.protocol_name,
        connection.protocol_version,
        connection.connected_at_ms
    );
    fields
}

fn push_username(fields: &mut String, username: Option<&str>) {
    fields.push_str("\"username\":");
    push_json(fields, username.unwrap_or("undefined"));
}
