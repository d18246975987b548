//! The retained message scenario.

use core::time::Duration;

use super::stages::stage;
use super::{build, stages};
use crate::{Action, Options, Plan, PlanError, Until, Verb};

/// Number of publishers, if it divides the message count.
const PUBLISHERS: u32 = 10;

/// `messages` are stored under topics of their own; then `subscribers` fetch all of them by a
/// wildcard; then the messages are removed.
///
/// A closed loop is paced by acknowledgements, because no subscriber is online.
///
/// # Errors
///
/// [`PlanError`], among others for a topic or aliases: each message has a topic of its own.
pub fn retained(options: &Options, messages: u32, subscribers: u32) -> Result<Plan, PlanError> {
    build::at_least("retained", "messages", 1, messages)?;
    build::at_least("retained", "subscribers", 1, subscribers)?;
    build::reject_topic_override("retained", options)?;
    let clients = if messages.is_multiple_of(PUBLISHERS) {
        PUBLISHERS
    } else {
        1
    };
    let mut publishers = build::publishers(options, clients, "retained/${r}/${i}/${s}");
    if let Some(publishing) = &mut publishers.publish {
        publishing.retain = true;
        publishing.limit = Some(u64::from(messages / clients));
        publishing.load = publishing.load.without_receivers();
    }
    let filter = "retained/${r}/#";
    let mut fetchers = build::subscribers(options, "subscribers", subscribers, filter);
    for subscription in &mut fetchers.subscribe {
        subscription.retained = true;
    }
    let at_most = stages::publish_timeout(options, messages);
    let timeout = Until::Sent { at_most };
    let publish = vec![Action {
        group: 0,
        verb: Verb::Publish,
    }];
    let leave = vec![Action {
        group: 1,
        verb: Verb::Disconnect { forget: true },
    }];
    let clear = vec![Action {
        group: 0,
        verb: Verb::Clear,
    }];
    let mut fetch = stages::connect(options, "fetch", &[1], subscribers);
    fetch.measured = true;
    fetch.until = Until::Settled {
        at_most: Duration::from_mins(10),
    };
    let disconnect = stages::disconnect(2);
    let all = vec![
        stages::connect(options, "connect publishers", &[0], clients),
        stage("store", publish, timeout, true),
        fetch,
        // The subscribers of all workers must be gone, or they count the empty messages as corrupt.
        stage("leave", leave, disconnect.until, false),
        stage("clear", clear, timeout, false),
        disconnect,
    ];
    build::plan("retained", options, vec![publishers, fetchers], all)
}
