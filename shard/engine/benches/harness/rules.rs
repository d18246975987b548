//! The benchmark's rules, and a payload for them.

use std::sync::Arc;

use shard_engine::{RuleCounters, RuleEntry, RuleMode, RuleOptions, RuleSet};
use shard_rules::Rule;

use super::{BenchSettings, plugins};

/// 256 bytes of JSON, with `temp` in the middle and below the rules' threshold.
pub(super) const PAYLOAD: &[u8; 256] = br#"{"device":"plant7-line3-press-0042","ts":1766000000123,"firmware":"4.12.7","status":"running--","humidity":48.2,"temp":36.5,"pressure":1013.25,"battery":87,"location":{"lat":48.137154,"lon":11.576124},"errors":[],"rssi":-67,"sequence":1234567,"mode":"eco"}"#;

/// The configured rules and plugin.
pub(super) fn rule_set(settings: &BenchSettings) -> Arc<RuleSet> {
    let (selecting, others) = (settings.rules, settings.other_rules);
    let entry = |number: usize| {
        let from = if number < selecting {
            "site/plant7/+/t1".to_owned()
        } else {
            format!("site/area{number}/+/t1")
        };
        let sql =
            format!(r#"SELECT payload.temp AS t, clientid FROM "{from}" WHERE payload.temp > 40"#);
        let id = format!("rule{number}");
        RuleEntry {
            rule: Arc::new(Rule::compile(&id, &sql).expect("it is valid")),
            id: id.into(),
            mode: RuleMode::Inline(Arc::new([])),
            counters: Arc::new(RuleCounters::new(2)),
            dead_letters: None,
        }
    };
    Arc::new(RuleSet::new(
        (0..selecting + others).map(entry).collect(),
        RuleOptions {
            hooks: settings.hooked.map(plugins::hook).into_iter().collect(),
            ..RuleOptions::default()
        },
    ))
}
