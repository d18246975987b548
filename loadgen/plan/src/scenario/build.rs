//! Group and plan builders shared by the scenarios.

use core::time::Duration;

use super::stages;
use crate::{Group, Options, Plan, PlanError, Publishing, Reading, Stage, Subscription, Template};

/// Parses a template that is known to be valid.
pub(super) fn template(text: &str) -> Template {
    text.parse().expect("the scenario's text is a template")
}

/// Builds a validated plan named after its scenario.
pub(super) fn plan(
    scenario: &str,
    options: &Options,
    groups: Vec<Group>,
    stages: Vec<Stage>,
) -> Result<Plan, PlanError> {
    named_plan(scenario, scenario, options, groups, stages)
}

/// Builds a validated plan with the target, seed and tolerated faults of `options`.
pub(crate) fn named_plan(
    name: &str,
    scenario: &str,
    options: &Options,
    groups: Vec<Group>,
    stages: Vec<Stage>,
) -> Result<Plan, PlanError> {
    let mut plan = Plan {
        name: name.to_owned(),
        scenario: scenario.to_owned(),
        groups,
        stages,
        allow: options.allow,
        seed: options.seed,
        target: options.target.clone(),
    };
    plan.check()?;
    Ok(plan)
}

/// A plan in which `groups` connect in order and then exchange messages.
pub(super) fn messaging(
    scenario: &str,
    options: &Options,
    groups: Vec<Group>,
) -> Result<Plan, PlanError> {
    let mut all = Vec::new();
    for (at, group) in (0..).zip(&groups) {
        let name = format!("connect {}", group.name);
        all.push(stages::connect(options, &name, &[at], group.clients));
    }
    all.extend(stages::traffic(options, &groups));
    plan(scenario, options, groups, all)
}

/// Subscribers and publishers that are paired by the topic of the options, or by `topic`.
pub(super) fn pairs(options: &Options, pairs: u32, topic: &str) -> Vec<Group> {
    let filter = options.topic.as_ref().map_or(topic, Template::as_str);
    let subscribers = subscribers(options, "subscribers", pairs, filter);
    vec![subscribers, publishers(options, pairs, topic)]
}

/// Clients that do nothing but connect.
pub(super) fn group(options: &Options, name: &str, clients: u32) -> Group {
    Group {
        name: name.to_owned(),
        clients,
        first: 0,
        tenant: None,
        connect: options.connect(),
        subscribe: Vec::new(),
        publish: None,
        reading: Reading::Full,
        ack_delay: Duration::ZERO,
        churn: None,
        respond: None,
    }
}

/// Clients that publish to the topic of the options, or to `topic`.
pub(super) fn publishers(options: &Options, clients: u32, topic: &str) -> Group {
    Group {
        publish: Some(publishing(options, topic)),
        ..group(options, "publishers", clients)
    }
}

pub(super) fn publishing(options: &Options, topic: &str) -> Publishing {
    Publishing {
        topic: options.topic.clone().unwrap_or_else(|| template(topic)),
        qos: options.qos,
        retain: options.retain,
        size: options.size.clone(),
        payload: options.payload.clone(),
        load: options.load,
        burst: options.burst,
        alias: options.alias,
        user_properties: options.user_properties.clone(),
        expiry_s: options.message_expiry_s,
        limit: None,
        response: None,
    }
}

/// Clients that subscribe to `filter`.
pub(super) fn subscribers(options: &Options, name: &str, clients: u32, filter: &str) -> Group {
    Group {
        subscribe: vec![subscription(options, filter)],
        ..group(options, name, clients)
    }
}

pub(super) fn subscription(options: &Options, filter: &str) -> Subscription {
    Subscription {
        filter: template(filter),
        qos: options.qos,
        retained: false,
    }
}

/// A filter that matches every expansion of the topic override, or `filter` if there is no override.
pub(super) fn wildcard(options: &Options, filter: &str) -> String {
    let Some(topic) = &options.topic else {
        return filter.to_owned();
    };
    // A level that differs from publisher to publisher becomes a wildcard.
    let level = |level: &str| {
        let template = level.parse::<Template>();
        let varies = template.is_ok_and(|template| !template.is_constant());
        if varies { "+" } else { level }.to_owned()
    };
    let levels = topic.as_str().split('/').map(level);
    levels.collect::<Vec<_>>().join("/")
}

/// Rejects a topic override for a scenario that needs its own topics.
pub(super) fn reject_topic_override(
    scenario: &'static str,
    options: &Options,
) -> Result<(), PlanError> {
    if options.topic.is_some() {
        return Err(PlanError::OwnTopics(scenario));
    }
    Ok(())
}

/// Rejects a count below `least`.
pub(super) fn at_least(
    what: &'static str,
    of: &'static str,
    least: u32,
    given: u32,
) -> Result<(), PlanError> {
    if given < least {
        return Err(PlanError::TooFew { what, of, least });
    }
    Ok(())
}
