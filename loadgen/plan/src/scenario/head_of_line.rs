//! Head-of-line blocking: a lost packet delays only the data behind it in its own stream.

use super::{build, stages};
use crate::{Options, Plan, PlanError};

/// A publisher for each of `topics`, and one subscriber with as many filters: over TCP they share a stream, and over QUIC each
/// may have its own.
///
/// # Errors
///
/// [`PlanError`].
pub fn head_of_line(options: &Options, topics: u32) -> Result<Plan, PlanError> {
    build::at_least("head-of-line", "topics", 2, topics)?;
    build::reject_topic_override("head-of-line", options)?;
    let mut subscriber = build::group(options, "subscriber", 1);
    let filters = (0..topics).map(|topic| format!("head-of-line/${{r}}/{topic}"));
    subscriber.subscribe = filters
        .map(|filter| build::subscription(options, &filter))
        .collect();
    let publishers = build::publishers(options, topics, "head-of-line/${r}/${i}");
    let mut all = vec![
        stages::connect(options, "connect subscriber", &[0], 1),
        stages::connect(options, "connect publishers", &[1], topics),
    ];
    all.extend(stages::publish(options, &[1]));
    all.push(stages::disconnect(2));
    build::plan("head-of-line", options, vec![subscriber, publishers], all)
}
