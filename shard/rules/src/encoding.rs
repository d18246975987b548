//! The binary encoding of values, of outputs and of recorded events.
//!
//! Outputs and events are stored in durable buffers, so their format only changes with [`VERSION`].
//!
//! | item | encoding |
//! | --- | --- |
//! | number | LEB128 |
//! | part | its length as a number, then its bytes |
//! | value | a tag, then a zigzag number, 8 bytes of a float, a part, or a count and the content |
//! | output | the version, the original's properties as a part, a map |
//! | event | the version, the kind, the columns and the properties as parts, the payload |
//!
//! The kind is its position in [`EventKind::ALL`]. Each column is its name and its value, both as
//! parts. The payload of a message is not among them. Properties are encoded as in a PUBLISH; before
//! 0.3.0, only user properties were written.

use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::input::{Column, original, read};
use crate::limits::VALUE_DEPTH_MAX;
use crate::value::Entry;
use crate::{EvalError, EventKind, Value};

const VERSION: u8 = 1;

const UNDEFINED: u8 = 0;
const NULL: u8 = 1;
const FALSE: u8 = 2;
const TRUE: u8 = 3;
const INTEGER: u8 = 4;
const FLOAT: u8 = 5;
const STRING: u8 = 6;
const ARRAY: u8 = 7;
const MAP: u8 = 8;

const MALFORMED: EvalError = EvalError::invalid("restore", "the encoded data is malformed");

type Bytes<'c, 'a> = Buffer<'c, 'a, u8>;

pub(crate) fn encode_output<'a>(cx: &Context<'a>, value: &Value<'_>) -> Result<&'a [u8]> {
    let mut out = Buffer::new(cx);
    out.push(VERSION)?;
    write_part(&mut out, original(cx)?)?;
    write_value(&mut out, value, 0)?;
    Ok(out.finish())
}

/// The properties and the encoded value of an output.
pub(crate) fn split_output(mut encoded: &[u8]) -> Result<(&[u8], &[u8])> {
    match encoded.split_off_first() {
        Some(&VERSION) => Ok((part(&mut encoded).ok_or(MALFORMED)?, encoded)),
        Some(_) => Err(EvalError::invalid("restore", "unknown encoding version")),
        None => Err(MALFORMED),
    }
}

/// Decodes exactly one value. It takes at most one [`Entry`] of memory per byte.
pub(crate) fn decode_value<'a>(cx: &Context<'a>, encoded: &'a [u8]) -> Result<Value<'a>> {
    let mut reader = Reader {
        rest: encoded,
        unclaimed: encoded.len(),
    };
    let value = reader.value(cx, 0)?;
    reader.rest.is_empty().then_some(value).ok_or(MALFORMED)
}

pub(crate) fn encode_event<'a>(cx: &Context<'a>) -> Result<&'a [u8]> {
    let (kind, payload) = (cx.event.kind(), cx.event.payload());
    let mut columns = Buffer::new(cx);
    for column in kind.own_columns() {
        if column != Column::Payload || payload.is_none() {
            let mut value = Buffer::new(cx);
            write_value(&mut value, &read(cx, column)?, 0)?;
            write_part(&mut columns, column.name().as_bytes())?;
            write_part(&mut columns, value.finish())?;
        }
    }
    let mut out = Buffer::new(cx);
    out.extend(&[VERSION, kind as u8])?;
    write_part(&mut out, columns.finish())?;
    write_part(&mut out, original(cx)?)?;
    out.extend(payload.unwrap_or_default())?;
    Ok(out.finish())
}

/// The parts of a recorded event.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    columns: &'a [u8],
    pub(crate) properties: &'a [u8],
    pub(crate) payload: &'a [u8],
}

impl<'a> Record<'a> {
    /// The kind of a recorded event. Malformed bytes fail later, when a column is read.
    pub(crate) const fn kind(encoded: &[u8]) -> EventKind {
        match *encoded {
            [_, kind, ..] if (kind as usize) < EventKind::ALL.len() => {
                EventKind::ALL[kind as usize]
            }
            _ => EventKind::Publish,
        }
    }

    pub(crate) fn split(encoded: &'a [u8]) -> Option<Self> {
        let mut rest = encoded.strip_prefix(&[VERSION])?.get(1..)?;
        Some(Self {
            columns: part(&mut rest)?,
            properties: part(&mut rest)?,
            payload: rest,
        })
    }

    /// Decodes every column.
    pub(crate) fn validate(cx: &Context<'a>, encoded: &'a [u8]) -> Result<()> {
        let mut columns = Self::split(encoded).ok_or(MALFORMED)?.columns;
        while !columns.is_empty() {
            part(&mut columns).ok_or(MALFORMED)?;
            decode_value(cx, part(&mut columns).ok_or(MALFORMED)?)?;
        }
        Ok(())
    }

