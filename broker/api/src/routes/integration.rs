//! Data integration: SQL rules, schemas and bridges.

pub(crate) mod bridges;
pub(crate) mod dead_letters;
pub(crate) mod rule_engine;
pub(crate) mod schema_registry;
