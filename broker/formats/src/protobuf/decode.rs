//! From Protobuf's wire format to values.

use shard_rules::{Buffer, Context, Value};

use super::{DELIMITED, FIXED_32, FIXED_64, Field, Label, Message, Protobuf, Type, VARINT};
use crate::binary::{
    Result, deeper, from_float, in_field, invalid, take, take_array, take_varint, unzigzag,
};

/// One occurrence of a field. It has bytes if it is length-delimited, otherwise a number.
#[derive(Clone, Copy, Default)]
struct Raw<'a> {
    field: usize,
    number: u64,
    bytes: &'a [u8],
}

impl Protobuf {
    pub(crate) fn decode<'a>(
        &'a self,
        cx: &Context<'a>,
        message: Option<&str>,
        bytes: &'a [u8],
    ) -> Result<Value<'a>> {
        self.read_message(cx, self.position(message)?, bytes, 0)
    }

    fn read_message<'a>(
        &'a self,
        cx: &Context<'a>,
        message: usize,
        bytes: &'a [u8],
        depth: usize,
    ) -> Result<Value<'a>> {
        let (message, depth) = (&self.messages[message], deeper(depth)?);
        cx.step(1 + message.fields.len() / 8)?;
        let occurrences = scan(cx, message, bytes)?;
        let mut rest = occurrences.as_slice();
        let mut entries = Vec::new();
        for (at, field) in message.fields.iter().enumerate() {
            let own;
            (own, rest) = rest.split_at(rest.partition_point(|raw| raw.field == at));
            let value = self.read_field(cx, field, own, depth);
            match value.map_err(in_field(&field.name))? {
                Value::Undefined => {}
                value => entries.push((field.name.as_bytes(), value)),
            }
        }
        Ok(Value::map(cx.copy(&entries)?))
    }

    fn read_field<'a>(
        &'a self,
        cx: &Context<'a>,
        field: &Field,
        occurrences: &[Raw<'a>],
        depth: usize,
    ) -> Result<Value<'a>> {
        let read = |raw| self.read_value(cx, field.kind, raw, depth);
        match (field.label, occurrences) {
            (Label::Repeated | Label::Packed, _) => {
                let items = cx.allocate(occurrences.len())?;
                for (item, raw) in items.iter_mut().zip(occurrences) {
                    *item = read(*raw)?;
                }
                Ok(Value::Array(items))
            }
            (Label::Map(entry), _) => {
                let entries = cx.allocate::<(&[u8], Value<'a>)>(occurrences.len())?;
                let kind = self.messages[entry].fields[1].kind;
                for (pair, raw) in entries.iter_mut().zip(occurrences) {
                    let entry = read(*raw)?;
                    pair.0 = match entry.member(b"key") {
                        Value::String(key) => key,
                        key => cx.to_json(&key)?,
                    };
                    pair.1 = match entry.member(b"value") {
                        Value::Undefined => self.read_value(cx, kind, Raw::default(), depth)?,
                        value => value,
                    };
                }
                Ok(Value::map(entries))
            }
            (Label::Implicit, []) => read(Raw::default()),
            (Label::Required, []) => Err(invalid("it is required")),
            (_, []) => Ok(Value::Undefined),
            // Messages are merged by concatenating them.
            (_, [_, _, ..]) if matches!(field.kind, Type::Message(_)) => {
                let mut merged = Buffer::new(cx);
                for raw in occurrences {
                    merged.extend(raw.bytes)?;
                }
                read(Raw {
                    bytes: merged.finish(),
                    ..Raw::default()
                })
            }
            (_, [.., last]) => read(*last),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "Protobuf truncates")]
    fn read_value<'a>(
        &'a self,
        cx: &Context<'a>,
        kind: Type,
        raw: Raw<'a>,
        depth: usize,
    ) -> Result<Value<'a>> {
        let (wide, narrow) = (raw.number, raw.number as u32);
        Ok(match kind {
            Type::Double => from_float(f64::from_bits(wide)),
            Type::Float => from_float(f32::from_bits(narrow).into()),
            Type::Int32 | Type::Sfixed32 => narrow.cast_signed().into(),
            Type::Int64 | Type::Sfixed64 => wide.cast_signed().into(),
            Type::Uint32 | Type::Fixed32 => narrow.into(),
            Type::Uint64 | Type::Fixed64 => wide.into(),
            Type::Sint32 => unzigzag(narrow.into()).into(),
            Type::Sint64 => unzigzag(wide).into(),
            Type::Bool => (wide != 0).into(),
            Type::String | Type::Bytes => raw.bytes.into(),
            Type::Enum(at) => match self.enums[at].names.get(&narrow.cast_signed()) {
                Some(name) => name.as_str().into(),
                None => narrow.cast_signed().into(),
            },
            Type::Message(at) => self.read_message(cx, at, raw.bytes, depth)?,
        })
    }
}

/// The occurrences of the known fields, sorted by field. A oneof keeps only its last member.
///
/// A field with another wire type than its own counts as unknown.
fn scan<'a>(cx: &Context<'a>, message: &Message, mut rest: &'a [u8]) -> Result<Vec<Raw<'a>>> {
    let mut found = Vec::new();
    // For each oneof: its last member, and where that member's occurrences start.
    let chosen = cx.allocate::<(usize, usize)>(message.oneofs)?;
    while !rest.is_empty() {
        let tag = take_varint(&mut rest)?;
        let (number, wire_type) = (tag >> 3, tag & 7);
        if !(1..1 << 29).contains(&number) {
            return Err(invalid(format_args!("invalid field number {number}")));
        }
        let raw = take_raw(cx, &mut rest, wire_type)?;
        let fields = &message.fields;
        let Ok(field) = fields.binary_search_by_key(&number, |field| field.number) else {
            continue;
        };
        let (own_type, label) = (fields[field].kind.wire_type(), fields[field].label);
        if wire_type == own_type {
            if let Label::Oneof(oneof) = label
                && chosen[oneof].0 != field
            {
                chosen[oneof] = (field, found.len());
            }
            found.push(Raw { field, ..raw });
        } else if wire_type == DELIMITED && matches!(label, Label::Repeated | Label::Packed) {
            let mut packed = raw.bytes;
            while !packed.is_empty() {
                let raw = take_raw(cx, &mut packed, own_type)?;
                found.push(Raw { field, ..raw });
            }
        }
    }
    let mut position = 0;
    found.retain(|raw| {
        position += 1;
        !matches!(message.fields[raw.field].label, Label::Oneof(at) if position <= chosen[at].1)
    });
    found.sort_by_key(|raw| raw.field);
    Ok(found)
}

fn take_raw<'a>(cx: &Context<'a>, rest: &mut &'a [u8], wire_type: u64) -> Result<Raw<'a>> {
    cx.step(1)?;
    let mut raw = Raw::default();
    match wire_type {
        VARINT => raw.number = take_varint(rest)?,
        FIXED_64 => raw.number = u64::from_le_bytes(take_array(rest)?),
        FIXED_32 => raw.number = u32::from_le_bytes(take_array(rest)?).into(),
        DELIMITED => {
            let length = take_varint(rest)?;
            raw.bytes = take(rest, length)?;
        }
        _ => return Err(invalid(format_args!("unsupported wire type {wire_type}"))),
    }
    Ok(raw)
}
