//! `plugin_call`: the functions that plugins add.

use super::{Call, Function, function};
use crate::error::Result;
use crate::{EvalError, Value};

/// It is in no group of the reference, because its example needs a plugin.
pub(super) static PLUGIN_CALL: Function = function(
    "plugin_call(function[, argument, ...])",
    "The result of a function of a running plugin.",
    "plugin_call('decode_meter', payload)",
    plugin_call,
);

fn plugin_call<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let (name, arguments) = (call.text(0)?, &call.arguments[1..]);
    let mut hooks = call.cx.environment.hooks.iter();
    hooks
        .find_map(|hook| hook.call(call.cx, name, arguments))
        .unwrap_or_else(|| {
            let name = &name[..name.floor_char_boundary(64)];
            let problem = format!("plugin_call: no running plugin has the function `{name}`");
            Err(EvalError::Format(problem.into()))
        })
}
