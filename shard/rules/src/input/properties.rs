//! MQTT 5.0 properties as maps, under EMQX's names.

use core::num::NonZero;

use wire_mqtt::{ConnectProperties, DisconnectProperties, ReasonProperties, SubscribeProperties};

use crate::Value;
use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;

/// A property that travels with a message, and its identifier (MQTT 5.0 section 2.2.2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarded {
    PayloadFormat = 0x01,
    Expiry = 0x02,
    ContentType = 0x03,
    ResponseTopic = 0x08,
    CorrelationData = 0x09,
    User = 0x26,
}

impl Forwarded {
    /// Those that a message has at most once, other than the expiry interval, which is a number.
    pub(crate) const SINGLE: [Self; 4] = [
        Self::PayloadFormat,
        Self::ContentType,
        Self::ResponseTopic,
        Self::CorrelationData,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::PayloadFormat => "Payload-Format-Indicator",
            Self::Expiry => "Message-Expiry-Interval",
            Self::ContentType => "Content-Type",
            Self::ResponseTopic => "Response-Topic",
            Self::CorrelationData => "Correlation-Data",
            Self::User => "User-Property",
        }
    }
}

/// The encoded properties of a message, each with its key and its value.
///
/// Only a user property has a key. The iteration ends at anything that is not such a property.
pub(crate) fn forwarded(mut rest: &[u8]) -> impl Iterator<Item = (Forwarded, &[u8], &[u8])> {
    fn prefixed<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        let (length, after) = rest.split_first_chunk()?;
        *rest = after;
        rest.split_off(..usize::from(u16::from_be_bytes(*length)))
    }
    core::iter::from_fn(move || {
        let id = *rest.split_off_first()?;
        let mut known = Forwarded::SINGLE
            .into_iter()
            .chain([Forwarded::User, Forwarded::Expiry]);
        let property = known.find(|&property| property as u8 == id)?;
        let (key, value) = match property {
            Forwarded::PayloadFormat => (&[][..], rest.split_off(..1)?),
            Forwarded::Expiry => (&[][..], rest.split_off(..4)?),
            Forwarded::User => (prefixed(&mut rest)?, prefixed(&mut rest)?),
            _ => (&[][..], prefixed(&mut rest)?),
        };
        Some((property, key, value))
    })
}

/// The seconds of an encoded expiry interval.
pub(crate) fn interval(value: &[u8]) -> Option<u32> {
    value.try_into().ok().map(u32::from_be_bytes)
}

/// The properties of the event's message with its expiry interval, encoded as in a PUBLISH.
pub(crate) fn original<'a>(cx: &Context<'a>) -> Result<&'a [u8]> {
    let properties = cx.event.properties();
    let Some(seconds) = cx.event.message().and_then(|it| it.expiry_interval_s) else {
        return Ok(properties);
    };
    let mut out = Buffer::new(cx);
    out.extend(properties)?;
    out.push(Forwarded::Expiry as u8)?;
    out.extend(&seconds.to_be_bytes())?;
    Ok(out.finish())
}

pub(super) fn publish<'a>(
    cx: &Context<'a>,
    properties: &'a [u8],
    expiry_interval_s: Option<u32>,
) -> Result<Value<'a>> {
    cx.read(properties.len())?;
    let mut named = Buffer::new(cx);
    let mut user = Buffer::new(cx);
    if let Some(seconds) = expiry_interval_s {
        named.push((Forwarded::Expiry.name(), seconds.into()))?;
    }
    for (property, key, value) in forwarded(properties) {
        match (property, str::from_utf8(key)) {
            (Forwarded::Expiry, _) => named.push((property.name(), interval(value).into())),
            (Forwarded::User, key) => user.push((key.unwrap_or_default(), value)),
            (Forwarded::PayloadFormat, _) => named.push((property.name(), value[0].into())),
            _ => named.push((property.name(), Value::String(value))),
        }?;
    }
    map(cx, named.finish(), user.finish().iter().copied())
}

pub(super) fn connect<'a>(
    cx: &Context<'a>,
    all: Option<&ConnectProperties<'a>>,
) -> Result<Value<'a>> {
    let all = all.copied().unwrap_or_default();
    let flag = |flag: Option<bool>| Value::from(flag.map(u8::from));
    let named = [
        (
            "Session-Expiry-Interval",
            all.session_expiry_interval_s.into(),
        ),
        (
            "Receive-Maximum",
            all.receive_maximum.map(NonZero::get).into(),
        ),
        (
            "Maximum-Packet-Size",
            all.maximum_packet_size.map(NonZero::get).into(),
        ),
        ("Topic-Alias-Maximum", all.topic_alias_maximum.into()),
        (
            "Request-Response-Information",
            flag(all.request_response_information),
        ),
        (
            "Request-Problem-Information",
            flag(all.request_problem_information),
        ),
        ("Authentication-Method", all.authentication_method.into()),
    ];
    map(cx, &named, all.user_properties.iter())
}

pub(super) fn disconnect<'a>(
    cx: &Context<'a>,
    all: Option<&DisconnectProperties<'a>>,
) -> Result<Value<'a>> {
    let all = all.copied().unwrap_or_default();
    let named = [
        (
            "Session-Expiry-Interval",
            all.session_expiry_interval_s.into(),
        ),
        ("Reason-String", all.reason_string.into()),
        ("Server-Reference", all.server_reference.into()),
    ];
    map(cx, &named, all.user_properties.iter())
}

pub(super) fn ack<'a>(cx: &Context<'a>, all: Option<&ReasonProperties<'a>>) -> Result<Value<'a>> {
    let all = all.copied().unwrap_or_default();
    let named = [("Reason-String", all.reason_string.into())];
    map(cx, &named, all.user_properties.iter())
}

pub(super) fn subscribe<'a>(
    cx: &Context<'a>,
    all: Option<&SubscribeProperties<'a>>,
) -> Result<Value<'a>> {
    let all = all.copied().unwrap_or_default();
    let named = [("Subscription-Identifier", all.subscription_id.into())];
    map(cx, &named, all.user_properties.iter())
}

/// The `named` properties, and the `user` properties both as a map and, if there are any, in order.
pub(super) fn map<'a>(
    cx: &Context<'a>,
    named: &[(&'a str, Value<'a>)],
    user: impl Iterator<Item = (&'a str, impl Into<Value<'a>>)> + Clone,
) -> Result<Value<'a>> {
    let mut pairs = Buffer::new(cx);
    for (key, value) in user.clone() {
        cx.read(key.len())?;
        pairs.push(cx.map([("key", key.into()), ("value", value.into())])?)?;
    }
    let pairs = match pairs.finish() {
        [] => Value::Undefined,
        pairs => Value::Array(pairs),
    };
    let by_key = cx.map(user.map(|(key, value)| (key, value.into())))?;
    let user = [("User-Property", by_key), ("User-Property-Pairs", pairs)];
    cx.map(named.iter().copied().chain(user))
}
