//! From values to Protobuf's wire format.

use shard_rules::{Buffer, Context, Value};

use super::{DELIMITED, FIXED_32, FIXED_64, Field, Label, Protobuf, Type};
use crate::binary::{
    Bytes, Result, deeper, expected, in_field, invalid, to_array, to_bytes, to_f32, to_f64,
    to_integer, to_map, to_text, write_varint, zigzag,
};

/// A value in the form that its wire type writes.
#[derive(Clone, Copy)]
enum Wire<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl Protobuf {
    pub(crate) fn encode<'a>(
        &self,
        cx: &Context<'a>,
        message: Option<&str>,
        value: Value<'a>,
    ) -> Result<&'a [u8]> {
        self.write_message(cx, self.position(message)?, value, 0)
    }

    fn write_message<'a>(
        &self,
        cx: &Context<'a>,
        message: usize,
        value: Value<'a>,
        depth: usize,
    ) -> Result<&'a [u8]> {
        let (message, depth) = (&self.messages[message], deeper(depth)?);
        cx.step(1 + message.fields.len() / 8)?;
        let mut values = vec![Value::Undefined; message.fields.len()];
        for &(key, value) in to_map(value)? {
            cx.step(1)?;
            let name = || String::from_utf8_lossy(key);
            let at = message.by_name.get(key);
            values[*at.ok_or_else(|| invalid(format_args!("unknown field `{}`", name())))?] = value;
        }
        let chosen = cx.allocate::<bool>(message.oneofs)?;
        let mut out = Buffer::new(cx);
        for (field, value) in message.fields.iter().zip(values) {
            let written = match (field.label, value) {
                (Label::Required, Value::Undefined | Value::Null) => Err(invalid("it is required")),
                (_, Value::Undefined | Value::Null) => Ok(()),
                (Label::Oneof(at), _) if core::mem::replace(&mut chosen[at], true) => {
                    Err(invalid("another member of its oneof is set"))
                }
                _ => self.write_field(cx, &mut out, field, value, depth),
            };
            written.map_err(in_field(&field.name))?;
        }
        Ok(out.finish())
    }

    fn write_field<'a>(
        &self,
        cx: &Context<'a>,
        out: &mut Bytes<'_, 'a>,
        field: &Field,
        value: Value<'a>,
        depth: usize,
    ) -> Result<()> {
        let wire = |value| self.to_wire(cx, field.kind, value, depth);
        let own_type = field.kind.wire_type();
        let mut write = |wire_type, wire| {
            write_varint(out, (field.number << 3) | wire_type)?;
            write_wire(out, wire_type, wire)
        };
        match field.label {
            Label::Packed => {
                let mut packed = Buffer::new(cx);
                for item in to_array(value)? {
                    write_wire(&mut packed, own_type, wire(*item)?)?;
                }
                match packed.finish() {
                    [] => Ok(()),
                    bytes => write(DELIMITED, Wire::Bytes(bytes)),
                }
            }
            Label::Repeated => {
                let mut items = to_array(value)?.iter();
                items.try_for_each(|item| write(own_type, wire(*item)?))
            }
            Label::Map(entry) => to_map(value)?.iter().try_for_each(|&(key, value)| {
                let key = match self.messages[entry].fields[0].kind {
                    Type::String => key.into(),
                    _ => cx.parse_json(key)?,
                };
                let entry = cx.copy(&[(&b"key"[..], key), (&b"value"[..], value)])?;
                write(DELIMITED, wire(Value::Map(entry))?)
            }),
            label => match wire(value)? {
                Wire::Number(0) | Wire::Bytes([]) if label == Label::Implicit => Ok(()),
                wire => write(own_type, wire),
            },
        }
    }

    fn to_wire<'a>(
        &self,
        cx: &Context<'a>,
        kind: Type,
        value: Value<'a>,
        depth: usize,
    ) -> Result<Wire<'a>> {
        cx.step(1)?;
        let signed = |number: i32| i64::from(number).cast_unsigned();
        Ok(Wire::Number(match (kind, value) {
            (Type::Double, _) => to_f64(value)?.to_bits(),
            (Type::Float, _) => to_f32(value)?.to_bits().into(),
            (Type::Enum(at), Value::String(name)) => {
                let text = || String::from_utf8_lossy(name);
                let unknown = || invalid(format_args!("unknown enum value `{}`", text()));
                signed(*self.enums[at].numbers.get(name).ok_or_else(unknown)?)
            }
            (Type::Int32 | Type::Sfixed32 | Type::Enum(_), _) => signed(to_integer(value)?),
            (Type::Int64 | Type::Sfixed64, _) => to_integer::<i64>(value)?.cast_unsigned(),
            (Type::Uint32 | Type::Fixed32, _) => to_integer::<u32>(value)?.into(),
            (Type::Uint64 | Type::Fixed64, _) => to_integer(value)?,
            (Type::Sint32, _) => zigzag(to_integer::<i32>(value)?.into()),
            (Type::Sint64, _) => zigzag(to_integer(value)?),
            (Type::Bool, Value::Bool(flag)) => flag.into(),
            (Type::Bool, Value::Integer(flag @ (0 | 1))) => (flag == 1).into(),
            (Type::Bool, _) => return Err(expected("a boolean", value)),
            (Type::String, _) => return Ok(Wire::Bytes(to_text(value)?.as_bytes())),
            (Type::Bytes, _) => return to_bytes(value).map(Wire::Bytes),
            (Type::Message(at), _) => {
                return self.write_message(cx, at, value, depth).map(Wire::Bytes);
            }
        }))
    }
}

fn write_wire(out: &mut Bytes<'_, '_>, wire_type: u64, wire: Wire<'_>) -> Result<()> {
    match (wire, wire_type) {
        (Wire::Number(number), FIXED_64) => out.extend(&number.to_le_bytes()),
        (Wire::Number(number), FIXED_32) => out.extend(&number.to_le_bytes()[..4]),
        (Wire::Number(number), _) => write_varint(out, number),
        (Wire::Bytes(bytes), _) => {
            write_varint(out, bytes.len() as u64)?;
            out.extend(bytes)
        }
    }
}
