//! The one task that talks with the shards.
//!
//! Everybody who wants figures asks the dispatcher. It has at most one question for them out to the shards, and
//! whoever asks meanwhile gets the same answer. What operators want is passed on to the shard that they name.

mod reports;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use shard_engine::{
    Access, AdminQuery, AdminReply, ControlInput, ControlOutput, MemoryPressure, QuestionId,
    RuleEffects, RuleReport, RuleSet, TraceTarget,
};
use store_model::Release;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use wire_message::{Message, ShardId, TopicFilter};

use super::mailbox::Mailboxes;
use super::packet_trace::{TraceEvents, TraceSubscribers};
use super::snapshot::ShardMetrics;
use crate::access::{AccessChain, AuthWorkers, AuthzJob, Denials, ExternalAuthorizer};
use crate::sync::locked;

pub(crate) use reports::Reports;

/// Time in which a shard answers or is shown as silent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Requests from this side that wait for the dispatcher. Full: the asker waits.
const REQUESTS_MAX: usize = 64;

enum Request {
    Access(Arc<dyn Access>, AccessChain),
    Count(Vec<TopicFilter>),
    Effects(ShardId, RuleEffects, oneshot::Sender<AdminReply>),
    Inquire(ShardId, AdminQuery, oneshot::Sender<AdminReply>),
    MemoryPressure(MemoryPressure),
    Publish(Arc<Message>),
    Release(Box<Release>),
    Rules(Arc<RuleSet>),
    Report(oneshot::Sender<Arc<Reports>>),
    Watch(TraceTarget, oneshot::Sender<Option<TraceEvents>>),
}

/// A way to the dispatcher.
#[derive(Clone)]
pub(crate) struct DispatcherHandle {
    requests: mpsc::Sender<Request>,
    rule_reports: Arc<Mutex<Option<mpsc::UnboundedReceiver<RuleReport>>>>,
}

impl DispatcherHandle {
    /// Sends a request that has no reply. Without a dispatcher the process is ending.
    async fn send(&self, request: Request) {
        _ = self.requests.send(request).await;
    }

    /// Sends a request and waits for its reply; `None` if the dispatcher is gone.
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.send(request(answer)).await;
        answered.await.ok()
    }

    /// Sends a request for all shards, and waits until each has it or is silent.
    async fn announce(&self, request: Request) {
        self.send(request).await;
        // Shards hear everything in order. The first question may have been out before.
        for _ in 0..2 {
            self.reports().await;
        }
    }

    /// The figures of all shards; empty if the dispatcher is gone, which only happens at the end.
    pub(crate) async fn reports(&self) -> Arc<Reports> {
        self.ask(Request::Report).await.unwrap_or_default()
    }

    /// What one shard finds; `None` if it did not answer in time. What it was to do it may do later.
    pub(crate) async fn inquire(&self, shard: ShardId, query: AdminQuery) -> Option<AdminReply> {
        let asked = self.ask(|answer| Request::Inquire(shard, query, answer));
        tokio::time::timeout(ANSWER_TIMEOUT, asked).await.ok()?
    }

    /// Has these decide about clients, and waits until every shard knows, or is silent.
    pub(crate) async fn change_access(&self, access: Arc<dyn Access>, access_chain: AccessChain) {
        self.announce(Request::Access(access, access_chain)).await;
    }

    /// Gives all shards these rules, and waits until each has them or is silent.
    pub(crate) async fn set_rules(&self, set: Arc<RuleSet>) {
        self.announce(Request::Rules(set)).await;
    }

    /// Waits until a shard has applied `effects` durably; false if the dispatcher is gone.
    pub(crate) async fn apply_effects(&self, shard: ShardId, effects: RuleEffects) -> bool {
        let asked = self.ask(|answer| Request::Effects(shard, effects, answer));
        asked.await.is_some()
    }

    pub(crate) async fn release(&self, release: Release) {
        // Without a dispatcher the process is ending, and the entries are sent again after the next start.
        self.send(Request::Release(Box::new(release))).await;
    }

    pub(crate) fn take_rule_reports(&self) -> Option<mpsc::UnboundedReceiver<RuleReport>> {
        locked(&self.rule_reports).take()
    }

    /// What goes between the broker and a client, until the receiver is dropped; `None` if too many are watched.
    pub(crate) async fn watch(&self, watched: TraceTarget) -> Option<TraceEvents> {
        self.ask(|answer| Request::Watch(watched, answer)).await?
    }

    /// Has messages of these topics be counted, and of no others.
    pub(crate) async fn count_topics(&self, topics: Vec<TopicFilter>) {
        self.send(Request::Count(topics)).await;
    }

    /// Tells all shards how near the memory limit is.
    pub(crate) async fn set_memory_pressure(&self, pressure: MemoryPressure) {
        self.send(Request::MemoryPressure(pressure)).await;
    }

    /// Publishes in the broker's name.
    pub(crate) async fn publish(&self, message: Message) {
        self.send(Request::Publish(Arc::new(message))).await;
    }
}

