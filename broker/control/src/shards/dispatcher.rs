//! The task through which the control plane talks to the shards.
//!
//! At most one request for metrics is outstanding. Callers that arrive meanwhile share the next one, so metrics are never
//! older than the call. Admin queries are forwarded to the shard that they name.

mod reports;
mod retained;
mod rules;
mod stored_rules;
mod streams;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use shard_engine::{
    Access, AdminQuery, AdminReply, ControlInput, ControlOutput, ControlRequestId, MemoryPressure,
    RuleEffects, RuleReport, RuleSet, Settings, StreamDefinition, TraceTarget,
};
use store_model::{Number, Release};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use wire_message::{ClientId, Message, ShardId, TopicFilter, TopicName};

use self::stored_rules::RuleLoader;
use super::mailbox::Mailboxes;
use super::packet_trace::{TraceEvents, TraceSubscribers};
use super::snapshot::ShardMetrics;
use crate::access::{AccessChain, Affected, AuthWorkers, AuthzJob, Denials, ExternalAuthorizer};

pub(crate) use reports::Reports;

/// A shard that does not reply within this time counts as unresponsive.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a query waits whose reply follows a durable write. It outlasts a failover.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

/// Capacity of the dispatcher's request queue. Full: the caller waits.
const REQUESTS_MAX: usize = 64;

enum Request {
    Access(Arc<dyn Access>, AccessChain, Affected),
    Count(Vec<TopicFilter>),
    DeleteRetained(ShardId, Vec<TopicName>, oneshot::Sender<AdminReply>),
    Effects(ShardId, RuleEffects, oneshot::Sender<AdminReply>),
    Query(ShardId, AdminQuery, oneshot::Sender<AdminReply>),
    MemoryPressure(MemoryPressure),
    Publish(Arc<Message>),
    Release(ShardId, Vec<(Number, Release)>),
    Rules(Arc<RuleSet>),
    Settings(Arc<Settings>),
    Streams(Arc<[StreamDefinition]>),
    Report(oneshot::Sender<Arc<Reports>>),
    Trace(TraceTarget, oneshot::Sender<Option<TraceEvents>>),
}

/// A cloneable handle to the dispatcher.
#[derive(Clone)]
pub(crate) struct DispatcherHandle {
    requests: mpsc::Sender<Request>,
    rule_reports: Arc<Mutex<Option<mpsc::UnboundedReceiver<RuleReport>>>>,
    group_seen: Arc<Notify>,
}

impl DispatcherHandle {
    /// Sends a request that has no reply. Without a dispatcher the process is ending.
    async fn send(&self, request: Request) {
        _ = self.requests.send(request).await;
    }

    /// Sends a request and waits for its reply; `None` if the dispatcher is gone.
    async fn call<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.send(request(reply)).await;
        response.await.ok()
    }

    /// Sends a request for all shards, and waits until each has processed it or has timed out.
    async fn send_and_wait(&self, request: Request) {
        self.send(request).await;
        // Shards process inputs in order, so a report is a barrier.
        self.reports().await;
    }

    /// The metrics of all shards; empty during shutdown, when the dispatcher is gone.
    pub(crate) async fn reports(&self) -> Arc<Reports> {
        self.call(Request::Report).await.unwrap_or_default()
    }

    /// Sends a query to one shard. Returns `None` on timeout; the shard may still execute it later.
    pub(crate) async fn query_shard(
        &self,
        shard: ShardId,
        query: AdminQuery,
    ) -> Option<AdminReply> {
        let is_write = matches!(
            query,
            AdminQuery::Publish(_)
                | AdminQuery::Cancel(_)
                | AdminQuery::Import(..)
                | AdminQuery::CopyRetained(_)
                | AdminQuery::CopySession(_)
                | AdminQuery::Remove(_)
                | AdminQuery::Subscribe(_)
                | AdminQuery::Unsubscribe(..)
                | AdminQuery::Withdraw(_)
        );
        let timeout = if is_write {
            WRITE_TIMEOUT
        } else {
            REPLY_TIMEOUT
        };
        let response = self.call(|reply| Request::Query(shard, query, reply));
        tokio::time::timeout(timeout, response).await.ok()?
    }

    /// Installs a policy and an access chain, and waits until each shard has the policy or has timed out. By then,
    /// it has been applied to the clients in `first`.
    pub(crate) async fn change_access(
        &self,
        access: Arc<dyn Access>,
        access_chain: AccessChain,
        affected: Affected,
    ) {
        self.send_and_wait(Request::Access(access, access_chain, affected))
            .await;
    }

    /// Installs settings, and waits until each shard has them or has timed out.
    pub(crate) async fn change_settings(&self, settings: Arc<Settings>) {
        self.send_and_wait(Request::Settings(settings)).await;
    }

    /// Traces the packets of `target` until the receiver is dropped; `None` if the limit on traces is reached.
    pub(crate) async fn trace(&self, target: TraceTarget) -> Option<TraceEvents> {
        let events = self.call(|reply| Request::Trace(target, reply)).await??;
        // A barrier, so that no packet is missed after this returns.
        self.reports().await;
        Some(events)
    }

    /// Replaces the set of topics whose messages are counted.
    pub(crate) async fn count_topics(&self, topics: Vec<TopicFilter>) {
        self.send(Request::Count(topics)).await;
    }

    /// Sends the memory pressure to all shards.
    pub(crate) async fn set_memory_pressure(&self, pressure: MemoryPressure) {
        self.send(Request::MemoryPressure(pressure)).await;
    }

    /// Waits until a shard has seen a new shared subscription.
    pub(crate) async fn group_seen(&self) {
        self.group_seen.notified().await;
    }

    /// Publishes a message with the broker as its publisher.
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
    let group_seen = Arc::new(Notify::new());
    tokio::spawn(
        Dispatcher {
            loader: RuleLoader::new(Arc::clone(&auth.access_chain().dynamic.rules), &mailboxes),
            mailboxes,
            auth,
            authorizer,
            denials,
            report_id: ControlRequestId(0),
            pending: None,
            next_callers: Vec::new(),
            last: Arc::default(),
            last_query: ControlRequestId(0),
            queries: BTreeMap::new(),
            subscribers: TraceSubscribers::default(),
            rule_reports,
            group_seen: Arc::clone(&group_seen),
        }
        .run(inbox),
    );
    DispatcherHandle {
        requests,
        rule_reports: Arc::new(Mutex::new(Some(reported))),
        group_seen,
    }
}

