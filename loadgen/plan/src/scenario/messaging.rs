//! Scenarios in which online clients exchange messages for a fixed time.

use core::time::Duration;

use wire_message::Qos;

use super::{build, stages};
use crate::{Churn, Options, Plan, PlanError, Reading, Responding, Subscription};

/// Reconnect delay; just long enough to observe the close.
const RECONNECT_DELAY: Duration = Duration::from_millis(1);

/// `pairs` publishers, each with one subscriber of its own.
///
/// # Errors
///
/// [`PlanError`].
pub fn p2p(options: &Options, pairs: u32) -> Result<Plan, PlanError> {
    build::at_least("p2p", "pairs", 1, pairs)?;
    let topic = "p2p/${r}/${i}";
    let groups = build::pairs(options, pairs, topic);
    build::messaging("p2p", options, groups)
}

/// `publishers` topics, and `subscribers` that get all of them.
///
/// # Errors
///
/// [`PlanError`].
pub fn fan_out(options: &Options, publishers: u32, subscribers: u32) -> Result<Plan, PlanError> {
    let filter = build::wildcard(options, "fan-out/${r}/+");
    fan("fan-out", options, publishers, subscribers, &filter)
}

/// `publishers` topics, and few `subscribers` that get all of them by a wildcard.
///
/// # Errors
///
/// [`PlanError`].
pub fn fan_in(options: &Options, publishers: u32, subscribers: u32) -> Result<Plan, PlanError> {
    let filter = build::wildcard(options, "fan-in/${r}/#");
    fan("fan-in", options, publishers, subscribers, &filter)
}

/// `publishers` topics, and `subscribers` in `groups` shared groups: each group gets each message
/// once.
///
/// # Errors
///
/// [`PlanError`].
pub fn shared(
    options: &Options,
    publishers: u32,
    subscribers: u32,
    groups: u32,
) -> Result<Plan, PlanError> {
    build::at_least("shared", "groups", 1, groups)?;
    build::at_least("shared", "subscribers", groups, subscribers)?;
    let filter = build::wildcard(options, "shared/${r}/+");
    let filter = format!("$share/g${{i%{groups}}}/{filter}");
    fan("shared", options, publishers, subscribers, &filter)
}

/// A plan in which each publisher has its own topic, and all subscribers use `filter`.
fn fan(
    scenario: &'static str,
    options: &Options,
    publishers: u32,
    subscribers: u32,
    filter: &str,
) -> Result<Plan, PlanError> {
    build::at_least(scenario, "publishers", 1, publishers)?;
    build::at_least(scenario, "subscribers", 1, subscribers)?;
    let groups = vec![
        build::subscribers(options, "subscribers", subscribers, filter),
        build::publishers(options, publishers, &format!("{scenario}/${{r}}/${{i}}")),
    ];
    build::messaging(scenario, options, groups)
}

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
    build::messaging("head-of-line", options, vec![subscriber, publishers])
}

/// Measures the round-trip time from `requesters` to `responders`, assigned round-robin.
///
/// # Errors
///
/// [`PlanError`], among others [`PlanError::NotInVersion`] before 5.0, and
/// [`PlanError::OwnTopics`] for a topic.
pub fn request_response(
    options: &Options,
    requesters: u32,
    responders: u32,
) -> Result<Plan, PlanError> {
    build::at_least("request-response", "requesters", 1, requesters)?;
    build::at_least("request-response", "responders", 1, responders)?;
    build::reject_topic_override("request-response", options)?;
    let mut responding = build::subscribers(options, "responders", responders, "request/${r}/${i}");
    let qos = options.qos.min(Qos::AtLeastOnce);
    responding.respond = Some(Responding {
        qos,
        external: false,
    });
    let topic = format!("request/${{r}}/${{i%{responders}}}");
    let mut requesting = build::publishers(options, requesters, &topic);
    "requesters".clone_into(&mut requesting.name);
    let response_topic = build::template("response/${r}/${n}");
    requesting.subscribe = vec![Subscription {
        filter: response_topic.clone(),
        qos,
        retained: false,
    }];
    if let Some(publishing) = &mut requesting.publish {
        publishing.response = Some(response_topic);
    }
    build::messaging("request-response", options, vec![responding, requesting])
}

/// One publisher, `fast` subscribers whose latency is measured, and `slow` ones that read no more
/// than `bytes_per_s` each.
///
/// Loss at slow subscribers is not a violation, because a broker may drop messages when a queue is full.
///
/// # Errors
///
/// [`PlanError`].
pub fn slow(options: &Options, fast: u32, slow: u32, bytes_per_s: u64) -> Result<Plan, PlanError> {
    with_slow_group(options, fast, slow, Reading::BytesPerSecond(bytes_per_s))
}

/// Like [`slow()`], with devices that take one message at a time and acknowledge `acks_per_s` each.
///
/// # Errors
///
/// [`PlanError`].
pub fn slow_devices(
    options: &Options,
    fast: u32,
    slow: u32,
    acks_per_s: u32,
) -> Result<Plan, PlanError> {
    with_slow_group(options, fast, slow, Reading::MessagesPerSecond(acks_per_s))
}

fn with_slow_group(
    options: &Options,
    fast: u32,
    slow: u32,
    reading: Reading,
) -> Result<Plan, PlanError> {
    build::at_least("slow", "fast subscribers", 1, fast)?;
    build::at_least("slow", "slow subscribers", 1, slow)?;
    let filter = build::wildcard(options, "slow/${r}/+");
    let mut slowly = build::subscribers(options, "slow", slow, &filter);
    slowly.reading = reading;
    let groups = vec![
        build::subscribers(options, "fast", fast, &filter),
        slowly,
        build::publishers(options, 1, "slow/${r}/${i}"),
    ];
    let mut all = vec![
        stages::connect(
            options,
            "connect subscribers",
            &[0, 1],
            fast.saturating_add(slow),
        ),
        stages::connect(options, "connect publisher", &[2], 1),
    ];
    all.extend(stages::traffic(options, &groups));
    build::plan("slow", options, groups, all)
}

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
    let mut groups = build::pairs(options, pairs, topic);
    for group in &mut groups {
        group.churn = Some(Churn {
            per_s: moves_per_s / 2.0,
            abrupt: false,
            offline: Duration::ZERO,
            moves: true,
        });
    }
    build::messaging("quic-rebind", options, groups)
}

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
    let mut storm = build::group(options, "storm", clients);
    storm.churn = Some(Churn {
        per_s: handshakes_per_s,
        abrupt: false,
        offline: RECONNECT_DELAY,
        moves: false,
    });
    let mut groups = build::pairs(options, pairs, topic);
    groups.push(storm);
    build::messaging("tls-storm", options, groups)
}