/// Starts the dispatcher on the current runtime.
pub(crate) fn start(
    mailboxes: Mailboxes,
    auth: AuthWorkers,
    authorizer: ExternalAuthorizer,
    denials: Denials,
) -> DispatcherHandle {
    let (requests, inbox) = mpsc::channel(REQUESTS_MAX);
    // Bounded by the shards, which limit the rate of reports and the bytes of buffers.
    let (rule_reports, reported) = mpsc::unbounded_channel();
    tokio::spawn(
        Dispatcher {
            mailboxes,
            auth,
            authorizer,
            denials,
            question: QuestionId(0),
            open: None,
            last: Arc::default(),
            inquiry: QuestionId(0),
            inquiries: BTreeMap::new(),
            subscribers: TraceSubscribers::default(),
            rule_reports,
        }
        .run(inbox),
    );
    DispatcherHandle {
        requests,
        rule_reports: Arc::new(Mutex::new(Some(reported))),
    }
}

struct Dispatcher {
    mailboxes: Mailboxes,
    auth: AuthWorkers,
    authorizer: ExternalAuthorizer,
    denials: Denials,
    question: QuestionId,
    open: Option<PendingReport>,
    /// The last answer to one.
    last: Arc<Reports>,
    /// The last inquiry. They are numbered apart from questions for figures.
    inquiry: QuestionId,
    /// Who waits for which. As many as there are operators' requests under way: who went away is forgotten
    /// when the next one comes.
    inquiries: BTreeMap<QuestionId, oneshot::Sender<AdminReply>>,
    subscribers: TraceSubscribers,
    rule_reports: mpsc::UnboundedSender<RuleReport>,
}

/// The question that is out.
struct PendingReport {
    deadline: Instant,
    reports: Vec<Option<ShardMetrics>>,
    askers: Vec<oneshot::Sender<Arc<Reports>>>,
}

