//! Builds the explicit or default stages of a scenario file.

use core::time::Duration;

use super::FileError;
use super::scale::scaled;
use super::schema::{self, Verb as VerbName};
use crate::scenario::stages::{connect, traffic};
use crate::{Action, Group, Options, Stage, Until, Verb, parse_duration};

/// Default timeout of a stage that runs until completion.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(10);

/// The default stages: connect subscribers, connect the rest, publish with churn, disconnect.
pub(super) fn standard(options: &Options, groups: &[Group]) -> Vec<Stage> {
    let which = |wanted: &dyn Fn(&Group) -> bool| {
        let numbered = (0..).zip(groups).filter(|(_, group)| wanted(group));
        numbered.map(|(at, _)| at).collect::<Vec<u16>>()
    };
    let subscribers = which(&|group| !group.subscribe.is_empty());
    let others = which(&|group| group.subscribe.is_empty());
    let clients = groups
        .iter()
        .fold(0_u32, |sum, group| sum.saturating_add(group.clients));
    let mut stages = Vec::new();
    if !subscribers.is_empty() {
        stages.push(connect(
            options,
            "connect subscribers",
            &subscribers,
            clients,
        ));
    }
    if !others.is_empty() {
        stages.push(connect(options, "connect others", &others, clients));
    }
    stages.extend(traffic(options, groups));
    stages
}

pub(super) fn explicit(
    stages: &[schema::Stage],
    groups: &[Group],
    scale: f64,
) -> Result<Vec<Stage>, FileError> {
    stages
        .iter()
        .map(|stage| build(stage, groups, scale))
        .collect()
}

fn build(stage: &schema::Stage, groups: &[Group], scale: f64) -> Result<Stage, FileError> {
    let invalid = |rule: String| FileError::Stage {
        stage: stage.name.clone(),
        rule,
    };
    let at_most = stage.at_most.map_or(DEFAULT_TIMEOUT, |time| time.0);
    let until = match stage.until.as_str() {
        "sent" => Until::Sent { at_most },
        "settled" => Until::Settled { at_most },
        time => Until::Elapsed(parse_duration(time).map_err(|_| {
            invalid(format!(
                "`until` is \"sent\", \"settled\" or a time, not `{time}`"
            ))
        })?),
    };
    if matches!(until, Until::Elapsed(_)) && stage.at_most.is_some() {
        let rule = "`at_most` belongs to until = \"sent\" and \"settled\"";
        return Err(invalid(rule.to_owned()));
    }
    let mut actions = Vec::new();
    for act in &stage.actions {
        let verb = verb(act, scale).map_err(&invalid)?;
        for name in &act.groups {
            let at = groups.iter().position(|group| group.name == *name);
            let at = at.and_then(|at| u16::try_from(at).ok());
            let group = at.ok_or_else(|| invalid(format!("there is no group `{name}`")))?;
            actions.push(Action { group, verb });
        }
    }
    Ok(Stage {
        name: stage.name.clone(),
        actions,
        until,
        measured: stage.measured,
    })
}

fn verb(act: &schema::Action, scale: f64) -> Result<Verb, String> {
    let connects = act.verb == VerbName::Connect;
    if !connects && (act.rate.is_some() || act.subscribe.is_some()) {
        return Err("`rate` and `subscribe` belong to the verb \"connect\"".to_owned());
    }
    if !connects && act.window.is_some() {
        return Err("`window` belongs to the verb \"connect\"".to_owned());
    }
    if act.verb != VerbName::Disconnect && act.forget.is_some() {
        return Err("`forget` belongs to the verb \"disconnect\"".to_owned());
    }
    if act
        .rate
        .is_some_and(|rate| !rate.is_finite() || rate <= 0.0)
    {
        return Err("`rate` must be above zero".to_owned());
    }
    Ok(match act.verb {
        VerbName::Churn => Verb::Churn,
        VerbName::Clear => Verb::Clear,
        VerbName::Connect => Verb::Connect {
            rate_per_s: act.rate.map(|rate| scaled(rate, scale)),
            window: act.window,
            subscribe: act.subscribe.unwrap_or(true),
        },
        VerbName::Cycle => Verb::Cycle,
        VerbName::Disconnect => Verb::Disconnect {
            forget: act.forget.unwrap_or(true),
        },
        VerbName::Drop => Verb::Drop,
        VerbName::Publish => Verb::Publish,
        VerbName::Stop => Verb::Stop,
    })
}
