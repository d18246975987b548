//! One connection of the pool, and its task. It also serves the sources that share it.
//!
//! Callers write to the transport themselves. The task reads, keeps the connection alive, and sends what the transport did not take at once.

use core::convert::Infallible;
use core::future::poll_fn;
use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, SetOnce, watch};
use tokio::task::JoinSet;
use wire_mqtt::ReasonCode;

use super::inbox::Inbox;
use super::link::Link;
use super::requests::{Answer, Request, Requests};
use super::subscriber::Subscription;
use crate::contract::{Failure, SourceSettings};
use crate::runtime::lock;

/// What a connection does besides publishing.
#[derive(Default)]
pub(super) struct Sharing {
    /// The connector's sources, if some may use this connection.
    pub(super) sources: Option<watch::Receiver<SourceSettings>>,
    /// Whether all of them do, and not only those with `no_local`.
    pub(super) takes_all: bool,
    /// Whether the broker keeps the session.
    pub(super) is_persistent: bool,
}

/// Dropping it closes the connection.
pub(super) struct Session {
    pub(super) inbox: watch::Sender<Inbox>,
    shared: Arc<Shared>,
    _task: JoinSet<()>,
}

/// What the callers and the task share.
struct Shared {
    /// `None` once the connection has ended.
    open: Mutex<Option<Open>>,
    /// Wakes the callers that wait for room.
    room: Notify,
    /// Why the connection has ended. It is set before `open` is cleared.
    ended: SetOnce<String>,
}

struct Open {
    requests: Requests,
    task: Waker,
}

impl Shared {
    /// Calls `act` unless the connection has ended.
    fn with<T>(&self, act: impl FnOnce(&mut Open) -> T) -> Option<T> {
        lock(&self.open).as_mut().map(act)
    }

    fn poll_turn(&self, context: &mut Context<'_>) -> Poll<Result<(), String>> {
        let polled = self.with(|open| {
            open.task.clone_from(context.waker());
            open.requests.poll_turn(context)
        });
        polled.expect("only the task ends the connection")
    }
}

impl Session {
    pub(super) fn spawn(link: Link, sharing: Sharing) -> Self {
        let inbox = watch::Sender::new(Inbox::new(sharing.is_persistent));
        let open = Open {
            requests: Requests::new(link, sharing.is_persistent),
            task: Waker::noop().clone(),
        };
        let shared = Arc::new(Shared {
            open: Mutex::new(Some(open)),
            room: Notify::new(),
            ended: SetOnce::new(),
        });
        let mut driver = Driver {
            shared: Arc::clone(&shared),
            sharing,
            inbox: inbox.clone(),
        };
        driver.update_sources();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let Err(reason) = driver.run().await;
            _ = driver.shared.ended.set(reason);
            *lock(&driver.shared.open) = None;
            driver.shared.room.notify_waiters();
        });
        Self {
            inbox,
            shared,
            _task: task,
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.shared.ended.get().cloned().map_or(Ok(()), Err)
    }

    /// Waits until the connection has ended, and returns why.
    pub(super) async fn ended(&self) -> String {
        self.shared.ended.wait().await.clone()
    }

    /// Waits for room, and writes `request`. [`Self::flush`] sends it, and [`Self::answer`] gives its result.
    pub(super) async fn write(&self, request: Request<'_>) -> Answer {
        loop {
            let room = self.shared.room.notified();
            match self.shared.with(|open| open.requests.write(request)) {
                Some(Some(answer)) => return answer,
                Some(None) => self.flush(),
                None => return Answer::Known(Err(Failure::Retry(self.ended().await))),
            }
            room.await;
        }
    }

    /// Sends what has been written. The task takes over if the transport is full or fails.
    pub(super) fn flush(&self) {
        let has_sent = self.shared.with(|Open { requests, task }| {
            let sent = requests.link.send(&mut Context::from_waker(task));
            sent.inspect_err(|_| task.wake_by_ref()) == Ok(true)
        });
        if has_sent == Some(true) {
            self.shared.room.notify_waiters();
        }
    }

    /// Returns when the UNSUBSCRIBE is written, or the connection is lost.
    pub(super) async fn unsubscribe(&self, filter: &str) {
        self.write(Request::Unsubscribe(filter)).await;
        self.flush();
    }

    /// The broker's reason code, or why there is none.
    pub(super) async fn answer(&self, answer: Answer) -> Result<ReasonCode, Failure> {
        match answer {
            Answer::Known(result) => result,
            Answer::Awaited(code) => match code.await {
                Ok(code) => Ok(code),
                Err(_) => Err(Failure::Retry(self.ended().await)),
            },
        }
    }
}

struct Driver {
    shared: Arc<Shared>,
    sharing: Sharing,
    inbox: watch::Sender<Inbox>,
}

impl Driver {
    async fn run(&mut self) -> Result<Infallible, String> {
        let mut confirmations = self.inbox.subscribe();
        loop {
            self.acknowledge();
            let has_room = self.inbox.borrow().has_room();
            let mut turn = Ok(());
            tokio::select! {
                result = poll_fn(|context| self.shared.poll_turn(context)), if has_room => turn = result,
                Some(()) = changed(self.sharing.sources.as_mut()) => self.update_sources(),
                _ = confirmations.changed() => {}
            }
            self.take_messages();
            turn?;
            self.shared.room.notify_waiters();
        }
    }

    /// Passes the configured sources to the inbox, and ends the subscriptions of the others.
    fn update_sources(&mut self) {
        let Sharing {
            sources: Some(sources),
            takes_all,
            is_persistent,
        } = &mut self.sharing
        else {
            return;
        };
        let mut sharing = Vec::new();
        for (name, settings) in &*sources.borrow_and_update() {
            // A persistent session queues for a disabled source.
            if (*is_persistent || settings["enable"] == true)
                && let Ok(subscription) = Subscription::parse(&settings["parameters"])
                && (*takes_all || subscription.no_local)
            {
                sharing.push((Arc::<str>::from(name.as_str()), subscription));
            }
        }
        let is_obsolete = |topic: &String| sharing.iter().all(|it| it.1.topic != *topic);
        self.shared
            .with(|open| open.requests.unsubscribe_if(is_obsolete));
        self.inbox.send_modify(|inbox| inbox.set_sources(sharing));
    }

    fn acknowledge(&self) {
        let mut packet_ids = Vec::new();
        // No source waits for this change.
        self.inbox.send_if_modified(|inbox| {
            packet_ids = inbox.take_confirmed();
            false
        });
        self.shared
            .with(|open| open.requests.link.acknowledge(packet_ids));
    }

    fn take_messages(&mut self) {
        let messages = self.shared.with(|open| open.requests.take_messages());
        let Some(messages) = messages.filter(|it| !it.is_empty()) else {
            return;
        };
        // A source that was just added must get the first messages of its subscription.
        let sources = self.sharing.sources.as_ref();
        if sources.is_some_and(|it| it.has_changed().unwrap_or_default()) {
            self.update_sources();
        }
        self.inbox.send_modify(|inbox| {
            for (id, message) in messages {
                inbox.push(id, message);
            }
        });
    }
}

/// Waits for new settings. `None` if there will be none.
async fn changed(sources: Option<&mut watch::Receiver<SourceSettings>>) -> Option<()> {
    sources?.changed().await.ok()
}