impl Dispatcher {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        loop {
            let deadline = self.open.as_ref().map(|open| open.deadline);
            let expired = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => core::future::pending().await,
                }
            };
            tokio::select! {
                request = inbox.recv() => match request {
                    Some(Request::Access(access, access_chain)) => {
                        self.auth.change(access_chain);
                        self.tell_all(|| ControlInput::Access(Arc::clone(&access))).await;
                    }
                    Some(Request::MemoryPressure(pressure)) => {
                        self.tell_all(|| ControlInput::MemoryPressure(pressure)).await;
                    }
                    Some(Request::Count(topics)) => {
                        self.subscribers.count(topics);
                        self.tell_watched().await;
                    }
                    Some(Request::Inquire(shard, inquiry, asker)) => {
                        let question = self.expect_answer(asker);
                        self.tell(shard, ControlInput::Inquire { question, inquiry }).await;
                    }
                    Some(Request::Effects(shard, effects, asker)) => {
                        let question = self.expect_answer(asker);
                        self.tell(shard, ControlInput::RuleEffects(question, effects)).await;
                    }
                    Some(Request::Release(release)) => {
                        self.tell(ShardId(0), ControlInput::Release(release)).await;
                    }
                    Some(Request::Rules(set)) => {
                        self.tell_all(|| ControlInput::Rules(Arc::clone(&set))).await;
                    }
                    Some(Request::Report(asker)) => {
                        self.tell_watched().await;
                        self.ask(asker).await;
                    }
                    Some(Request::Watch(watched, asker)) => {
                        // Whoever went away leaves his place when the next one comes.
                        let _ = asker.send(self.subscribers.add(watched));
                        self.tell_watched().await;
                    }
                    // One shard publishes for the broker; its engine routes to all others.
                    Some(Request::Publish(message)) => {
                        self.tell(ShardId(0), ControlInput::Publish(message)).await;
                    }
                    None => return,
                },
                Some((shard, output)) = self.mailboxes.from_shards.recv() => {
                    self.heard(shard, output).await;
                }
                () = expired => self.answer(),
            }
        }
    }

    async fn ask(&mut self, asker: oneshot::Sender<Arc<Reports>>) {
        if let Some(open) = &mut self.open {
            open.askers.push(asker);
            return;
        }
        self.question.0 += 1;
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let reports = vec![None; self.mailboxes.shards];
        self.open = Some(PendingReport {
            deadline,
            reports,
            askers: vec![asker],
        });
        let question = self.question;
        self.tell_all(|| ControlInput::Report(question)).await;
    }

    async fn tell_all(&mut self, input: impl Fn() -> ControlInput) {
        for shard in (0..=u8::MAX).take(self.mailboxes.shards) {
            self.tell(ShardId(shard), input()).await;
        }
    }

    fn expect_answer(&mut self, asker: oneshot::Sender<AdminReply>) -> QuestionId {
        self.inquiries.retain(|_, asker| !asker.is_closed());
        self.inquiry.0 += 1;
        self.inquiries.insert(self.inquiry, asker);
        self.inquiry
    }

    /// Tells the shards whom to watch, if that has changed.
    async fn tell_watched(&mut self) {
        if let Some(watched) = self.subscribers.changed() {
            self.tell_all(|| ControlInput::Watch(Arc::clone(&watched)))
                .await;
        }
    }

    async fn heard(&mut self, shard: ShardId, output: ControlOutput) {
        match output {
            ControlOutput::Denied(denial) => {
                self.denials.pass_on(self.auth.access_chain(), &denial);
            }
            ControlOutput::DeniedMore(count) => self.denials.tell_more(count),
            ControlOutput::Found { question, finding } => {
                if let Some(asker) = self.inquiries.remove(&question) {
                    // An asker that went away needs no answer.
                    let _ = asker.send(finding);
                }
            }
            ControlOutput::Report {
                question,
                counters,
                gauges,
                delays,
            } if question == self.question => {
                let Some(open) = &mut self.open else { return };
                if let Some(report) = open.reports.get_mut(shard.index()) {
                    *report = Some(ShardMetrics {
                        counters: *counters,
                        gauges,
                        delays: *delays,
                    });
                }
                if open.reports.iter().all(Option::is_some) {
                    self.answer();
                }
            }
            // Nobody listens only when the process ends.
            ControlOutput::Rule(report) => _ = self.rule_reports.send(report),
            ControlOutput::Seen(event) => {
                self.subscribers.show(&Arc::from(event));
                self.tell_watched().await;
            }
            ControlOutput::Replaced(access) => {
                tokio::task::spawn_blocking(move || drop(access));
            }
            // Too late: the question was answered without this shard. And that a shard stopped
            // shows when its thread ends.
            ControlOutput::Report { .. } | ControlOutput::Stopped => {}
            ControlOutput::Authenticate {
                connection,
                credentials,
            } => {
                if let Some(answer) = self.auth.check(shard, connection, credentials) {
                    self.tell(shard, answer).await;
                }
            }
            ControlOutput::Hook {
                connection,
                verdict,
            } => self.authorizer.await_verdict((shard, connection), verdict),
            ControlOutput::Authorize {
                connection,
                asker,
                wishes,
                occasion,
            } => {
                let access_chain = self.auth.access_chain().clone();
                let job = AuthzJob {
                    asker,
                    wishes,
                    occasion,
                };
                self.authorizer
                    .judge(access_chain, (shard, connection), job);
            }
        }
    }

    async fn tell(&self, shard: ShardId, input: ControlInput) {
        // Fails only when the process ends.
        let _ = self.mailboxes.to_shards.send((shard, input)).await;
    }

    fn answer(&mut self) {
        let Some(open) = self.open.take() else { return };
        let silent = open.reports.iter().enumerate();
        let silent = silent.filter(|(_, report)| report.is_none());
        let late = silent.filter_map(|(shard, _)| Some((shard, self.last.of(shard)?.clone())));
        self.last = Arc::new(Reports {
            late: late.collect(),
            shards: open.reports,
        });
        for asker in open.askers {
            // An asker that went away needs no answer.
            let _ = asker.send(Arc::clone(&self.last));
        }
    }
}
