//! From Avro's binary encoding to values.

use shard_rules::{Buffer, Context, Value};

use super::{Avro, Type};
use crate::binary::{
    Result, deeper, from_float, in_field, invalid, take, take_array, take_varint, to_integer,
    unzigzag,
};

impl Avro {
    pub(crate) fn decode<'a>(&'a self, cx: &Context<'a>, mut rest: &'a [u8]) -> Result<Value<'a>> {
        let value = self.read(cx, 0, &mut rest, 0)?;
        match rest.len() {
            0 => Ok(value),
            count => Err(invalid(format_args!("{count} byte(s) follow the value"))),
        }
    }

    fn read<'a>(
        &'a self,
        cx: &Context<'a>,
        kind: usize,
        rest: &mut &'a [u8],
        depth: usize,
    ) -> Result<Value<'a>> {
        // This also bounds arrays whose items take no bytes.
        cx.step(1)?;
        Ok(match &self.types[kind] {
            Type::Null => Value::Null,
            Type::Boolean => match take_array(rest)? {
                [flag @ (0 | 1)] => (flag == 1).into(),
                [other] => return Err(invalid(format_args!("{other} is not a boolean"))),
            },
            Type::Int => to_integer::<i32>(long(rest)?.into())?.into(),
            Type::Long => long(rest)?.into(),
            Type::Float => from_float(f32::from_le_bytes(take_array(rest)?).into()),
            Type::Double => from_float(f64::from_le_bytes(take_array(rest)?)),
            Type::Bytes | Type::String => bytes(rest)?.into(),
            Type::Fixed(size) => take(rest, *size as u64)?.into(),
            Type::Enum(symbols) => choose(symbols, rest)?.as_str().into(),
            Type::Union(variants) => self.read(cx, *choose(variants, rest)?, rest, depth)?,
            Type::Array(item) => {
                let read = |rest: &mut &'a [u8]| self.read(cx, *item, rest, deeper(depth)?);
                Value::Array(blocks(cx, rest, read)?)
            }
            Type::Map(item) => Value::map(blocks(cx, rest, |rest| {
                Ok((bytes(rest)?, self.read(cx, *item, rest, deeper(depth)?)?))
            })?),
            Type::Record(fields) => {
                let entries = cx.allocate::<(&[u8], Value<'a>)>(fields.len())?;
                for (entry, field) in entries.iter_mut().zip(fields) {
                    let value = self.read(cx, field.kind, rest, deeper(depth)?);
                    *entry = (field.name.as_bytes(), value.map_err(in_field(&field.name))?);
                }
                Value::map(entries)
            }
        })
    }
}

/// The items of an array or a map. Memory is taken per item, never by a block's count.
fn blocks<'a, T: Copy + Default>(
    cx: &Context<'a>,
    rest: &mut &'a [u8],
    read: impl Fn(&mut &'a [u8]) -> Result<T>,
) -> Result<&'a mut [T]> {
    let mut items = Buffer::new(cx);
    loop {
        let count = long(rest)?;
        if count == 0 {
            return Ok(items.finish());
        }
        if count < 0 {
            // The block's size in bytes.
            long(rest)?;
        }
        for _ in 0..count.unsigned_abs() {
            items.push(read(rest)?)?;
        }
    }
}

fn long(rest: &mut &[u8]) -> Result<i64> {
    take_varint(rest).map(unzigzag)
}

fn bytes<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = u64::try_from(long(rest)?).map_err(|_| invalid("a length is negative"))?;
    take(rest, length)
}

/// Reads the index of a union branch or an enum symbol, and returns that element.
fn choose<'s, T>(choices: &'s [T], rest: &mut &[u8]) -> Result<&'s T> {
    let index = long(rest)?;
    let chosen = usize::try_from(index).ok().and_then(|at| choices.get(at));
    chosen.ok_or_else(|| invalid(format_args!("the union or enum has no index {index}")))
}
