//! Derives the plan of a mix from the workload's scenario file.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use loadgen_plan::{Group, Load, Options, Plan, RunId, Verb, file};
use wire_message::Qos;

use crate::mix::{Configuration, Mix, Traffic};

/// The run ID of every mix.
pub(crate) const RUN: RunId = RunId(1);

/// The part of the workload's clients and rates that a mix has, because counting is slow.
const SCALE: f64 = 0.5;

/// How much more often a kind of traffic occurs in the mix that has nothing else, so that enough of it is counted.
const BURSTS_FACTOR: f64 = 6.0;
const RECONNECTS_FACTOR: f64 = 100.0;

/// The plan of `mix`.
pub(crate) fn plan(scenario: &str, mix: Mix) -> Result<Plan> {
    let parse = |text: &str| file::parse(text, &Options::default(), SCALE);
    let mut plan = parse(scenario)?;
    if !mix.has(Configuration::Tenants) {
        // Clients are dealt to the tenants in turn, and numbered within each. Here they all join the first.
        let tenants = tenant_count(&plan);
        let merged = scenario.replace(&format!("${{i%{tenants}}}"), "0");
        plan = parse(&merged.replace(&format!("${{i/{tenants}}}"), "${i}"))?;
    }
    for group in &mut plan.groups {
        if !mix.is_persistent {
            (group.connect.clean_start, group.connect.session_expiry_s) = (true, None);
        }
        adapt(group, mix.traffic)?;
    }
    for stage in &mut plan.stages {
        stage.actions.retain(|action| {
            let group = &plan.groups[usize::from(action.group)];
            (action.verb != Verb::Publish || is_publishing(group, mix.traffic))
                && (action.verb != Verb::Churn || group.churn.is_some())
        });
    }
    plan.check()?;
    Ok(plan)
}

/// The number of tenants that have clients.
pub(crate) fn tenant_count(plan: &Plan) -> usize {
    let tenants = plan.groups.iter().flat_map(|group| {
        let clients = group.template_contexts(RUN, plan.seed);
        clients.map(|client| group.tenant_of(&client))
    });
    tenants.collect::<BTreeSet<_>>().len()
}

fn is_publishing(group: &Group, traffic: Traffic) -> bool {
    match traffic {
        Traffic::Everything | Traffic::Messages | Traffic::Qos0 | Traffic::FanOut => true,
        Traffic::Bursts => group.publish.as_ref().is_some_and(|it| it.burst > 1),
        Traffic::Reconnects => false,
    }
}

fn adapt(group: &mut Group, traffic: Traffic) -> Result<()> {
    let churn = group.churn.take();
    match traffic {
        Traffic::Everything => group.churn = churn,
        Traffic::Messages => {}
        Traffic::Qos0 => {
            let published = group.publish.iter_mut().map(|it| &mut it.qos);
            let replies = group.respond.iter_mut().map(|it| &mut it.qos);
            for qos in published.chain(replies) {
                *qos = Qos::AtMostOnce;
            }
        }
        Traffic::FanOut => {
            for subscription in &mut group.subscribe {
                if let Some(shared) = subscription.filter.to_string().strip_prefix("$share/") {
                    let (_, filter) = shared.split_once('/').context("a group has no filter")?;
                    subscription.filter = filter.parse()?;
                }
            }
        }
        Traffic::Bursts => {
            if let Some(Load::Rate { per_s, .. }) = group.publish.as_mut().map(|it| &mut it.load) {
                *per_s *= BURSTS_FACTOR;
            }
        }
        Traffic::Reconnects => {
            group.churn = churn;
            if let Some(churn) = &mut group.churn {
                churn.per_s *= RECONNECTS_FACTOR;
            }
        }
    }
    Ok(())
}