    pub(crate) fn read(cx: &Context<'a>, encoded: &'a [u8], column: Column) -> Result<Value<'a>> {
        let mut record = Self::split(encoded).ok_or(MALFORMED)?;
        while !record.columns.is_empty() {
            let name = part(&mut record.columns).ok_or(MALFORMED)?;
            let value = part(&mut record.columns).ok_or(MALFORMED)?;
            if name == column.name().as_bytes() {
                return decode_value(cx, value);
            }
        }
        Ok((column == Column::Payload).then_some(record.payload).into())
    }
}

fn write_value(out: &mut Bytes<'_, '_>, value: &Value<'_>, depth: usize) -> Result<()> {
    if depth > VALUE_DEPTH_MAX {
        return Err(EvalError::Depth);
    }
    out.context.step(1)?;
    match *value {
        Value::Undefined => out.push(UNDEFINED),
        Value::Null => out.push(NULL),
        Value::Bool(false) => out.push(FALSE),
        Value::Bool(true) => out.push(TRUE),
        Value::Integer(number) => {
            out.push(INTEGER)?;
            write_number(out, ((number << 1) ^ (number >> 127)).cast_unsigned())
        }
        Value::Float(number) => {
            out.push(FLOAT)?;
            out.extend(&number.to_le_bytes())
        }
        Value::String(bytes) => {
            out.push(STRING)?;
            write_part(out, bytes)
        }
        Value::Array(items) => {
            out.push(ARRAY)?;
            write_number(out, items.len() as u128)?;
            let mut items = items.iter();
            items.try_for_each(|item| write_value(out, item, depth + 1))
        }
        Value::Map(entries) => {
            out.push(MAP)?;
            write_number(out, entries.len() as u128)?;
            entries.iter().try_for_each(|(key, value)| {
                write_part(out, key)?;
                write_value(out, value, depth + 1)
            })
        }
    }
}

fn write_part(out: &mut Bytes<'_, '_>, bytes: &[u8]) -> Result<()> {
    write_number(out, bytes.len() as u128)?;
    out.extend(bytes)
}

fn write_number(out: &mut Bytes<'_, '_>, mut number: u128) -> Result<()> {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80)?;
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0])
}

fn number(rest: &mut &[u8]) -> Option<u128> {
    let mut number = 0;
    for shift in (0..128).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u128::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn part<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(number(rest)?).ok()?;
    rest.split_off(..length)
}

struct Reader<'a> {
    rest: &'a [u8],
    /// An upper bound on the remaining elements of all containers, since each takes at least a
    /// byte. It limits allocations.
    unclaimed: usize,
}

impl<'a> Reader<'a> {
    fn value(&mut self, cx: &Context<'a>, depth: usize) -> Result<Value<'a>> {
        if depth > VALUE_DEPTH_MAX {
            return Err(MALFORMED);
        }
        Ok(match *self.rest.split_off_first().ok_or(MALFORMED)? {
            UNDEFINED => Value::Undefined,
            NULL => Value::Null,
            FALSE => Value::Bool(false),
            TRUE => Value::Bool(true),
            INTEGER => {
                let zigzag = number(&mut self.rest).ok_or(MALFORMED)?;
                Value::Integer((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
            }
            FLOAT => {
                let (bytes, rest) = self.rest.split_first_chunk().ok_or(MALFORMED)?;
                self.rest = rest;
                Value::finite(f64::from_le_bytes(*bytes)).ok_or(MALFORMED)?
            }
            STRING => Value::String(part(&mut self.rest).ok_or(MALFORMED)?),
            ARRAY => {
                let items = cx.allocate(self.count().ok_or(MALFORMED)?)?;
                for item in &mut *items {
                    *item = self.value(cx, depth + 1)?;
                }
                Value::Array(items)
            }
            MAP => {
                let entries = cx.allocate::<Entry<'a>>(self.count().ok_or(MALFORMED)?)?;
                for entry in &mut *entries {
                    let key = part(&mut self.rest).ok_or(MALFORMED)?;
                    *entry = (key, self.value(cx, depth + 1)?);
                }
                if !entries.is_sorted_by(|left, right| left.0 < right.0) {
                    return Err(MALFORMED);
                }
                Value::Map(entries)
            }
            _ => return Err(MALFORMED),
        })
    }

    fn count(&mut self) -> Option<usize> {
        let count = usize::try_from(number(&mut self.rest)?).ok()?;
        self.unclaimed = self.unclaimed.checked_sub(count)?;
        Some(count)
    }
}
