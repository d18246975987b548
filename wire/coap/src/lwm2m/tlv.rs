//! The TLV format, section 7.4.3 of the `LwM2M` 1.1 core specification.

use super::{Objects, Path, PayloadError, Record, Type, Value, push};

const OBJECT_INSTANCE: u8 = 0x00;
const RESOURCE_INSTANCE: u8 = 0x40;
const MULTIPLE_RESOURCE: u8 = 0x80;
const RESOURCE: u8 = 0xc0;

pub(super) fn decode(
    base: Path,
    payload: &[u8],
    objects: &Objects,
) -> Result<Vec<Record>, PayloadError> {
    let mut records = Vec::new();
    read(base, 0, payload, objects, &mut records)?;
    Ok(records)
}

/// Reads the entries in a container at depth `outer`. Each recursion increases the depth, which is at most three.
fn read(
    base: Path,
    outer: usize,
    mut rest: &[u8],
    objects: &Objects,
    records: &mut Vec<Record>,
) -> Result<(), PayloadError> {
    while let Some(&head) = rest.split_off_first() {
        let id = unsigned(take(&mut rest, if head & 0x20 == 0 { 1 } else { 2 })?);
        let length = match (head >> 3) & 3 {
            0 => (head & 7).into(),
            count => unsigned(take(&mut rest, count.into())?),
        };
        let bytes = take(&mut rest, length)?;
        let parent_depth = match head & 0xc0 {
            OBJECT_INSTANCE => 1,
            RESOURCE_INSTANCE => 3,
            _ => 2,
        };
        let fits = parent_depth >= outer && parent_depth <= base.ids().len();
        let path = u16::try_from(id)
            .ok()
            .filter(|_| fits)
            .and_then(|id| base.prefix(parent_depth).child(id));
        let path = path.ok_or(PayloadError::Malformed("a TLV entry is at the wrong level"))?;
        if matches!(head & 0xc0, OBJECT_INSTANCE | MULTIPLE_RESOURCE) {
            read(path, parent_depth + 1, bytes, objects, records)?;
        } else {
            let kind = objects.type_of(path).unwrap_or(Type::Opaque);
            let value = value(kind, bytes).ok_or(PayloadError::Value(path, kind))?;
            push(records, Record::new(path, value))?;
        }
    }
    Ok(())
}

fn take<'a>(rest: &mut &'a [u8], count: u64) -> Result<&'a [u8], PayloadError> {
    let taken = usize::try_from(count)
        .ok()
        .and_then(|count| rest.split_off(..count));
    taken.ok_or(PayloadError::Malformed("a TLV entry is truncated"))
}

fn unsigned(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

fn value(kind: Type, bytes: &[u8]) -> Option<Value> {
    Some(match (kind, bytes) {
        (Type::String, _) => Value::String(str::from_utf8(bytes).ok()?.to_owned()),
        (Type::Opaque, _) => Value::Opaque(bytes.to_vec()),
        (Type::Integer | Type::Time, [first, rest @ ..]) if rest.len() < 8 => {
            let sign = i64::from(first.cast_signed());
            Value::Integer(
                rest.iter()
                    .fold(sign, |sum, byte| (sum << 8) | i64::from(*byte)),
            )
        }
        (Type::Unsigned, [_, rest @ ..]) if rest.len() < 8 => Value::Unsigned(unsigned(bytes)),
        // Through decimal text, so that 21.1 in single precision does not become 21.100000381.
        (Type::Float, &[a, b, c, d]) => {
            Value::Float(f32::from_be_bytes([a, b, c, d]).to_string().parse().ok()?)
        }
        (Type::Float, _) => Value::Float(f64::from_be_bytes(bytes.try_into().ok()?)),
        (Type::Boolean, &[flag @ (0 | 1)]) => Value::Boolean(flag == 1),
        (Type::ObjectLink, &[a, b, c, d]) => {
            Value::ObjectLink(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
        }
        _ => return None,
    })
}

/// The outermost entries are instances for an object, and resources for an instance or resource.
pub(super) fn encode(base: Path, records: &[Record]) -> Result<Vec<u8>, PayloadError> {
    let level = match base.ids().len() {
        0 => return Err(PayloadError::Path(base.to_string())),
        1 => 1,
        2 | 3 => 2,
        _ => 3,
    };
    let mut sorted = records.iter().collect::<Vec<_>>();
    sorted.sort_by_key(|record| record.path);
    write(level, &sorted)
}

/// Writes one entry for each distinct id at index `level` of the paths.
fn write(level: usize, records: &[&Record]) -> Result<Vec<u8>, PayloadError> {
    let mut out = Vec::new();
    let id = |record: &Record| record.path.ids().get(level).copied();
    for group in records.chunk_by(|a, b| id(a) == id(b)) {
        let id = group.first().and_then(|first| id(first));
        let id = id.ok_or(PayloadError::Malformed("a resource has two values"))?;
        let (kind, body) = match (level, group) {
            (1, _) => (OBJECT_INSTANCE, write(2, group)?),
            (2, [one]) if one.path.ids().len() == 3 => (RESOURCE, bytes(&one.value)),
            (3, [one]) => (RESOURCE_INSTANCE, bytes(&one.value)),
            _ => (MULTIPLE_RESOURCE, write(level + 1, group)?),
        };
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX).to_be_bytes();
        let (length_bits, length) = match &length {
            [0, 0, 0, short @ 0..8] => (*short, &[][..]),
            [0, 0, 0, rest @ ..] => (0x08, &rest[..]),
            [0, 0, rest @ ..] => (0x10, &rest[..]),
            [0, rest @ ..] => (0x18, &rest[..]),
            _ => return Err(PayloadError::Malformed("a TLV entry exceeds 16 MiB")),
        };
        match id.to_be_bytes() {
            [0, low] => out.extend([kind | length_bits, low]),
            [high, low] => out.extend([kind | 0x20 | length_bits, high, low]),
        }
        out.extend(length);
        out.extend(body);
    }
    Ok(out)
}

/// The shortest form of a value.
fn bytes(value: &Value) -> Vec<u8> {
    let shortest = |full: [u8; 8], kind| {
        let mut forms = [7, 6, 4]
            .into_iter()
            .map(|skipped| full.split_at(skipped).1);
        let fits = |form: &&[u8]| self::value(kind, form).as_ref() == Some(value);
        forms.find(fits).unwrap_or(&full).to_vec()
    };
    match value {
        Value::String(text) => text.clone().into_bytes(),
        Value::Opaque(bytes) => bytes.clone(),
        Value::Integer(number) => shortest(number.to_be_bytes(), Type::Integer),
        Value::Unsigned(number) => shortest(number.to_be_bytes(), Type::Unsigned),
        Value::Float(number) => {
            #[expect(
                clippy::cast_possible_truncation,
                reason = "used only if nothing is lost"
            )]
            let single = *number as f32;
            let is_exact = f64::from(single).to_bits() == number.to_bits();
            if is_exact && self::value(Type::Float, &single.to_be_bytes()).as_ref() == Some(value) {
                single.to_be_bytes().to_vec()
            } else {
                number.to_be_bytes().to_vec()
            }
        }
        Value::Boolean(flag) => vec![u8::from(*flag)],
        Value::ObjectLink(object, instance) => {
            [object.to_be_bytes(), instance.to_be_bytes()].concat()
        }
    }
}
