//! The pace of the reports to the controller: what repeats is sent and examined less often than what has changed.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Mutex;

use cluster_link::NodeId;
use shard_replication::{Health, Heartbeat};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::Report;
use crate::limits::REPORTS_MAX;
use crate::store::lock;
use crate::tick::{TICK, next_tick};

/// The period of the controller's rounds while something happens. All commands of a round share one log entry.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);

/// The failover timeouts for which the rounds keep that period. It covers the delays of the controller and the balancer.
const ACTIVE_TIMEOUTS: u32 = 4;

/// The age at which an unchanged report is repeated to all voters, unless a sixth of the failover timeout is less.
const REPEAT_AGE: Duration = Duration::from_millis(500);

/// The last report that went to all voters.
#[derive(Default)]
pub(super) struct Outbox(Mutex<Option<(Instant, Report)>>);

impl Outbox {
    /// Whether the voters that do not lead need `report` too. If so, it counts as sent.
    pub(super) fn claim_broadcast(&self, report: &Report, failover_timeout: Duration) -> bool {
        let (mut last, age_max) = (lock(&self.0), REPEAT_AGE.min(failover_timeout / 6));
        let is_due = last
            .as_ref()
            .is_none_or(|(at, sent)| at.elapsed() >= age_max || !repeats(report, sent));
        if is_due {
            *last = Some((Instant::now(), report.clone()));
        }
        is_due
    }
}

/// The reports that wait for the controller's next round.
#[derive(Default)]
pub(super) struct Inbox {
    received: Mutex<Received>,
    changed: Notify,
}

#[derive(Default)]
struct Received {
    waiting: Vec<(Instant, Report)>,
    /// When each node has reported last, and what. A node that is late is dropped.
    latest: BTreeMap<NodeId, (Instant, Report)>,
    /// When a report last had news, or was late.
    active_at: Option<Instant>,
}

impl Inbox {
    pub(super) fn push(&self, report: Report) {
        let (mut received, now) = (lock(&self.received), Instant::now());
        if received.waiting.len() >= REPORTS_MAX {
            return;
        }
        let node = report.heartbeat.registration.member.node;
        let former = received.latest.insert(node, (now, report.clone()));
        if former.is_none_or(|(_, former)| !repeats(&report, &former)) {
            received.active_at = Some(now);
            self.changed.notify_one();
        }
        received.waiting.push((now, report));
    }

    /// Waits for the next round, and returns its reports with their times of arrival.
    ///
    /// While all nodes repeat themselves on time, there is one round per [`TICK`].
    pub(super) async fn next_round(&self, failover_timeout: Duration) -> Vec<(Instant, Report)> {
        if self.is_active(failover_timeout)
            || timeout_at(next_tick(TICK), self.changed.notified())
                .await
                .is_ok()
        {
            sleep_until(next_tick(ROUND_INTERVAL)).await;
        }
        core::mem::take(&mut lock(&self.received).waiting)
    }

    fn is_active(&self, failover_timeout: Duration) -> bool {
        let (mut received, now) = (lock(&self.received), Instant::now());
        let count = received.latest.len();
        received
            .latest
            .retain(|_, (at, _)| now - *at < failover_timeout / 2);
        if received.latest.len() < count {
            received.active_at = Some(now);
        }
        received
            .active_at
            .is_some_and(|at| now - at < failover_timeout * ACTIVE_TIMEOUTS)
    }
}

/// Whether `report` proposes nothing, and differs from `former` only in its time.
fn repeats(report: &Report, former: &Report) -> bool {
    /// The patterns are exhaustive, so that a new field must be considered here.
    fn content(report: &Report) -> impl PartialEq {
        let Report {
            follows,
            may_create,
            importing,
            heartbeat,
            proposals: _,
        } = report;
        let Heartbeat {
            registration,
            store_failed,
            unreachable,
            stopping,
            release_rate,
            health,
        } = heartbeat;
        let Health {
            stalls,
            map_version,
            wall_ms: _,
            is_flapping,
            lossy_paths,
        } = health;
        (
            (follows, may_create, importing),
            (registration, store_failed, unreachable, stopping),
            (release_rate, stalls, map_version, is_flapping, lossy_paths),
        )
    }
    report.proposals.is_empty() && content(report) == content(former)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use shard_replication::{Command, Incarnation, Member, Registration, Version};
    use tokio::time::sleep;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(3);

    const NODE: NodeId = NodeId([1; 16]);

    fn report(wall_ms: u64) -> Report {
        let registration = Registration {
            member: Member {
                node: NODE,
                incarnation: Incarnation(1),
            },
            rack: String::new(),
            weight: 1,
            lost_data: false,
            min_version: Version(0),
            shards: None,
        };
        Report {
            follows: None,
            may_create: false,
            importing: Vec::new(),
            heartbeat: Heartbeat {
                registration,
                store_failed: false,
                unreachable: BTreeSet::new(),
                stopping: false,
                release_rate: 0,
                health: Health {
                    wall_ms,
                    ..Health::default()
                },
            },
            proposals: Vec::new(),
        }
    }

    /// Repeats one report before each round, until the inbox is no longer active.
    async fn settle(inbox: &Inbox) {
        for wall_ms in 0..300 {
            inbox.push(report(wall_ms));
            assert_eq!(inbox.next_round(TIMEOUT).await.len(), 1);
        }
    }

    async fn round_time(inbox: &Inbox) -> Duration {
        let started = Instant::now();
        inbox.next_round(TIMEOUT).await;
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_report_goes_to_all_voters_at_every_third_tick() {
        let (outbox, mut broadcasts) = (Outbox::default(), Vec::new());
        for tick in 0..9 {
            let mut report = report(tick);
            report.heartbeat.store_failed = tick >= 4;
            broadcasts.extend(outbox.claim_broadcast(&report, TIMEOUT).then_some(tick));
            sleep(TICK).await;
        }
        assert_eq!(broadcasts, [0, 3, 4, 7]);
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_are_rare_until_a_report_has_news() {
        let changes: [fn(&mut Report); 2] = [
            |it| it.heartbeat.health.stalls.store_ms = 200,
            |it| it.proposals.push(Command::Imported(NODE)),
        ];
        for change in changes {
            let inbox = Inbox::default();
            settle(&inbox).await;
            assert!(round_time(&inbox).await > TICK / 2);
            let mut news = report(0);
            change(&mut news);
            let (time, ()) = tokio::join!(round_time(&inbox), async { inbox.push(news) });
            assert!(time < TICK / 2);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_are_frequent_when_a_silent_node_reaches_the_failover_timeout() {
        for timeout in [Duration::from_secs(1), TIMEOUT] {
            let inbox = Inbox::default();
            settle(&inbox).await;
            inbox.push(report(0));
            let arrived = inbox.next_round(timeout).await[0].0;
            while arrived.elapsed() < timeout {
                inbox.next_round(timeout).await;
            }
            assert!(inbox.is_active(timeout));
            assert!(arrived.elapsed() < timeout + TICK / 2);
        }
    }
}
