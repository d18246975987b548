//! The payload formats that rules can call, which another crate implements.

use core::fmt::Debug;
use core::time::Duration;

use crate::{Context, EvalError, Value};

/// The schema that a call names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaRef<'a> {
    /// Its name in the registry. `None` is the built-in Sparkplug B schema.
    pub name: Option<&'a str>,
    /// The message type, which only Protobuf has.
    pub message: Option<&'a str>,
}

/// The schema registry and jq. The trait keeps their libraries out of the shards' crates.
///
/// [`Formats::decode`] and [`Formats::encode`] run on shards: they must not block, and they charge
/// their work and memory to the [`Context`].
pub trait Formats: Send + Sync + Debug {
    /// The value that `bytes` encode.
    ///
    /// # Errors
    ///
    /// [`EvalError::Schema`], [`EvalError::Format`], or the budget is used up.
    fn decode<'a>(
        &'a self,
        cx: &Context<'a>,
        schema: SchemaRef<'_>,
        bytes: &'a [u8],
    ) -> Result<Value<'a>, EvalError>;

    /// The encoding of `value`.
    ///
    /// # Errors
    ///
    /// As for [`Formats::decode`].
    fn encode<'a>(
        &'a self,
        cx: &Context<'a>,
        schema: SchemaRef<'_>,
        value: Value<'a>,
    ) -> Result<&'a [u8], EvalError>;

    /// All results of the jq `program` for the JSON text `input`, as a JSON array. It blocks.
    ///
    /// # Errors
    ///
    /// The program does not compile, fails, or exceeds `timeout` or another limit.
    fn jq(&self, program: &str, input: &[u8], timeout: Option<Duration>)
    -> Result<Vec<u8>, String>;

    /// Compiles the jq `program` without running it. It blocks for a few milliseconds.
    ///
    /// # Errors
    ///
    /// Why the program does not compile.
    fn check_jq(&self, program: &str) -> Result<(), String>;
}
