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

/// Stands between a tenant's mount point and the input's topic in an output of [`alerts`].
pub(crate) const ALERTS: &str = "alerts/";

fn entry(id: &str, from: &str, actions: Vec<RuleAction>) -> RuleEntry {
    compile(
        id,
        &format!(r#"SELECT payload, topic FROM "{from}""#),
        actions,
    )
}

fn compile(id: &str, statement: &str, actions: Vec<RuleAction>) -> RuleEntry {
    let rule = Rule::compile(id, statement);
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

/// A rule for all tenants, which tells a client's tenant of each status with an empty message.
pub(crate) fn alerts() -> Arc<RuleSet> {
    let settings = RepublishSettings {
        topic: &format!("tenants/${{tenant}}/{ALERTS}${{topic}}"),
        payload: "${nothing}",
        ..RepublishSettings::default()
    };
    let action = RuleAction::Republish {
        republish: Arc::new(Republish::compile(&settings).expect("it is valid")),
        is_direct: false,
    };
    let statement =
        r#"SELECT topic, client_attrs.tenant AS tenant, '' AS nothing FROM "tenants/+/status/+""#;
    let entries = vec![compile("alerts", statement, vec![action])];
    Arc::new(RuleSet::new(entries, RuleOptions::default()))
}
