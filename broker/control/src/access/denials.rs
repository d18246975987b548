//! Reports denied requests to operators, with the rule or authenticator that denied them.
//!
//! A client's first denial is reported immediately. Further ones for the same action are aggregated for a minute into one
//! event with a count, so that a device in a retry loop does not drown out the others.

mod digest;
mod explain;

use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use shard_engine::{ClientAttributes, Denial, RefusalCause};
use store_model::UnixMillis;
use tokio::sync::{broadcast, mpsc};
use tokio::time::Instant;
use tracing::info;

use super::chain::AccessChain;
use crate::clock::wall_time;
use digest::Digest;

pub(crate) use explain::{authentication_event, deciding_rule};

/// Capacity of the aggregator's queue. Full: further reports are dropped.
const REPORTS_MAX: usize = 1024;

/// Events buffered for each subscriber. Full: it misses the oldest.
const EVENTS_MAX: usize = 1024;

/// How often the aggregator checks for expired windows while it has any.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// One denial, or several aggregated ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DenialEvent {
    /// The time of the latest denial.
    pub at: UnixMillis,
    /// The denied action: `connect`, `stay` (remain connected), `publish`, `subscribe`, `will` (connect with a will) or
    /// `keep` (keep a subscription or will). `more` stands for denials of any clients that were only counted.
    pub action: &'static str,
    /// The client ID.
    pub client: Box<str>,
    /// The user name; empty if there is none.
    pub username: Box<str>,
    /// The client's IP address.
    pub address: Option<IpAddr>,
    /// The client's listener, such as `tcp:default`.
    pub listener: Box<str>,
    /// The client's attributes.
    pub attributes: ClientAttributes,
    /// The requested topic or filter; empty if the action has none.
    pub topic: Box<str>,
    /// The reason code. The client receives it only if its protocol version allows.
    pub reason_code: u8,
    /// The cause of a failed handshake, or of a CONNECT that was refused without an access decision.
    pub cause: Option<RefusalCause>,
    /// An explanation that names the rule and its line, the authenticator, or the ban.
    pub why: Box<str>,
    /// The number of denials.
    pub times: u64,
    /// The number of distinct topics, capped at 100.
    pub topics: usize,
}

/// A cloneable handle for reporting denials and subscribing to them.
#[derive(Clone, Debug)]
pub(crate) struct Denials {
    reports: mpsc::Sender<Report>,
    events: broadcast::Sender<Arc<DenialEvent>>,
}

/// The task that aggregates, logs and broadcasts denials.
pub(crate) struct Aggregator {
    reports: mpsc::Receiver<Report>,
    events: broadcast::Sender<Arc<DenialEvent>>,
}

#[derive(Debug)]
enum Report {
    Event(Box<DenialEvent>),
    /// A number of denials without details.
    Count(u64),
}

impl DenialEvent {
    /// An event for denials that were only counted.
    fn overflow(times: u64) -> Self {
        Self {
            at: wall_time(),
            action: "more",
            client: Box::default(),
            username: Box::default(),
            address: None,
            listener: Box::default(),
            attributes: ClientAttributes::default(),
            topic: Box::default(),
            reason_code: 0,
            cause: None,
            why: "too many denials at once to record individually".into(),
            times,
            topics: 0,
        }
    }
}

impl Denials {
    /// Creates the handle and its aggregator, which the caller must run.
    pub(crate) fn new() -> (Self, Aggregator) {
        let (sender, reports) = mpsc::channel(REPORTS_MAX);
        let (events, _) = broadcast::channel(EVENTS_MAX);
        let aggregator = Aggregator {
            reports,
            events: events.clone(),
        };
        (
            Self {
                reports: sender,
                events,
            },
            aggregator,
        )
    }

    /// Reports a denial without blocking.
    pub(crate) fn report(&self, event: DenialEvent) {
        // With a full queue, operators get enough reports already.
        _ = self.reports.try_send(Report::Event(Box::new(event)));
    }

    /// Reports a shard's denial, after turning its reason into an explanation.
    pub(crate) fn report_from_shard(&self, access: &AccessChain, denial: &Denial) {
        self.report(explain::shard_event(access, denial));
    }

    /// Reports `count` denials without details.
    pub(crate) fn report_count(&self, count: u64) {
        _ = self.reports.try_send(Report::Count(count));
    }

    /// Subscribes to future events.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Arc<DenialEvent>> {
        self.events.subscribe()
    }
}

impl Aggregator {
    /// Runs until all handles are dropped.
    pub(crate) async fn run(mut self) {
        let (started, mut digest) = (Instant::now(), Digest::default());
        loop {
            let report = tokio::select! {
                report = self.reports.recv() => match report {
                    Some(report) => Some(report),
                    None => return,
                },
                () = tokio::time::sleep(FLUSH_INTERVAL), if !digest.is_empty() => None,
            };
            let now = wire_message::Instant::ZERO + started.elapsed();
            let first = match report {
                Some(Report::Event(event)) => digest.add(*event, now),
                Some(Report::Count(count)) => {
                    digest.add_overflow(count, now);
                    None
                }
                None => None,
            };
            for event in first.into_iter().chain(digest.take_due(now)) {
                self.publish(event);
            }
        }
    }

    /// Logs and broadcasts `event`. Only denials name a client above DEBUG, because operators need to know which one it was.
    fn publish(&self, event: DenialEvent) {
        let DenialEvent {
            action,
            client,
            username,
            listener,
            attributes,
            topic,
            reason_code,
            why,
            times,
            topics,
            ..
        } = &event;
        let address = event.address.map(tracing::field::display);
        info!(
            code = "client_denied",
            action,
            client,
            username,
            address,
            listener,
            ?attributes,
            topic,
            reason_code,
            cause = event.cause.map(RefusalCause::name),
            why,
            times,
            topics,
            "A client's request was denied"
        );
        // There may be no subscriber.
        _ = self.events.send(Arc::new(event));
    }
}
