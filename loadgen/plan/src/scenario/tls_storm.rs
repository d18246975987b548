//! Message latency during a storm of TLS handshakes.

use core::time::Duration;

use super::{build, stages};
use crate::{Action, Churn, Options, Plan, PlanError, Verb};

/// Reconnect delay; just long enough to observe the close.
const RECONNECT_DELAY: Duration = Duration::from_millis(1);

/// Measures the latency of `pairs` while `clients` other clients reconnect at `handshakes_per_s`.
///
/// The target's TLS settings determine whether sessions are resumed.
///
/// # Errors
///
/// [`PlanError`], among others [`PlanError::NeedsTls`].
pub fn tls_storm(
    options: &Options,
    pairs: u32,
    clients: u32,
    handshakes_per_s: f64,
) -> Result<Plan, PlanError> {
    build::at_least("tls-storm", "pairs", 1, pairs)?;
    build::at_least("tls-storm", "clients", 1, clients)?;
    if options.target.transport.tls.is_none() {
        return Err(PlanError::NeedsTls("tls-storm"));
    }
    let topic = "tls-storm/${r}/${i}";
    let filter = options.topic.as_ref().map_or(topic, |topic| topic.as_str());
    let mut storm = build::group(options, "storm", clients);
    storm.churn = Some(Churn {
        per_s: handshakes_per_s,
        abrupt: false,
        offline: RECONNECT_DELAY,
        moves: false,
    });
    let groups = vec![
        build::subscribers(options, "subscribers", pairs, filter),
        build::publishers(options, pairs, topic),
        storm,
    ];
    let mut all = vec![
        stages::connect(options, "connect subscribers", &[0], pairs),
        stages::connect(options, "connect publishers", &[1], pairs),
        stages::connect(options, "connect storm", &[2], clients),
    ];
    let mut working = stages::publish(options, &[1]);
    let act = |verb| Action { group: 2, verb };
    if let [first, .., last] = working.as_mut_slice() {
        first.actions.push(act(Verb::Churn));
        last.actions.push(act(Verb::Stop));
    }
    all.append(&mut working);
    all.push(stages::disconnect(3));
    build::plan("tls-storm", options, groups, all)
}
