//! `rule_engine` and `schema_registry`.

use crate::Documents;
use crate::field::section;
use crate::value::{ByteCount, Interval, Limit};

section! {
    /// SQL rules over messages and events.
    pub struct RuleEngineConfig {
        /// A rule: `sql`, `actions`, `enable`, `description` and `metadata`. See [Rules](rules.md).
        rules: Documents,
        /// Skip messages below `$SYS/`, even if a rule's `FROM` matches them.
        ignore_sys_message: bool = "true",
        /// Time limit of a `jq` call that does not give its own.
        jq_function_default_timeout: Interval = "10s"; in "1ms..10m",
        /// Maximum size of each rule's dead-letter queue on each node. Beyond it, the oldest inputs are dropped.
        max_dead_letter_bytes: ByteCount = "256MB"; in "1KB..1024GB",
        /// How long an input stays in a rule's dead-letter queue.
        dead_letter_ttl: Limit<Interval> = "14d"; in "1s..infinity",
    }
}

section! {
    /// Payload schemas for rules.
    pub struct SchemaRegistryConfig {
        /// A schema: `type` (`protobuf`, `avro` or `json`), `source`, `description`, and the `files` that it imports, each with `name` and `source`.
        schemas: Documents,
    }
}
