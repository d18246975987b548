//! From values to Avro's binary encoding.

use shard_rules::{Buffer, Context, EvalError, Value};

use super::{Avro, DefaultValue, Type};
use crate::binary::{
    Bytes, Result, deeper, expected, in_field, invalid, to_array, to_bytes, to_f32, to_f64,
    to_integer, to_map, to_text, write_varint, zigzag,
};

/// Steps for a branch of a union that does not fit.
const MISMATCH_COST: usize = 8;

impl Avro {
    pub(crate) fn encode<'a>(&'a self, cx: &Context<'a>, value: Value<'a>) -> Result<&'a [u8]> {
        let mut out = Buffer::new(cx);
        self.write(cx, &mut out, 0, value, 0)?;
        Ok(out.finish())
    }

    fn write<'a>(
        &'a self,
        cx: &Context<'a>,
        out: &mut Bytes<'_, 'a>,
        kind: usize,
        value: Value<'a>,
        depth: usize,
    ) -> Result<()> {
        cx.step(1)?;
        if let Value::String(bytes) = value {
            cx.read(bytes.len())?;
        }
        match (&self.types[kind], value) {
            (Type::Null, Value::Null | Value::Undefined) => Ok(()),
            (Type::Null, _) => Err(expected("null", value)),
            (Type::Boolean, Value::Bool(flag)) => out.push(flag.into()),
            (Type::Boolean, _) => Err(expected("a boolean", value)),
            (Type::Int, _) => write_varint(out, zigzag(to_integer::<i32>(value)?.into())),
            (Type::Long, _) => write_varint(out, zigzag(to_integer(value)?)),
            (Type::Float, _) => out.extend(&to_f32(value)?.to_le_bytes()),
            (Type::Double, _) => out.extend(&to_f64(value)?.to_le_bytes()),
            (Type::Bytes, _) => write_bytes(out, to_bytes(value)?),
            (Type::String, _) => write_bytes(out, to_text(value)?.as_bytes()),
            (Type::Fixed(size), Value::String(bytes)) if bytes.len() == *size => out.extend(bytes),
            (Type::Fixed(size), _) => Err(expected(&format!("a string of {size} bytes"), value)),
            (Type::Enum(symbols), _) => {
                cx.step(symbols.len() / 4)?;
                let text = to_text(value)?;
                let unknown = || invalid(format_args!("unknown enum symbol `{text}`"));
                let at = symbols.iter().position(|symbol| symbol == text);
                write_count(out, at.ok_or_else(unknown)?)
            }
            (Type::Union(variants), _) => self.write_union(cx, out, variants, value, depth),
            (Type::Array(item), _) => write_block(out, to_array(value)?, |out, value| {
                self.write(cx, out, *item, *value, deeper(depth)?)
            }),
            (Type::Map(item), _) => write_block(out, to_map(value)?, |out, (key, value)| {
                write_bytes(out, key)?;
                self.write(cx, out, *item, *value, deeper(depth)?)
            }),
            (Type::Record(fields), _) => {
                to_map(value)?;
                fields.iter().try_for_each(|field| {
                    let value = match (value.member(field.name.as_bytes()), &field.default) {
                        (Value::Undefined, Some(DefaultValue::Json(text))) => {
                            cx.parse_json(text.as_bytes())?
                        }
                        (Value::Undefined, Some(DefaultValue::Bytes(bytes))) => {
                            Value::String(bytes)
                        }
                        (given, _) => given,
                    };
                    let written = self.write(cx, out, field.kind, value, deeper(depth)?);
                    written.map_err(in_field(&field.name))
                })
            }
        }
    }

    /// Writes the first branch that fits.
    fn write_union<'a>(
        &'a self,
        cx: &Context<'a>,
        out: &mut Bytes<'_, 'a>,
        variants: &[usize],
        value: Value<'a>,
        depth: usize,
    ) -> Result<()> {
        let mut error = None;
        let start = out.position();
        for (at, &variant) in variants.iter().enumerate() {
            let is_null = matches!(self.types[variant], Type::Null);
            if is_null != matches!(value, Value::Null | Value::Undefined) {
                cx.step(1)?;
                continue;
            }
            write_count(out, at)?;
            match self.write(cx, out, variant, value, depth) {
                Err(mismatch @ EvalError::Format(_)) => error = Some(mismatch),
                result => return result,
            }
            cx.step(MISMATCH_COST)?;
            out.truncate(start);
        }
        Err(error.unwrap_or_else(|| expected("a branch of the union", value)))
    }
}

fn write_block<'c, 'a, T>(
    out: &mut Bytes<'c, 'a>,
    items: &[T],
    write: impl Fn(&mut Bytes<'c, 'a>, &T) -> Result<()>,
) -> Result<()> {
    if !items.is_empty() {
        write_count(out, items.len())?;
        items.iter().try_for_each(|item| write(out, item))?;
    }
    out.push(0)
}

fn write_count(out: &mut Bytes<'_, '_>, count: usize) -> Result<()> {
    write_varint(out, 2 * count as u64)
}

fn write_bytes(out: &mut Bytes<'_, '_>, bytes: &[u8]) -> Result<()> {
    write_count(out, bytes.len())?;
    out.extend(bytes)
}
