//! The rules of simulated brokers.

use std::sync::Arc;

use shard_engine::{
    BufferTarget, RuleAction, RuleCounters, RuleEntry, RuleMode, RuleOptions, RuleSet,
};
use shard_rules::{Republish, RepublishSettings, Rule};

/// The buffer in which [`chain`] ends.
pub(crate) const BUFFER: &str = "sink";

/// Begins the topics from which [`chain`] writes to the buffer.
pub(crate) const OUTPUT_PREFIX: &str = "$out/";

fn entry(id: &str, from: &str, actions: Vec<RuleAction>) -> RuleEntry {
    let rule = Rule::compile(id, &format!(r#"SELECT payload, topic FROM "{from}""#));
    RuleEntry {
        id: id.into(),
        rule: Arc::new(rule.expect("it is valid")),
        mode: RuleMode::Inline(actions.into()),
        counters: Arc::new(RuleCounters::new(1)),
        dead_letters: None,
    }
}

/// One rule republishes every message to a topic of its own, from which another one writes it to [`BUFFER`].
pub(crate) fn chain() -> Arc<RuleSet> {
    let settings = RepublishSettings {
        topic: "$out/${topic}",
        ..RepublishSettings::default()
    };
    let republish = Arc::new(Republish::compile(&settings).expect("it is valid"));
    let buffer = BufferTarget {
        name: BUFFER.into(),
        level: Arc::default(),
        bytes_max: u64::MAX,
        refuses: true,
    };
    let entries = vec![
        entry(
            "first",
            "#",
            vec![RuleAction::Republish {
                republish,
                is_direct: false,
            }],
        ),
        entry("second", "$out/#", vec![RuleAction::Buffer(buffer)]),
    ];
    Arc::new(RuleSet::new(entries, RuleOptions::default()))
}
