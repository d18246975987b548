//! One ExHook server: its connection, the hooks that it has registered, and the queues of its events.

use core::time::Duration;
use std::fs;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use prost::Message as _;
use serde_json::Value;
use shard_rules::Notification;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};
use wire_message::{Seed, TopicRef};

use super::counts::Counters;
use super::grpc::{CallError, Channel, Endpoint};
use super::point::{HookSpecs, Registration};
use super::proto::{DESCRIPTION, Fields, LoadedResponse, VERSION, ValuedResponse, with_field_1};
use super::{CallCounts, Point, ServerSettings};
use crate::FailedAction;
use crate::executor::lock;
use crate::limits::{ATTEMPTS_MAX, EVENT_BYTES_MAX};
use crate::plugins::Node;

/// The first pause between attempts to connect, and the longest once the server has been loaded.
const RECONNECT_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// How long a change of the configuration, or the end of the process, waits for a server.
const LIFECYCLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The memory overhead of a queued event.
const EVENT_BYTES: usize = 256;

/// The state of a server on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerStatus {
    /// It is not enabled.
    Disabled,
    /// Calls wait for an attempt to connect.
    Connecting,
    /// It has answered `OnProviderLoaded`.
    Connected,
    /// The last attempt has failed for this reason, and calls fail at once.
    Disconnected(String),
}

/// `None` while connecting.
type Link = Option<Result<Channel, String>>;

type Queued = (Arc<Server>, Point, Fields, OwnedSemaphorePermit);

/// An ExHook server.
#[derive(Debug)]
pub struct Server {
    /// Its settings.
    pub settings: ServerSettings,
    /// The source of the settings, including secrets.
    pub document: Value,
    pub(super) node: Arc<Node>,
    endpoint: Endpoint,
    link: watch::Sender<Link>,
    /// `None` until it has registered its hooks with this node.
    registration: Mutex<Option<Arc<Registration>>>,
    /// Indexed by hook point ([`Point`]). The last element is the total.
    counters: Box<[Counters]>,
    sampled_at: Mutex<Instant>,
    /// When a message last passed because its call had failed.
    pub(crate) bypassed_at: Mutex<Option<Instant>>,
    /// Bounded by `capacity`.
    queues: Box<[mpsc::UnboundedSender<Queued>]>,
    capacity: Arc<Semaphore>,
    /// The other ends of the queues, until it is started.
    unstarted: Mutex<Vec<mpsc::UnboundedReceiver<Queued>>>,
    connector: Mutex<Option<AbortHandle>>,
}

impl Server {
    /// A server with the hooks that it registered last, also before a restart: it must not be bypassed while it is down.
    pub(crate) fn new(document: &Value, node: &Arc<Node>) -> Result<Arc<Self>, String> {
        let settings = ServerSettings::parse(document)?;
        let stored = fs::read(node.folder.path(&file_name(&settings))).unwrap_or_default();
        let stored = serde_json::from_slice::<HookSpecs>(&stored).ok();
        let registration = stored.and_then(|specs| Registration::new(&specs).ok());
        let queues = (0..settings.pool_size).map(|_| mpsc::unbounded_channel());
        let (queues, unstarted): (Vec<_>, _) = queues.unzip();
        Ok(Arc::new(Self {
            endpoint: Endpoint::new(&settings.url, &settings.ssl)?,
            settings,
            document: document.clone(),
            node: Arc::clone(node),
            link: watch::Sender::new(None),
            registration: Mutex::new(registration.map(Arc::new)),
            counters: (0..=Point::ALL.len())
                .map(|_| Counters::default())
                .collect(),
            sampled_at: Mutex::new(Instant::now()),
            bypassed_at: Mutex::default(),
            queues: queues.into(),
            capacity: Arc::new(Semaphore::new(EVENT_BYTES_MAX)),
            unstarted: Mutex::new(unstarted),
            connector: Mutex::default(),
        }))
    }

    /// Its state on this node.
    #[must_use]
    pub fn status(&self) -> ServerStatus {
        match &*self.link.borrow() {
            _ if !self.settings.enable => ServerStatus::Disabled,
            None => ServerStatus::Connecting,
            Some(Ok(_)) => ServerStatus::Connected,
            Some(Err(reason)) => ServerStatus::Disconnected(reason.clone()),
        }
    }

    /// The hooks that it has registered, each with its topic filters and its calls.
    #[must_use]
    pub fn hooks(&self) -> Vec<(&'static str, Vec<String>, CallCounts)> {
        let registration = lock(&self.registration).clone().unwrap_or_default();
        let hooks = registration.0.iter().map(|(point, filters)| {
            let filters = filters.iter().map(|it| it.as_str().to_owned()).collect();
            (point.name(), filters, self.counters[*point as usize].read())
        });
        hooks.collect()
    }

    /// The calls of all its hooks.
    #[must_use]
    pub fn counts(&self) -> CallCounts {
        self.counters[Point::ALL.len()].read()
    }

