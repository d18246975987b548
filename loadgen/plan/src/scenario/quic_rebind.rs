//! The QUIC NAT rebinding scenario.

use core::time::Duration;

use super::{build, stages};
use crate::{Action, Churn, Options, Plan, PlanError, Verb};

/// Runs `pairs` publisher and subscriber pairs, while `moves_per_s` clients change address per
/// second.
///
/// No message may be lost. The time until the broker responds at the new address is measured.
///
/// # Errors
///
/// [`PlanError`], among others [`PlanError::NeedsQuic`].
pub fn quic_rebind(options: &Options, pairs: u32, moves_per_s: f64) -> Result<Plan, PlanError> {
    build::at_least("quic-rebind", "pairs", 1, pairs)?;
    if !options.target.transport.quic {
        return Err(PlanError::NeedsQuic("quic-rebind"));
    }
    let topic = "quic-rebind/${r}/${i}";
    let filter = options.topic.as_ref().map_or(topic, |topic| topic.as_str());
    let mut groups = vec![
        build::subscribers(options, "subscribers", pairs, filter),
        build::publishers(options, pairs, topic),
    ];
    for group in &mut groups {
        group.churn = Some(Churn {
            per_s: moves_per_s / 2.0,
            abrupt: false,
            offline: Duration::ZERO,
            moves: true,
        });
    }
    let mut all = vec![
        stages::connect(options, "connect subscribers", &[0], pairs),
        stages::connect(options, "connect publishers", &[1], pairs),
    ];
    let mut working = stages::publish(options, &[1]);
    let both = |verb| [0, 1].map(|group| Action { group, verb });
    if let [first, .., last] = working.as_mut_slice() {
        first.actions.extend(both(Verb::Churn));
        last.actions = both(Verb::Stop).to_vec();
    }
    all.append(&mut working);
    all.push(stages::disconnect(2));
    build::plan("quic-rebind", options, groups, all)
}
