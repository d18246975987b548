//! The rule language: SQL over messages and events, compatible with EMQX 5.
//!
//! The control side compiles a statement once into a [`Rule`], which is immutable, `Send` and
//! `Sync`. [`Rule::inputs`] tells which topics, events and sources it wants; matching them is the
//! caller's job. A shard owns one [`Scratch`]. For each message it describes the [`Event`] with
//! borrowed data, calls [`Scratch::begin`], and then [`Evaluation::run`] for each rule. Actions
//! turn each [`Output`] into bytes with a [`Template`] or a [`Republish`].
//!
//! ```
//! use shard_rules::{Environment, Event, EventKind, Rule, Scratch};
//!
//! let rule = Rule::compile("hot", r#"SELECT payload.temp AS t FROM "s/+" WHERE t > 40"#)?;
//! let event = Event::Simulated {
//!     kind: EventKind::Publish,
//!     columns: br#"{"payload": "{\"temp\": 41}"}"#,
//! };
//! let environment = Environment::default();
//! let mut scratch = Scratch::new([7; 32]);
//! let mut evaluation = scratch.begin(&event, &environment);
//! let output = evaluation.run(&rule)?.next().expect("the condition holds");
//! assert_eq!(output.to_json()?, br#"{"t":41}"#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Invariants:
//!
//! - No I/O and no clock. Time and environment variables come from the [`Environment`], randomness
//!   from the seed of the [`Scratch`]. Only `jq` blocks: see [`Rule::needs_worker`].
//! - One run of a rule, with the rendering of its outputs, stays within a [`Budget`]. Other
//!   bounds are in [`limits`]. No input causes a panic.
//! - A payload is validated and indexed as JSON at most once for all rules, and only if a rule
//!   reads a path in it. Only the values that paths lead to are decoded, and a path of keys that a
//!   statement repeats is followed once.
//! - Values live in an arena that is reused, so operators and paths do not call the allocator.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "an operation names the kinds of values or events it takes and treats the rest alike"
)]

pub mod limits;

mod aliases;
mod buffer;
mod context;
mod encoding;
mod error;
mod evaluate;
mod formats;
mod from;
mod functions;
mod hook;
mod input;
mod json;
mod number;
mod operators;
mod path;
mod plan;
mod reference;
mod republish;
mod rule;
mod scratch;
mod selector;
mod suggest;
mod syntax;
mod template;
mod value;

pub use buffer::Buffer;
pub use context::Context;
pub use error::{Diagnostic, EvalError, JsonError};
pub use formats::{Formats, SchemaRef};
pub use from::Inputs;
pub use functions::{format_function_names, function_names};
pub use hook::{
    Hook, HookContext, HookInterest, HookMessage, Notification, PendingVerdict, Reply, Signal,
    Verdict,
};
pub use input::{
    Alarm, Client, Connection, Delivery, Environment, Event, EventKind, EventSet, Message,
    Variables,
};
pub use reference::reference_page;
pub use republish::{Republish, RepublishSettings, Republished, SettingError};
pub use rule::Rule;
pub use scratch::{Budget, Evaluation, Output, Outputs, Scratch};
pub use selector::{Selection, Selector};
pub use syntax::Statement;
pub use template::Template;
pub use value::{Kind, Value};
