//! Payload formats for rules: the schema registry, Sparkplug B and jq.
//!
//! The control side compiles a [`Registry`], and rules call it through [`shard_rules::Formats`].
//!
//! - Libraries parse the schemas. Protobuf and Avro data is read and written here, directly from
//!   and to the values of rules, so that every element is charged to the rule's budget.
//! - A schema never loads anything from a file or from the network.
//! - A [`SchemaCompiler`] test-compiles a schema in a child process before it compiles it in this one.
//! - jq cannot be bounded inside a process, so it runs in the child processes of a [`JqPool`].

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "an operation names the kinds of values it takes and treats the rest alike"
)]

pub mod limits;

mod avro;
mod binary;
mod child;
mod compiler;
mod files;
mod jq;
mod json_schema;
mod protobuf;
mod registry;

pub use child::{limit_worker_memory, pin_worker_executable};
pub use compiler::{CompiledSchema, SchemaCompiler, SchemaOrigin, run_schema_worker};
pub use jq::{JqPool, run_jq_worker};
pub use registry::{Error, Registry};