    /// The hooks to call. With `failed_action = deny`, a server that has not registered may have any of them.
    pub(crate) fn registration(&self) -> Arc<Registration> {
        let registered = lock(&self.registration).clone();
        registered.unwrap_or_else(|| match self.settings.failed_action {
            FailedAction::Deny => Arc::new(Registration::of_all_checks()),
            FailedAction::Ignore => Arc::default(),
        })
    }

    pub(crate) fn forget_registration(&self) {
        // The file is missing if the server has never responded.
        _ = fs::remove_file(self.node.folder.path(&file_name(&self.settings)));
    }

    /// Updates the rates, if a second has passed.
    pub(crate) fn sample(&self) {
        let mut sampled_at = lock(&self.sampled_at);
        let span = sampled_at.elapsed();
        if span >= Duration::from_secs(1) {
            *sampled_at = Instant::now();
            self.counters.iter().for_each(|it| it.sample(span));
        }
    }

    /// Starts connecting. Further calls do nothing.
    pub(crate) fn start(self: &Arc<Self>) {
        let (queues, executor) = (
            core::mem::take(&mut *lock(&self.unstarted)),
            &self.node.executor,
        );
        if queues.is_empty() {
            return;
        }
        for mut queue in queues {
            executor.spawn(async move {
                while let Some((server, point, request, _permit)) = queue.recv().await {
                    // The outcome is counted.
                    _ = server.call(point, request, |_| Ok(())).await;
                }
            });
        }
        let connector = executor.spawn(Arc::clone(self).stay_connected());
        *lock(&self.connector) = Some(connector.abort_handle());
    }

    /// Waits a moment for the outcome of its first attempt to connect.
    pub(crate) async fn first_attempt(&self) {
        // A slow server's hooks follow later.
        _ = timeout(LIFECYCLE_TIMEOUT, self.channel()).await;
    }

    /// Stops reconnecting. Calls that are under way or queued still use the connection.
    /// With `sends_unloaded`, it also calls `OnProviderUnloaded`.
    pub(crate) fn stop(self: &Arc<Self>, sends_unloaded: bool) -> JoinHandle<()> {
        if let Some(connector) = lock(&self.connector).take() {
            connector.abort();
        }
        self.link
            .send_modify(|link| _ = link.get_or_insert_with(|| Err("it is stopped".into())));
        let link = self.link.borrow().clone().filter(|_| sends_unloaded);
        let request = Fields::default().meta(1, &self.node);
        self.node.executor.spawn(async move {
            if let Some(Ok(channel)) = link {
                // Nothing depends on the answer.
                _ = timeout(
                    LIFECYCLE_TIMEOUT,
                    channel.call("OnProviderUnloaded", &request.0),
                )
                .await;
            }
        })
    }

    async fn stay_connected(self: Arc<Self>) {
        let (mut pause, mut pause_max) = (RECONNECT_DELAYS.0, self.settings.auto_reconnect.0);
        loop {
            let attempted_at = Instant::now();
            match self.within_timeout(self.load()).await {
                Ok((channel, connection)) => {
                    let server = self.settings.name.as_str();
                    info!(
                        code = "exhook_connected",
                        server, "An ExHook server is connected"
                    );
                    self.link.send_replace(Some(Ok(channel)));
                    let mut link = self.link.subscribe();
                    let retired = async { _ = link.wait_for(Option::is_none).await };
                    // A retired connection goes on until its last call ends.
                    tokio::select! {
                        _ = connection => {}
                        () = retired => {}
                    }
                    self.link.send_replace(None);
                    (pause, pause_max) = (RECONNECT_DELAYS.0, Some(RECONNECT_DELAYS.1));
                    sleep(pause.saturating_sub(attempted_at.elapsed())).await;
                }
                Err(reason) => {
                    self.link.send_replace(Some(Err(reason)));
                    let Some(pause_max) = pause_max else { return };
                    sleep(pause).await;
                    pause = (2 * pause).min(pause_max).max(RECONNECT_DELAYS.0);
                }
            }
        }
    }

    /// Connects, and asks the server for its hooks.
    async fn load(&self) -> Result<(Channel, JoinHandle<()>), String> {
        broker_net::check_outbound()?;
        let (channel, connection) = self.endpoint.connect().await?;
        let uptime = self.node.started.elapsed().unwrap_or_default();
        let broker = with_field_1(VERSION)
            .bytes(2, DESCRIPTION)
            .integer(3, u64::try_from(uptime.as_millis()).unwrap_or(0))
            .bytes(4, jiff::Timestamp::now().to_string());
        let request = with_field_1(broker).meta(2, &self.node);
        let response = channel.call("OnProviderLoaded", &request.0).await;
        let response = response.map_err(|error| error.to_string())?;
        let hooks = LoadedResponse::decode(response)
            .map_err(|error| error.to_string())?
            .hooks;
        let specs: HookSpecs = hooks.into_iter().map(|it| (it.name, it.topics)).collect();
        let registration = Some(Arc::new(Registration::new(&specs)?));
        if registration != *lock(&self.registration) {
            let (folder, name) = (self.node.folder.clone(), file_name(&self.settings));
            let json = serde_json::to_vec(&specs).map_err(|error| error.to_string())?;
            // The hooks work without the file, until the next start.
            _ = tokio::task::spawn_blocking(move || folder.write(&name, &json)).await;
            *lock(&self.registration) = registration;
            self.node.registered.notify_one();
        }
        Ok((channel, connection))
    }

