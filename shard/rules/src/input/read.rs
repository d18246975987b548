//! The value of a column of an event.

use core::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::sample::{sample, source_sample};
use super::{Column, Column as C, Connection, Event, EventKind, Message, properties};
use crate::context::Context;
use crate::encoding::Record;
use crate::error::Result;
use crate::{Value, json};

/// The value of `column`; undefined if the event does not have it.
pub(crate) fn read<'a>(cx: &Context<'a>, column: Column) -> Result<Value<'a>> {
    if !cx.event.kind().has(column) {
        return Ok(Value::Undefined);
    }
    match *cx.event {
        Event::Simulated { kind, columns } => simulated(cx, kind, columns, column),
        Event::Recorded { columns } if column != C::Metadata => Record::read(cx, columns, column),
        _ => of_event(cx, cx.event, column),
    }
}

fn simulated<'a>(
    cx: &Context<'a>,
    kind: EventKind,
    columns: &'a [u8],
    column: Column,
) -> Result<Value<'a>> {
    let columns = json::parse(cx, columns)?;
    let given = |name: &str| {
        let member = columns.member(cx, name.as_bytes())?;
        member.map(|it| it.decode(cx)).transpose()
    };
    if let Some(value) = given(column.name())? {
        return Ok(value);
    }
    if column == C::Payload
        && let Some(Value::String(text)) = given("payload_base64")?
    {
        let data = cx.allocate(base64::decoded_len_estimate(text.len()))?;
        let length = BASE64_STANDARD.decode_slice(text, data);
        return Ok(length.map_or(Value::Undefined, |it| Value::String(&data[..it])));
    }
    let sample = match given("event")? {
        Some(Value::String(event)) if kind == EventKind::Source => source_sample(event),
        _ => sample(kind),
    };
    of_event(cx, &sample, column)
}

fn of_event<'a>(cx: &Context<'a>, event: &Event<'a>, column: Column) -> Result<Value<'a>> {
    Ok(match column {
        C::Payload if let Some(message) = event.message() => message.payload.into(),
        C::Topic if let Some(message) = event.message() => message.topic.into(),
        C::Qos if let Some(message) = event.message() => message.qos.bits().into(),
        C::Clientid if let Some(client) = event.client() => client.id.into(),
        C::Username if let Some(client) = event.client() => client.username.into(),
        _ => return derived(cx, event, column),
    })
}

/// The columns that need a conversion or depend on the kind of event.
fn derived<'a>(cx: &Context<'a>, event: &Event<'a>, column: Column) -> Result<Value<'a>> {
    let now_ns = cx.environment.now_ns;
    Ok(match (column, *event) {
        (C::Event, Event::Source { source, .. }) => cx.format(format_args!("$bridges/{source}"))?,
        (C::Event, _) => event.kind().name().into(),
        (C::Node, _) => cx.environment.node.into(),
        (C::Metadata, _) => cx.map([("rule_id", cx.rule_id.into())])?,
        (C::Timestamp | C::DisconnectedAt, _) => (now_ns / 1_000_000).into(),
        (C::DeactivatedAt, _) => (now_ns / 1000).into(),
        (
            _,
            Event::Source {
                source,
                id,
                payload,
                properties,
                columns,
            },
        ) => match (column, columns.iter().find(|one| one.0 == column.name())) {
            (C::Id, _) => cx.format(format_args!("{id:032X}"))?,
            (C::Payload, _) => payload.into(),
            (_, Some((_, json))) => cx.parse_json(json.as_bytes())?,
            (C::Value, None) if source.starts_with("kafka") => payload.into(),
            (C::PubProps, None) if source.starts_with("mqtt") => {
                properties::publish(cx, properties, None)?
            }
            (C::MessageReceivedAt, None) => (now_ns / 1_000_000).into(),
            _ => Value::Undefined,
        },
        (C::Peername, _) => address(cx, event.client().and_then(|client| client.peer), true)?,
        (C::Peerhost, _) => address(cx, event.client().and_then(|client| client.peer), false)?,
        (C::ClientAttrs, _) => {
            let attributes = event.client().into_iter().flat_map(|one| one.attributes);
            cx.map(attributes.map(|&(name, value)| (name, value.into())))?
        }
        (C::FromClientid, _) => event.delivery().map(|one| one.publisher.id).into(),
        (C::FromUsername, _) => event.delivery().map(|one| one.publisher.username).into(),
        (C::PubackProps, Event::Acked { properties, .. }) => properties::ack(cx, properties)?,
        (C::DisconnProps, Event::Disconnected { properties, .. }) => {
            properties::disconnect(cx, properties)?
        }
        (C::SubProps, Event::Subscribed { properties, .. }) => {
            properties::subscribe(cx, properties)?
        }
        (C::UnsubProps, Event::Unsubscribed { properties, .. }) => {
            properties::map(cx, &[], properties.iter())?
        }
        (C::Qos, Event::Subscribed { qos, .. } | Event::Unsubscribed { qos, .. }) => {
            qos.bits().into()
        }
        (C::IsSuperuser, Event::Authentication { is_superuser, .. }) => is_superuser.into(),
        (C::IsAnonymous, Event::Authentication { is_anonymous, .. }) => is_anonymous.into(),
        (C::Details, Event::Audit { details }) => {
            json::parse(cx, details.as_bytes())?.decode(cx)?
        }
        (_, Event::AlarmActivated(alarm) | Event::AlarmDeactivated(alarm)) => match column {
            C::Name => alarm.name.into(),
            C::Severity => alarm.severity.into(),
            C::Message => alarm.message.into(),
            C::Details => json::parse(cx, alarm.details.as_bytes())?.decode(cx)?,
            C::ActivatedAt => alarm.activated_at_us.into(),
            _ => Value::Undefined,
        },
        _ => match (text(event, column), event.message(), event.connection()) {
            (None, Some(message), _) => of_message(cx, message, column)?,
            (None, _, Some(connection)) => of_connection(cx, connection, column)?,
            (text, ..) => text.into(),
        },
    })
}

