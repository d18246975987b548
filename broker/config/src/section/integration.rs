//! `rule_engine` and `schema_registry`.

use crate::Documents;
use crate::field::section;
use crate::value::Interval;

section! {
    /// SQL rules over messages and events.
    pub struct RuleEngineConfig {
        /// A rule: `sql`, `actions`, `enable`, `description` and `metadata`. See [Rules](rules.md).
        rules: Documents,
        /// Skip messages below `$SYS/`, even if a rule's `FROM` matches them.
        ignore_sys_message: bool = "true",
        /// Time limit of a `jq` call that does not give its own.
        jq_function_default_timeout: Interval = "10s"; in "1ms..10m",
    }
}

section! {
    /// Payload schemas for rules.
    pub struct SchemaRegistryConfig {
        /// A schema: `type` (`protobuf`, `avro` or `json`), `source` and `description`.
        schemas: Documents,
    }
}
