//! Checks that the features of a mix were in force, so that skipped work cannot pass as an improvement.

use anyhow::{Result, ensure};
use loadgen_work::Sample;
use shard_engine::{Counters, RuleCount};

use crate::brokers::Brokers;
use crate::mix::{Configuration, Layout, Mix, Traffic};

/// The fewest messages or connections that give a steady average.
const OPERATIONS_MIN: u64 = 1_000;

/// What happened while the mix was counted. All its messages have arrived.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// Messages that the clients published, and their deliveries.
    published: u64,
    delivered: u64,
    /// The reads that began with one of those messages.
    publish_reads: u64,
    connected: u64,
    /// The counters of each engine, before and after.
    counters: Vec<(Counters, Counters)>,
    tenants: usize,
    /// Since the start: the inputs that rules evaluated, and the actions that succeeded.
    rule_inputs: u64,
    rule_actions: u64,
}

impl Outcome {
    pub(crate) fn new(
        sample: &Sample,
        publish_reads: u64,
        before: Vec<Counters>,
        brokers: &Brokers,
    ) -> Self {
        let rules = brokers.control.rules.entries();
        let total = |count| rules.iter().map(|it| it.counters.total(count)).sum::<u64>();
        let tenants = brokers.nodes[0].tenants.as_ref();
        Self {
            published: sample.tally.messages.sent,
            delivered: sample.tally.messages.delivered,
            publish_reads,
            connected: sample.tally.connections.connected,
            counters: before.into_iter().zip(brokers.counters()).collect(),
            tenants: tenants.map_or(0, |table| table.all().count()),
            rule_inputs: total(RuleCount::Passed) + total(RuleCount::NoResult),
            rule_actions: total(RuleCount::ActionSuccess),
        }
    }

    /// What the counts are divided by.
    pub(crate) fn operations(&self, mix: Mix) -> u64 {
        if mix.traffic == Traffic::Reconnects {
            self.connected
        } else {
            self.published
        }
    }

    /// Fails if a feature of `mix` was absent, or another was present.
    pub(crate) fn check(&self, mix: Mix) -> Result<()> {
        let operations = self.operations(mix);
        ensure!(operations >= OPERATIONS_MIN, "only {operations} operations");
        for (feature, is_wanted, is_seen) in self.features(mix) {
            let problem = if is_wanted { "lacks" } else { "has unwanted" };
            ensure!(
                is_wanted == is_seen,
                "the mix {problem} {feature}: {self:?}"
            );
        }
        Ok(())
    }

    /// Each feature, whether `mix` has it, and whether it was seen.
    fn features(&self, mix: Mix) -> [(&'static str, bool, bool); 10] {
        let is = |traffic| mix.traffic == traffic;
        let is_common = |count: u64| count > self.operations(mix) / 2;
        let sum = |counter| self.increases(counter).sum::<u64>();
        let on_each = |counter| self.increases(counter).all(|count| count > 0);
        let is_spread = on_each(|it| it.messages_received) && on_each(|it| it.messages_forward);
        let engines = if is_spread { self.counters.len() } else { 1 };
        let is_replicated = on_each(|it| it.messages_nodes_received) && engines == 3;
        let has_rules = mix.has(Configuration::Rules) && !is(Traffic::Reconnects);
        [
            (
                "QoS 0",
                is(Traffic::Qos0),
                is_common(sum(|it| it.messages_qos0_received)),
            ),
            (
                "fan-out",
                is(Traffic::FanOut),
                self.delivered > 8 * self.operations(mix),
            ),
            (
                "bursts",
                is(Traffic::Bursts),
                self.published > 2 * self.publish_reads,
            ),
            (
                "reconnects",
                is(Traffic::Reconnects) || is(Traffic::Everything),
                self.connected > 0 && sum(|it| it.session_resumed) >= self.connected,
            ),
            (
                "stored messages",
                mix.is_persistent,
                is_common(sum(|it| it.messages_persisted)),
            ),
            ("tenants", mix.has(Configuration::Tenants), self.tenants > 1),
            ("rule inputs", has_rules, is_common(self.rule_inputs)),
            ("rule actions", has_rules, self.rule_actions > 0),
            ("two shards", mix.layout == Layout::TwoShards, engines == 2),
            (
                "three nodes",
                mix.layout == Layout::ThreeNodes,
                is_replicated,
            ),
        ]
    }

    /// By how much a counter grew on each engine.
    fn increases(&self, counter: fn(&Counters) -> u64) -> impl Iterator<Item = u64> {
        let engines = self.counters.iter();
        engines.map(move |(before, after)| counter(after) - counter(before))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::clients::play;
    use crate::mix::MIXES;

    #[test]
    fn the_outcome_of_one_mix_fails_the_checks_of_every_other() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../perf/production");
        let outcome = play(&folder, Mix::named("clean").unwrap()).unwrap();
        for (name, mix) in MIXES {
            assert_eq!(outcome.check(mix).is_ok(), name == "clean", "{name}");
        }
    }
}
