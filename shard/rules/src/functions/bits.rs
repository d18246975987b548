//! Functions on the bits of integers and of binary data.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;

pub(super) const GROUP: Group = Group {
    title: "Bits",
    introduction: "Bitwise operations treat integers as signed, in two's complement.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function("bitand(x, y)", "Bitwise AND.", "bitand(12, 10)", |call| {
        Ok(Value::Integer(call.integer(0)? & call.integer(1)?))
    }),
    function("bitor(x, y)", "Bitwise OR.", "bitor(12, 10)", |call| {
        Ok(Value::Integer(call.integer(0)? | call.integer(1)?))
    }),
    function(
        "bitxor(x, y)",
        "Bitwise exclusive OR.",
        "bitxor(12, 10)",
        |call| Ok(Value::Integer(call.integer(0)? ^ call.integer(1)?)),
    ),
    function("bitnot(x)", "Bitwise NOT.", "bitnot(12)", |call| {
        Ok(Value::Integer(!call.integer(0)?))
    }),
    function("bitsl(x, bits)", "Shifts left.", "bitsl(3, 4)", |call| {
        shift(call, call.integer(1)?)
    }),
    function(
        "bitsr(x, bits)",
        "Shifts right and keeps the sign.",
        "bitsr(-48, 4)",
        |call| shift(call, call.integer(1)?.saturating_neg()),
    ),
    function(
        "bytesize(data)",
        "The number of bytes.",
        "bytesize('25 °C')",
        |call| Ok(Value::count(call.bytes(0)?.len())),
    ),
    function(
        "bitsize(data)",
        "The number of bits.",
        "bitsize('ab')",
        |call| Ok(Value::count(8 * call.bytes(0)?.len())),
    ),
    function(
        "subbits(data, [start, ]length[, type[, sign[, order]]])",
        "At most `length` bits from bit `start` (1) on; undefined if that is past the end. \
         `type` is `'integer'` (up to 127 bits), `'float'` (16, 32 or 64) or `'bits'` (whole \
         bytes), `sign` is `'unsigned'` or `'signed'`, and `order` is `'big'` or `'little'`.",
        "subbits(hexstr2bin('01FF38'), 9, 16, 'integer', 'signed')",
        subbits,
    ),
];

/// Shifts left by `bits`, or right if that is negative.
fn shift<'a>(call: &Call<'a>, bits: i128) -> Result<Value<'a>> {
    let number = call.integer(0)?;
    let distance = bits.unsigned_abs().min(127);
    if bits < 0 {
        return Ok(Value::Integer(number >> distance));
    }
    let shifted = number << distance;
    if shifted >> distance != number || number != 0 && bits > 127 {
        return Err(call.invalid("integer overflow"));
    }
    Ok(Value::Integer(shifted))
}

fn subbits<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let data = call.bytes(0)?;
    let (start, length) = if call.has(2) {
        (call.position(1)?, call.size(2)?)
    } else {
        (0, call.size(1)?)
    };
    let kind = call.choice(3, "'integer', 'float' or 'bits'")?;
    let is_signed = call.choice(4, "'unsigned' or 'signed'")? == "signed";
    let is_little = call.choice(5, "'big' or 'little'")? == "little";
    if start >= 8 * data.len() {
        return Ok(Value::Undefined);
    }
    let length = length.min(8 * data.len() - start);
    // The bits in groups of eight, of which the last may be shorter, each with its width.
    let groups = (0..length).step_by(8).map(|offset| {
        let (at, width) = (start + offset, (length - offset).min(8));
        let next = data.get(at / 8 + 1).copied().unwrap_or(0);
        let [byte, _] = (u16::from_be_bytes([data[at / 8], next]) << (at % 8)).to_be_bytes();
        (byte >> (8 - width), width)
    });
    if kind == "bits" {
        if length % 8 != 0 {
            return Err(call.invalid("'bits' needs a length that is a multiple of 8"));
        }
        let mut bytes = call.buffer();
        groups
            .into_iter()
            .try_for_each(|(byte, _)| bytes.push(byte))?;
        return Ok(bytes.into());
    }
    if length > 127 {
        return Err(call.invalid("a number has at most 127 bits"));
    }
    let append = |number: i128, (byte, width): (u8, usize)| (number << width) | i128::from(byte);
    let number = if is_little {
        groups.rev().fold(0, append)
    } else {
        groups.fold(0, append)
    };
    match kind {
        "float" => float(call, number.to_le_bytes(), length),
        _ if is_signed && length > 0 => {
            Ok(Value::Integer(number << (128 - length) >> (128 - length)))
        }
        _ => Ok(Value::Integer(number)),
    }
}

/// The IEEE 754 number in the first `length` bits of the little-endian `bytes`.
fn float<'a>(call: &Call<'a>, bytes: [u8; 16], length: usize) -> Result<Value<'a>> {
    call.float(match length {
        16 => half(u16::from_le_bytes([bytes[0], bytes[1]])),
        32 => f32::from_le_bytes(core::array::from_fn(|at| bytes[at])).into(),
        64 => f64::from_le_bytes(core::array::from_fn(|at| bytes[at])),
        _ => return Err(call.invalid("a float has 16, 32 or 64 bits")),
    })
}

/// Decodes an IEEE 754 half-precision float.
fn half(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match i32::from((bits >> 10) & 0x1f) {
        0 => fraction * 2_f64.powi(-24),
        31 => f64::NAN,
        exponent => (1024.0 + fraction) * 2_f64.powi(exponent - 25),
    };
    if bits >> 15 == 0 {
        magnitude
    } else {
        -magnitude
    }
}
