//! The benchmark's plugin.

use std::sync::Arc;

use shard_plugins::{Plugin, PluginSettings};
use shard_rules::{Hook, HookInterest};

/// Reads the payload, and passes the message on.
const GUEST: &str = r#"(module
    (import "skein" "read" (func $read (param i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "on_publish") (result i32)
        (drop (call $read (i32.const 5) (i32.const 0) (i32.const 1024)))
        (i32.const 0)))"#;

/// A plugin with a publish hook for `filter`.
pub(super) fn hook(filter: &str) -> Arc<dyn Hook> {
    let settings = PluginSettings {
        interest: HookInterest {
            publish: vec![filter.try_into().expect("it is valid")],
            ..HookInterest::default()
        },
        fuel: 1_000_000,
        memory_bytes: 1 << 20,
        ..PluginSettings::default()
    };
    let module = wat::parse_str(GUEST).expect("it is valid");
    Arc::new(Plugin::start(&module, settings, 2).expect("it starts"))
}
