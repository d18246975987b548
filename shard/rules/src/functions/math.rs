//! Mathematical functions.

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;
use crate::operators::{Arithmetic, equal, negate};

pub(super) const GROUP: Group = Group {
    title: "Mathematics",
    introduction: "Results are floats unless stated otherwise, and angles are in radians. An \
        argument outside of a function's domain is an error.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "div(x, y)",
        "The integer quotient of two integers, rounded toward zero. Also an operator.",
        "div(-7, 2)",
        |call| Arithmetic::Quotient.apply(call.cx, call.value(0), call.value(1)),
    ),
    function(
        "mod(x, y)",
        "The integer remainder, with the sign of `x`. Also an operator.",
        "mod(-7, 2)",
        |call| Arithmetic::Remainder.apply(call.cx, call.value(0), call.value(1)),
    ),
    function(
        "eq(x, y)",
        "Whether two values are equal. Unlike `=`, it does not convert strings.",
        "eq(1, 1.0)",
        |call| equal(call.cx, &call.value(0), &call.value(1)).map(Value::Bool),
    ),
    function(
        "abs(x)",
        "The absolute value, of the same type.",
        "abs(-3)",
        abs,
    ),
    function("ceil(x)", "Rounds up to an integer.", "ceil(1.2)", |call| {
        to_integer(call, call.value(0), f64::ceil)
    }),
    function(
        "floor(x)",
        "Rounds down to an integer.",
        "floor(-1.2)",
        |call| to_integer(call, call.value(0), f64::floor),
    ),
    function(
        "round(x)",
        "Rounds to the nearest integer, and a half away from zero.",
        "round(2.5)",
        |call| to_integer(call, call.value(0), f64::round),
    ),
    function(
        "fmod(x, y)",
        "The remainder of `x / y`, with the sign of `x`.",
        "fmod(7.5, 2)",
        |call| call.float(call.number(0)? % call.number(1)?),
    ),
    function(
        "power(x, y)",
        "`x` to the power of `y`.",
        "power(2, 10)",
        |call| call.float(call.number(0)?.powf(call.number(1)?)),
    ),
    function("sqrt(x)", "Square root.", "sqrt(16)", |call| {
        call.float(call.number(0)?.sqrt())
    }),
    function("exp(x)", "e to the power of `x`.", "exp(0)", |call| {
        call.float(call.number(0)?.exp())
    }),
    function("log(x)", "Natural logarithm.", "log(1)", |call| {
        call.float(call.number(0)?.ln())
    }),
    function("log2(x)", "Base-2 logarithm.", "log2(1024)", |call| {
        call.float(call.number(0)?.log2())
    }),
    function("log10(x)", "Base-10 logarithm.", "log10(100)", |call| {
        call.float(call.number(0)?.log10())
    }),
    function("sin(x)", "Sine.", "sin(0)", |call| {
        call.float(call.number(0)?.sin())
    }),
    function("cos(x)", "Cosine.", "cos(0)", |call| {
        call.float(call.number(0)?.cos())
    }),
    function("tan(x)", "Tangent.", "tan(0)", |call| {
        call.float(call.number(0)?.tan())
    }),
    function("asin(x)", "Arcsine.", "asin(0)", |call| {
        call.float(call.number(0)?.asin())
    }),
    function("acos(x)", "Arccosine.", "acos(1)", |call| {
        call.float(call.number(0)?.acos())
    }),
    function("atan(x)", "Arctangent.", "atan(0)", |call| {
        call.float(call.number(0)?.atan())
    }),
    function("sinh(x)", "Hyperbolic sine.", "sinh(0)", |call| {
        call.float(call.number(0)?.sinh())
    }),
    function("cosh(x)", "Hyperbolic cosine.", "cosh(0)", |call| {
        call.float(call.number(0)?.cosh())
    }),
    function("tanh(x)", "Hyperbolic tangent.", "tanh(0)", |call| {
        call.float(call.number(0)?.tanh())
    }),
    function("asinh(x)", "Inverse hyperbolic sine.", "asinh(0)", |call| {
        call.float(call.number(0)?.asinh())
    }),
    function(
        "acosh(x)",
        "Inverse hyperbolic cosine.",
        "acosh(1)",
        |call| call.float(call.number(0)?.acosh()),
    ),
    function(
        "atanh(x)",
        "Inverse hyperbolic tangent.",
        "atanh(0)",
        |call| call.float(call.number(0)?.atanh()),
    ),
];

fn abs<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    if call.number(0)?.is_sign_negative() {
        negate(call.value(0))
    } else {
        Ok(call.value(0))
    }
}

/// `value`, which stands for the first argument, as an integer.
pub(super) fn to_integer<'a>(
    call: &Call<'a>,
    value: Value<'a>,
    round: fn(f64) -> f64,
) -> Result<Value<'a>> {
    match value {
        Value::Integer(_) => Ok(value),
        Value::Float(number) => {
            Value::truncated(round(number)).ok_or_else(|| call.invalid("integer overflow"))
        }
        _ => Err(call.wrong(0, "a number")),
    }
}
