//! What clients may not, told to operators: who wanted what, and which rule or authenticator stood against it.
//!
//! The first denial of a client is told at once. More of the same kind are gathered for a minute and told as one, with their
//! number, so that a device that tries again and again hides nobody else.

mod digest;
mod explain;

use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use shard_engine::{ClientAttributes, Denial};
use store_model::UnixMillis;
use tokio::sync::{broadcast, mpsc};
use tokio::time::Instant;
use tracing::info;

use super::chain::AccessChain;
use crate::clock::wall_time;
use digest::Digest;

pub(crate) use explain::{forbidden as deciding_rule, refused};

/// Denials that wait to be told. Full: they are counted.
const WAITING_MAX: usize = 1024;

/// Events that wait for each who listens. Full: the oldest are lost to him.
const HEARD_MAX: usize = 1024;

/// Time between two looks at what is gathered, while anything is.
const EVERY: Duration = Duration::from_secs(1);

/// What a client may not, once or several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DenialEvent {
    /// When; of several, the last time.
    pub at: UnixMillis,
    /// `connect`, `stay`, `publish`, `subscribe`, `will` (to come in with one) or `keep` (a subscription or a will that it had).
    /// `more`: denials of whatever clients, of which only the number is known.
    pub action: &'static str,
    /// The client id.
    pub client: Box<str>,
    /// What it calls itself; empty: nothing.
    pub username: Box<str>,
    /// Where it is.
    pub address: Option<IpAddr>,
    /// The listener it came through: `tcp:default`.
    pub listener: Box<str>,
    /// What else is known of it.
    pub attributes: ClientAttributes,
    /// The topic or filter that it wanted; empty: it is about none.
    pub topic: Box<str>,
    /// What it was told, as far as its version can be.
    pub reason_code: u8,
    /// Why, in words: the rule and its line, the authenticator, the ban.
    pub why: Box<str>,
    /// How often.
    pub times: u64,
    /// On how many different topics; 100: as many or more.
    pub topics: usize,
}

/// The way for denials to operators. Clones are the same.
#[derive(Clone, Debug)]
pub(crate) struct Denials {
    told: mpsc::Sender<Report>,
    heard: broadcast::Sender<Arc<DenialEvent>>,
}

/// Who gathers them.
pub(crate) struct Aggregator {
    told: mpsc::Receiver<Report>,
    heard: broadcast::Sender<Arc<DenialEvent>>,
}

#[derive(Debug)]
enum Report {
    Event(Box<DenialEvent>),
    /// So many of which nothing else is known.
    More(u64),
}

impl DenialEvent {
    /// Denials of which only the number is known.
    fn more(times: u64) -> Self {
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
            why: "too many denials at once to record individually".into(),
            times,
            topics: 0,
        }
    }
}

impl Denials {
    /// A way that leads to the gatherer.
    pub(crate) fn new() -> (Self, Aggregator) {
        let (tell, told) = mpsc::channel(WAITING_MAX);
        let (heard, _) = broadcast::channel(HEARD_MAX);
        let aggregator = Aggregator {
            told,
            heard: heard.clone(),
        };
        (Self { told: tell, heard }, aggregator)
    }

    /// Tells of what a client may not. Never waits.
    pub(crate) fn tell(&self, event: DenialEvent) {
        // Whoever is told of so many knows enough.
        _ = self.told.try_send(Report::Event(Box::new(event)));
    }

    /// The same for a denial of a shard's, which knows what stood against it and not why.
    pub(crate) fn pass_on(&self, access: &AccessChain, denial: &Denial) {
        self.tell(explain::denied(access, denial));
    }

    /// Tells of so many more.
    pub(crate) fn tell_more(&self, count: u64) {
        _ = self.told.try_send(Report::More(count));
    }

    /// Everything that is told from now on.
    pub(crate) fn listen(&self) -> broadcast::Receiver<Arc<DenialEvent>> {
        self.heard.subscribe()
    }
}

impl Aggregator {
    /// Goes on until nobody can tell anything any more.
    pub(crate) async fn run(mut self) {
        let (opened, mut digest) = (Instant::now(), Digest::default());
        loop {
            let told = tokio::select! {
                told = self.told.recv() => match told {
                    Some(told) => Some(told),
                    None => return,
                },
                () = tokio::time::sleep(EVERY), if !digest.is_empty() => None,
            };
            let now = wire_message::Instant::ZERO + opened.elapsed();
            let first = match told {
                Some(Report::Event(event)) => digest.add(*event, now),
                Some(Report::More(count)) => {
                    digest.add_more(count, now);
                    None
                }
                None => None,
            };
            for event in first.into_iter().chain(digest.take_due(now)) {
                self.publish(event);
            }
        }
    }

    /// Names stand in the log here, and else below DEBUG only: whom it was is what an operator looks for.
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
            why,
            times,
            topics,
            "A client's request was denied"
        );
        // Nobody need listen.
        _ = self.heard.send(Arc::new(event));
    }
}
