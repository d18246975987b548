//! Functions that read the message.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::input::{Column, read};
use crate::operators::matches;
use crate::path::Cursor;

pub(super) const GROUP: Group = Group {
    title: "Message",
    introduction: "These read the event itself, not the selected fields. What the event does \
        not have is undefined.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function("msgid()", "The message's identifier.", "msgid()", |call| {
        read(call.cx, Column::Id)
    }),
    function("qos()", "The message's QoS.", "qos()", |call| {
        read(call.cx, Column::Qos)
    }),
    function("flags()", "The message's flags.", "flags()", |call| {
        read(call.cx, Column::Flags)
    }),
    function(
        "flag(name)",
        "One of the message's flags.",
        "flag('retain')",
        |call| Ok(read(call.cx, Column::Flags)?.member(call.bytes(0)?)),
    ),
    function(
        "topic([n])",
        "The topic, or its level `n`, counted from 1.",
        "topic(2)",
        topic,
    ),
    function(
        "clientid()",
        "The client identifier.",
        "clientid()",
        |call| read(call.cx, Column::Clientid),
    ),
    function(
        "username()",
        "The client's user name.",
        "username()",
        |call| read(call.cx, Column::Username),
    ),
    function(
        "peerhost()",
        "The client's IP address.",
        "peerhost()",
        |call| read(call.cx, Column::Peerhost),
    ),
    function(
        "clientip()",
        "The same as `peerhost`.",
        "clientip()",
        |call| read(call.cx, Column::Peerhost),
    ),
    function(
        "payload([path])",
        "The payload, or the value at a path of keys with dots between them.",
        "payload('msg')",
        payload,
    ),
    function(
        "contains_topic(filters, topic[, qos])",
        "Whether an array of filters has one that equals `topic`. A filter is a string, or a \
         map with `topic` and `qos`.",
        "contains_topic(['t/+'], 't/a')",
        |call| contains_topic(call, false),
    ),
    function(
        "contains_topic_match(filters, topic[, qos])",
        "Like `contains_topic`, but with wildcard matching.",
        "contains_topic_match(['t/+'], 't/a')",
        |call| contains_topic(call, true),
    ),
];

fn topic<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    match read(call.cx, Column::Topic)? {
        Value::String(topic) if call.has(0) => {
            call.cx.read(topic.len())?;
            let level = topic.split(|&byte| byte == b'/').nth(call.position(0)?);
            let missing = || call.invalid("the topic has no such level");
            level.map(Value::String).ok_or_else(missing)
        }
        topic => Ok(topic),
    }
}

fn payload<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let mut cursor = Cursor::Value(read(call.cx, Column::Payload)?);
    if call.has(0) {
        for key in call.bytes(0)?.split(|&byte| byte == b'.') {
            cursor.key(call.cx, key)?;
        }
    }
    cursor.value(call.cx)
}

fn contains_topic<'a>(call: &Call<'a>, with_wildcards: bool) -> Result<Value<'a>> {
    let (filters, topic) = (call.array(0)?, call.bytes(1)?);
    let qos = call.has(2).then(|| call.integer(2)).transpose()?;
    call.cx.step(filters.len())?;
    for entry in filters {
        let ((Value::String(filter), _) | (_, Value::String(filter))) =
            (*entry, entry.member(b"topic"))
        else {
            continue;
        };
        call.cx.read(filter.len())?;
        if filter == topic || with_wildcards && matches(call.cx, topic, filter)? {
            let has = |qos| matches!(entry.member(b"qos"), Value::Integer(own) if own == qos);
            return Ok(qos.is_none_or(has).into());
        }
    }
    Ok(false.into())
}