    async fn channel(&self) -> Result<Channel, String> {
        let mut link = self.link.subscribe();
        let link = link.wait_for(Option::is_some).await.ok();
        let link = link.and_then(|link| link.clone());
        link.unwrap_or_else(|| Err("it is stopped".to_owned()))
    }

    /// Makes later calls wait for a new connection, if `channel` is still the current one.
    fn retire(&self, channel: &Channel) {
        self.link.send_if_modified(|link| {
            let is_current = matches!(link, Some(Ok(current)) if current.is_same(channel));
            // A server that is stopped does not reconnect.
            let is_retired = is_current && lock(&self.connector).is_some();
            if is_retired {
                *link = None;
            }
            is_retired
        });
    }

    /// Sends a request, and sends it again as long as the server is known not to have processed it.
    async fn send(&self, method: &str, request: &Fields) -> Result<Bytes, String> {
        let mut attempts = 0;
        loop {
            let channel = self.channel().await?;
            let error = match channel.call(method, &request.0).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if matches!(error, CallError::Closing(_)) {
                self.retire(&channel);
            }
            attempts += 1;
            if attempts == ATTEMPTS_MAX || matches!(error, CallError::Other(_)) {
                return Err(error.to_string());
            }
        }
    }

    async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let limit = self.settings.request_timeout;
        let done = timeout(limit.0, Box::pin(work)).await;
        done.unwrap_or_else(|_| Err(format!("no answer within {limit}")))
    }

    /// Calls a hook, decodes the response with `read`, and counts the outcome.
    async fn call<T>(
        &self,
        point: Point,
        request: Fields,
        read: impl FnOnce(Bytes) -> Result<T, String>,
    ) -> Result<T, String> {
        let (method, meta) = point.method();
        let request = request.meta(meta, &self.node);
        let call = self.send(method, &request);
        let result = self.within_timeout(call).await.and_then(read);
        self.count(point, result.is_ok());
        if let Err(reason) = &result {
            let (server, hook) = (self.settings.name.as_str(), point.name());
            debug!(
                code = "exhook_call_failed",
                server, hook, reason, "A call of an ExHook server has failed"
            );
        }
        result
    }

    /// Calls a hook. Returns the decoded result and whether it ends the chain, or `None` if it is to be ignored.
    pub(super) async fn call_with_result<T>(
        &self,
        (point, topic): (Point, Option<TopicRef<'_>>),
        request: Fields,
        read: impl FnOnce(ValuedResponse) -> Result<Option<T>, String>,
    ) -> Result<Option<(T, bool)>, String> {
        let is_registered = lock(&self.registration).is_some();
        if !is_registered {
            let connected = self.within_timeout(self.channel()).await;
            connected.inspect_err(|_| self.count(point, false))?;
        }
        // The caller's snapshot may be older than the registration.
        if !self.registration().wants(point, topic) {
            return Ok(None);
        }
        let decode = |bytes| {
            let response = ValuedResponse::decode(bytes).map_err(|error| error.to_string())?;
            match response.kind {
                ValuedResponse::CONTINUE => Ok(read(response)?.map(|value| (value, false))),
                ValuedResponse::IGNORE => Ok(None),
                ValuedResponse::STOP_AND_RETURN => {
                    let value = read(response)?.ok_or("the response has no value")?;
                    Ok(Some((value, true)))
                }
                kind => Err(format!("the response has the unknown type {kind}")),
            }
        };
        self.call(point, request, decode).await
    }

    fn count(&self, point: Point, has_succeeded: bool) {
        for index in [point as usize, Point::ALL.len()] {
            self.counters[index].count(has_succeeded);
        }
    }

    /// Reserves queue space, and returns a callback that queues the event in order for `client`; `None` if the queue is
    /// full. Runs on shards.
    pub(super) fn notification(
        self: &Arc<Self>,
        point: Point,
        client: &str,
        request: Fields,
    ) -> Option<Notification> {
        let bytes = u32::try_from(EVENT_BYTES + request.0.len()).unwrap_or(u32::MAX >> 3);
        let Ok(permit) = Arc::clone(&self.capacity).try_acquire_many_owned(bytes) else {
            self.count(point, false);
            return None;
        };
        let queue = Seed(0).hash(client.as_bytes()) % self.queues.len() as u64;
        let (server, queue) = (Arc::clone(self), usize::try_from(queue).unwrap_or(0));
        Some(Notification(Box::new(move || {
            // It fails only when the process ends.
            _ = server.queues[queue].send((Arc::clone(&server), point, request, permit));
        })))
    }
}

fn file_name(settings: &ServerSettings) -> String {
    format!("exhook-{}.json", settings.name)
}