struct Dispatcher {
    loader: RuleLoader,
    mailboxes: Mailboxes,
    auth: AuthWorkers,
    authorizer: ExternalAuthorizer,
    denials: Denials,
    report_id: ControlRequestId,
    pending: Option<PendingReport>,
    /// Callers that wait for the next request for metrics, one per API request or task.
    next_callers: Vec<oneshot::Sender<Arc<Reports>>>,
    /// The result of the last request for metrics.
    last: Arc<Reports>,
    /// The ID of the last admin query. Requests for metrics are numbered separately.
    last_query: ControlRequestId,
    /// The reply channels of pending queries, one per API request in progress. Each new query removes the cancelled ones.
    queries: BTreeMap<ControlRequestId, oneshot::Sender<AdminReply>>,
    subscribers: TraceSubscribers,
    rule_reports: mpsc::UnboundedSender<RuleReport>,
    group_seen: Arc<Notify>,
}

/// The outstanding request for metrics.
struct PendingReport {
    deadline: Instant,
    reports: Vec<Option<ShardMetrics>>,
    callers: Vec<oneshot::Sender<Arc<Reports>>>,
}

impl Dispatcher {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        loop {
            self.request_reports().await;
            let deadline = self.pending.as_ref().map(|pending| pending.deadline);
            let expired = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => core::future::pending().await,
                }
            };
            tokio::select! {
                request = inbox.recv() => match request {
                    Some(Request::Access(access, access_chain, affected)) => {
                        self.auth.set_access_chain(access_chain);
                        self.install_access(access, affected).await;
                    }
                    Some(Request::MemoryPressure(pressure)) => {
                        self.broadcast(|| ControlInput::MemoryPressure(pressure)).await;
                    }
                    Some(Request::Count(topics)) => {
                        self.subscribers.count(topics);
                        self.update_traces().await;
                    }
                    Some(Request::Query(shard, query, caller)) => {
                        let id = self.register_query(caller);
                        self.send(shard, ControlInput::Query { id, query }).await;
                    }
                    Some(Request::DeleteRetained(shard, topics, caller)) => {
                        let id = self.register_query(caller);
                        self.send(shard, ControlInput::DeleteRetained(id, topics)).await;
                    }
                    Some(Request::Effects(shard, effects, caller)) => {
                        let id = self.register_query(caller);
                        self.send(shard, ControlInput::RuleEffects(id, effects)).await;
                    }
                    Some(Request::Release(shard, releases)) => {
                        self.send(shard, ControlInput::Release(releases)).await;
                    }
                    Some(Request::Rules(set)) => {
                        self.broadcast(|| ControlInput::Rules(Arc::clone(&set))).await;
                    }
                    Some(Request::Settings(new)) => {
                        self.broadcast(|| ControlInput::Settings(Arc::clone(&new))).await;
                    }
                    Some(Request::Streams(all)) => {
                        self.broadcast(|| ControlInput::Streams(Arc::clone(&all))).await;
                    }
                    Some(Request::Report(caller)) => {
                        self.update_traces().await;
                        self.next_callers.push(caller);
                    }
                    Some(Request::Trace(target, caller)) => {
                        // If the caller is gone, its slot is freed with the next update.
                        let _ = caller.send(self.subscribers.add(target));
                        self.update_traces().await;
                    }
                    // One shard publishes for the broker; its engine routes to all others.
                    Some(Request::Publish(message)) => {
                        self.send(ShardId(0), ControlInput::Publish(message)).await;
                    }
                    None => return,
                },
                Some((shard, output)) = self.mailboxes.from_shards.recv() => {
                    self.handle_output(shard, output).await;
                }
                () = expired => self.complete_reports(),
            }
        }
    }

    /// Requests metrics if callers wait and no request is outstanding.
    async fn request_reports(&mut self) {
        if self.pending.is_some() || self.next_callers.is_empty() {
            return;
        }
        self.report_id.0 += 1;
        let deadline = Instant::now() + REPLY_TIMEOUT;
        let reports = vec![None; self.mailboxes.shards];
        self.pending = Some(PendingReport {
            deadline,
            reports,
            callers: core::mem::take(&mut self.next_callers),
        });
        let id = self.report_id;
        self.broadcast(|| ControlInput::Report(id)).await;
    }

    async fn install_access(&mut self, access: Arc<dyn Access>, affected: Affected) {
        let names: Arc<[ClientId]> = affected.names.into();
        if !affected.has_others {
            let input = || ControlInput::ClientAccess(Arc::clone(&access), Arc::clone(&names));
            return self.broadcast(input).await;
        }
        self.broadcast(|| ControlInput::Access(Arc::clone(&access)))
            .await;
        if !names.is_empty() {
            self.broadcast(|| ControlInput::Recheck(Arc::clone(&names)))
                .await;
        }
    }

    async fn broadcast(&mut self, input: impl Fn() -> ControlInput) {
        for shard in (0..=u8::MAX).take(self.mailboxes.shards) {
            self.send(ShardId(shard), input()).await;
        }
    }

    fn register_query(&mut self, caller: oneshot::Sender<AdminReply>) -> ControlRequestId {
        self.queries.retain(|_, caller| !caller.is_closed());
        self.last_query.0 += 1;
        self.queries.insert(self.last_query, caller);
        self.last_query
    }

    /// Sends the trace targets to the shards if they have changed.
    async fn update_traces(&mut self) {
        if let Some(targets) = self.subscribers.changed() {
            self.broadcast(|| ControlInput::Trace(Arc::clone(&targets)))
                .await;
        }
    }

    async fn handle_output(&mut self, shard: ShardId, output: ControlOutput) {
        match output {
            ControlOutput::Denied(denial) => {
                self.denials
                    .report_from_shard(self.auth.access_chain(), &denial);
            }
            ControlOutput::DeniedMore(count) => self.denials.report_count(count),
            ControlOutput::LoadRules {
                connection,
                client,
                username,
            } => self.loader.load(shard, connection, client, username),
            ControlOutput::RulesApplied(version) => self.loader.set_applied(shard, version),
            ControlOutput::GroupSeen => self.group_seen.notify_one(),
            ControlOutput::Reply { id, reply } => {
                // The caller may be gone.
                _ = self.queries.remove(&id).map(|caller| caller.send(reply));
            }
            ControlOutput::Report {
                id,
                counters,
                gauges,
                latencies: delays,
            } if id == self.report_id => {
                let metrics = ShardMetrics {
                    counters: *counters,
                    gauges,
                    latencies: *delays,
                };
                self.add_report(shard, metrics);
            }
            // Fails only during shutdown.
            ControlOutput::Rule(report) => _ = self.rule_reports.send(report),
            ControlOutput::Traced(event) => {
                self.subscribers.publish(&Arc::from(event));
                self.update_traces().await;
            }
            ControlOutput::Replaced(access) => {
                tokio::task::spawn_blocking(move || drop(access));
            }
            // A late report is ignored. A stopped shard is detected when its thread ends.
            ControlOutput::Report { .. } | ControlOutput::Stopped => {}
            ControlOutput::Authenticate {
                connection,
                credentials,
            } => {
                if let Some(reply) = self.auth.authenticate(shard, connection, credentials) {
                    self.send(shard, reply).await;
                }
            }
            ControlOutput::Hook {
                connection,
                verdict,
            } => self.authorizer.await_verdict((shard, connection), verdict),
            ControlOutput::Authorize {
                connection,
                principal,
                requests,
                trigger,
            } => {
                let access_chain = self.auth.access_chain().clone();
                let job = AuthzJob {
                    principal,
                    requests,
                    trigger,
                };
                self.authorizer
                    .authorize(access_chain, (shard, connection), job);
            }
        }
    }

    async fn send(&self, shard: ShardId, input: ControlInput) {
        // Fails only during shutdown.
        let _ = self.mailboxes.to_shards.send((shard, input)).await;
    }

    fn add_report(&mut self, shard: ShardId, metrics: ShardMetrics) {
        let Some(pending) = &mut self.pending else {
            return;
        };
        if let Some(report) = pending.reports.get_mut(shard.index()) {
            *report = Some(metrics);
        }
        if pending.reports.iter().all(Option::is_some) {
            self.complete_reports();
        }
    }

    fn complete_reports(&mut self) {
        let Some(pending) = self.pending.take() else {
            return;
        };
        let silent = pending.reports.iter().enumerate();
        let silent = silent.filter(|(_, report)| report.is_none());
        let late = silent.filter_map(|(shard, _)| Some((shard, self.last.of(shard)?.clone())));
        self.last = Arc::new(Reports {
            late: late.collect(),
            shards: pending.reports,
        });
        for caller in pending.callers {
            // The caller may be gone.
            let _ = caller.send(Arc::clone(&self.last));
        }
    }
}
