//! The production workload of `perf/production`, at a given size and rate.

mod brokers;
mod commands;
mod scenario;
mod verify;

use anyhow::Result;

use super::sample::{Edge, Sample, SystemCalls};
use crate::adapter::{Adapter, Transport};
use crate::bench::Bench;
use crate::load::Load;
use crate::process::Running;
use commands::Commands;
use scenario::{Scenario, Tenants};

/// What the table does not show.
pub(super) const FLASHMQ_NOTE: &str = "FlashMQ runs the production workload with TLS, a password file, \
    an ACL, persistent sessions, wills and retained messages. It has no tenants, so its topics and \
    client IDs have a prefix instead. It has no rules, no API for commands and no cluster, and \
    acknowledges messages without writing them to disk.";

/// Messages per command that is sent through Skein's API.
const API_COMMAND_EVERY: u32 = 250;

/// The size of a run. What is not given is as in the file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Production {
    pub(super) devices: Option<u32>,
    /// Messages per second, without replies, wills and statuses.
    pub(super) rate: u32,
    pub(super) seconds: Option<u32>,
}

/// The workload, prepared for one broker.
pub(super) struct Run {
    scenario: Scenario,
    rate: u32,
}

impl Production {
    /// Adds the users, the ACL, the tenants and the rule to Skein's configuration.
    pub(super) fn on_skein(self, adapter: &mut Adapter) -> Result<Run> {
        let scenario = Scenario::new(self, Tenants::Isolated)?;
        brokers::configure_skein(adapter, &scenario)?;
        let rate = self.rate;
        Ok(Run { scenario, rate })
    }

    /// Adds the users and their ACL to the configuration of `flashmq`.
    pub(super) fn on_flashmq(self, adapter: &mut Adapter) -> Result<Run> {
        let scenario = Scenario::new(self, Tenants::Prefixed)?;
        brokers::configure_flashmq(adapter, &scenario)?;
        let rate = self.rate;
        Ok(Run { scenario, rate })
    }
}

impl Run {
    /// Measures the nodes, and verifies that every part of the workload was in force.
    pub(super) fn measure(
        &self,
        bench: &Bench,
        nodes: &mut [Running],
        calls: SystemCalls,
    ) -> Result<Sample> {
        let load = Load {
            scenario: Some(self.scenario.text.clone()),
            ..Load::new("run", self.scenario.seconds)
        };
        let load = load.over(Some(Transport::Ssl), nodes)?;
        let is_skein = self.scenario.tenants == Tenants::Isolated;
        let (mut commands, mut answered) = (None, 0);
        let sample = Sample::take_observed(bench, load, nodes, calls, |edge, nodes| {
            if is_skein && edge == Edge::Start {
                let per_s = f64::from(self.rate) / f64::from(API_COMMAND_EVERY);
                commands = Some(Commands::start(nodes, &self.scenario.clients, per_s)?);
            } else if let Some(commands) = commands.take() {
                answered = commands.finish(&bench.interrupt)?;
            }
            Ok(())
        })?;
        if is_skein {
            verify::rule(nodes, sample.acknowledged + answered, &bench.interrupt)?;
        }
        verify::access(nodes, &self.scenario.clients)?;
        Ok(sample)
    }
}
