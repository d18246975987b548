//! The stages that scenarios have in common.

use core::time::Duration;

use crate::{Action, Group, Load, Options, Stage, Until, Verb};

/// Connect timeout, in addition to the time that the rate requires.
const CONNECT_MARGIN: Duration = Duration::from_mins(1);

/// Timeout of the disconnect stage.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Clients connect at the options' rate, and subscribe.
pub(crate) fn connect(options: &Options, name: &str, groups: &[u16], clients: u32) -> Stage {
    let verb = Verb::Connect {
        rate_per_s: options.connect_rate,
        window: None,
        subscribe: true,
    };
    let actions = groups.iter().map(|&group| Action { group, verb }).collect();
    stage(
        name,
        actions,
        sent_within(options.connect_rate, clients),
        false,
    )
}

/// End condition of a connect stage, with a timeout that allows for the rate.
pub(crate) fn sent_within(rate_per_s: Option<f64>, clients: u32) -> Until {
    let seconds = rate_per_s.map_or(0.0, |rate| f64::from(clients) / rate);
    let paced = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX / 2);
    Until::Sent {
        at_most: paced.saturating_add(CONNECT_MARGIN),
    }
}

/// Timeout for publishing `messages`: the time that the rate requires, plus ten minutes.
pub(crate) fn publish_timeout(options: &Options, messages: u32) -> Duration {
    let seconds = match options.load {
        Load::Rate { per_s, .. } => f64::from(messages) / per_s,
        Load::Unacknowledged(_) | Load::Window(_) => 0.0,
    };
    let paced = Duration::try_from_secs_f64(seconds).unwrap_or_default();
    paced.saturating_add(Duration::from_mins(10))
}

/// The stages after connecting: optional warm-up, measurement, drain and disconnect. Churn lasts
/// as long as publishing.
pub(crate) fn traffic(options: &Options, groups: &[Group]) -> Vec<Stage> {
    let actions = |verb, applies: fn(&Group) -> bool| {
        let selected = (0..).zip(groups).filter(|(_, group)| applies(group));
        let actions = selected.map(|(group, _)| Action { group, verb });
        actions.collect::<Vec<_>>()
    };
    let publish = actions(Verb::Publish, |of| of.publish.is_some());
    let churn = actions(Verb::Churn, |of| of.churn.is_some());
    let stop = actions(Verb::Stop, |of| of.publish.is_some() || of.churn.is_some());
    let mut stages = Vec::new();
    if !options.warm_up.is_zero() {
        let until = Until::Elapsed(options.warm_up);
        stages.push(stage("warm-up", publish.clone(), until, false));
    }
    let (until, at_most) = (Until::Elapsed(options.duration), options.drain);
    stages.push(stage("measure", publish, until, true));
    stages[0].actions.extend(churn);
    stages.push(stage("drain", stop, Until::Settled { at_most }, false));
    stages.push(disconnect(u16::try_from(groups.len()).unwrap_or(u16::MAX)));
    stages
}

/// A stage that disconnects all groups.
pub(crate) fn disconnect(groups: u16) -> Stage {
    let verb = Verb::Disconnect { forget: true };
    let actions = (0..groups).map(|group| Action { group, verb }).collect();
    stage(
        "disconnect",
        actions,
        Until::Sent {
            at_most: DISCONNECT_TIMEOUT,
        },
        false,
    )
}

pub(crate) fn stage(name: &str, actions: Vec<Action>, until: Until, measured: bool) -> Stage {
    Stage {
        name: name.to_owned(),
        actions,
        until,
        measured,
    }
}