/// The columns that are text in a field of the event itself.
const fn text<'a>(event: &Event<'a>, column: Column) -> Option<&'a str> {
    Some(match (column, *event) {
        (
            C::Reason,
            Event::Dropped { reason, .. }
            | Event::DeliveryDropped { reason, .. }
            | Event::Disconnected { reason, .. },
        ) => reason,
        (
            C::ReasonCode,
            Event::Connack { reason_code, .. } | Event::Authentication { reason_code, .. },
        ) => reason_code,
        (
            C::Topic,
            Event::Subscribed { topic, .. }
            | Event::Unsubscribed { topic, .. }
            | Event::Authorization { topic, .. },
        ) => topic,
        (C::Action, Event::Authorization { action, .. }) => action,
        (C::AuthzSource, Event::Authorization { authz_source, .. }) => authz_source,
        (C::Result, Event::Authorization { result, .. }) => result,
        (C::Validation, Event::ValidationFailed { validation, .. }) => validation,
        (C::Transformation, Event::TransformationFailed { transformation, .. }) => transformation,
        _ => return None,
    })
}

fn of_message<'a>(cx: &Context<'a>, message: &Message<'a>, column: Column) -> Result<Value<'a>> {
    Ok(match column {
        C::Id => cx.format(format_args!("{:032X}", message.id))?,
        C::Flags => cx.map([
            ("dup", message.dup.into()),
            ("retain", message.retain.into()),
        ])?,
        C::PubProps => properties::publish(cx, message.properties, message.expiry_interval_s)?,
        C::PublishReceivedAt => message.received_at_ms.into(),
        _ => Value::Undefined,
    })
}

fn of_connection<'a>(
    cx: &Context<'a>,
    connection: &Connection<'a>,
    column: Column,
) -> Result<Value<'a>> {
    Ok(match column {
        C::Sockname => address(cx, connection.local, true)?,
        C::ProtoName => connection.protocol_name.into(),
        C::ProtoVer => connection.protocol_version.into(),
        C::Keepalive => connection.keep_alive_s.into(),
        C::CleanStart => connection.clean_start.into(),
        C::ExpiryInterval => connection.session_expiry_s.into(),
        C::ReceiveMaximum => connection.receive_maximum.into(),
        C::IsBridge => connection.is_bridge.into(),
        C::Mountpoint => connection.mountpoint.into(),
        C::ConnectedAt => connection.connected_at_ms.into(),
        C::ConnProps => properties::connect(cx, connection.properties)?,
        _ => Value::Undefined,
    })
}

/// `ip` or `ip:port`. As in EMQX, an IPv6 address has no brackets.
fn address<'a>(
    cx: &Context<'a>,
    address: Option<SocketAddr>,
    with_port: bool,
) -> Result<Value<'a>> {
    match address.map(|address| (address.ip().to_canonical(), address.port())) {
        Some((ip, port)) if with_port => cx.format(format_args!("{ip}:{port}")),
        Some((ip, _)) => cx.format(format_args!("{ip}")),
        None => Ok(Value::Undefined),
    }
}
