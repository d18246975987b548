//! Random values and environment variables.

use rand::RngExt;

use super::{Call, Function, Group, function};
use crate::Value;
use crate::error::Result;

pub(super) const GROUP: Group = Group {
    title: "Random values and the environment",
    introduction: "Random values are not suitable for cryptography.",
    functions: FUNCTIONS,
};

const FUNCTIONS: &[Function] = &[
    function(
        "random()",
        "A float from 0 up to, but not including, 1.",
        "random() < 1",
        |call| Ok(Value::Float(call.cx.random.borrow_mut().random())),
    ),
    function("uuid_v4()", "A random UUID.", "strlen(uuid_v4())", |call| {
        uuid(call, "-")
    }),
    function(
        "uuid_v4_no_hyphen()",
        "A random UUID without hyphens.",
        "strlen(uuid_v4_no_hyphen())",
        |call| uuid(call, ""),
    ),
    function(
        "getenv(name)",
        "The environment variable `SKEINVAR_<name>`, or else `EMQXVAR_<name>`, or else `''`. No \
         other variable can be read.",
        "getenv('SITE')",
        getenv,
    ),
];

/// A UUID of version 4 and variant 2 (RFC 9562 section 5.4).
fn uuid<'a>(call: &Call<'a>, hyphen: &str) -> Result<Value<'a>> {
    let mut bytes: [u8; 16] = call.cx.random.borrow_mut().random();
    bytes[6] = 0x40 | (bytes[6] & 0x0f);
    bytes[8] = 0x80 | (bytes[8] & 0x3f);
    call.cx.step(bytes.len())?;
    let mut text = call.buffer();
    for (at, byte) in bytes.into_iter().enumerate() {
        let before = if matches!(at, 4 | 6 | 8 | 10) {
            hyphen
        } else {
            ""
        };
        write!(text, "{before}{byte:02x}")?;
    }
    Ok(text.into())
}

fn getenv<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let value = call.cx.environment.variables.value(call.text(0)?);
    Ok(value.unwrap_or_default().into())
}
