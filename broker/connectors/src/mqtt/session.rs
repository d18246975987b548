//! One connection of the pool, and its task. It also serves the sources that share it.
//!
//! Callers write to the transport themselves. The task reads, keeps the connection alive, and sends what the transport did not take at once.

use core::convert::Infallible;
use core::future::poll_fn;
use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, SetOnce, watch};
use tokio::task::JoinSet;
use wire_mqtt::ReasonCode;

use super::inbox::Inbox;
use super::link::Link;
use super::requests::{Answer, Request, Requests};
use super::stall::StallDetector;
use super::subscriber::Subscription;
use crate::contract::{Failure, SourceSettings};
use crate::runtime::lock;
use crate::setting::Interval;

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
    /// Whether this side causes the end. That says nothing about the messages in flight, unless one `is_ignored`.
    is_ended_locally: AtomicBool,
    /// Whether the broker has received a request, and has not answered it in time.
    is_ignored: AtomicBool,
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
            is_ended_locally: AtomicBool::new(false),
            is_ignored: AtomicBool::new(false),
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
            if driver
                .shared
                .with(|open| open.requests.link.has_timed_out())
                == Some(true)
            {
                driver.shared.is_ended_locally.store(true, Relaxed);
            }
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

    /// Notes that a new connection may take over the client ID, unless this one has ended already.
    pub(super) fn expect_takeover(&self) {
        if self.check().is_ok() {
            self.shared.is_ended_locally.store(true, Relaxed);
        }
    }

    /// Whether a time limit or a takeover by this side is the cause, once the connection has ended.
    pub(super) fn is_ended_locally(&self) -> bool {
        self.shared.is_ended_locally.load(Relaxed)
    }

    /// Waits until the connection has ended, and returns what that means for its requests.
    async fn failure(&self) -> Failure {
        let reason = self.ended().await;
        if self.is_ended_locally() && !self.shared.is_ignored.load(Relaxed) {
            Failure::Unavailable(reason)
        } else {
            Failure::Retry(reason)
        }
    }

    /// Awaits a [`Self::write`] or a [`Self::answer`], and closes the connection if that makes no progress for `limit`.
    pub(super) async fn within<T>(&self, limit: Duration, wait: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            result = wait => result,
            never = self.close_if_stalled(limit) => match never {},
        }
    }

    async fn close_if_stalled(&self, limit: Duration) -> Infallible {
        let mut detector = StallDetector::new(limit);
        loop {
            tokio::time::sleep(detector.interval()).await;
            // While the inbox is full, the answer may have arrived and is not read.
            if !self.inbox.borrow().has_room() {
                detector = StallDetector::new(limit);
                continue;
            }
            self.shared.with(|Open { requests, task }| {
                if detector.is_stalled(requests.progress()) {
                    self.shared
                        .is_ignored
                        .store(detector.is_delivered(), Relaxed);
                    let reason = format!("no progress within {}", Interval(limit));
                    requests.link.time_out(reason);
                    task.wake_by_ref();
                }
            });
        }
    }

    /// Waits for room, and writes `request`. [`Self::flush`] sends it, and [`Self::answer`] gives its result.
    pub(super) async fn write(&self, request: Request<'_>) -> Answer {
        loop {
            let room = self.shared.room.notified();
            match self.shared.with(|open| open.requests.write(request)) {
                Some(Some(answer)) => return answer,
                Some(None) => self.flush(),
                None => return Answer::Known(Err(self.failure().await)),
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
                Err(_) => Err(self.failure().await),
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

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::{TcpSocket, TcpStream};
    use tokio::task::{JoinHandle, yield_now};
    use wire_message::{Qos, TopicRef};
    use wire_mqtt::{Connect, Packet, Publish, Version};

    use super::*;
    use crate::mqtt::publisher::Message;
    use crate::mqtt::transport::Transport;
    use crate::setting::Tls;

    const CONNACK: &[u8] = &[0x20, 3, 0, 0, 0];
    const HOUR: Duration = Duration::from_hours(1);

    /// A session, and the broker's end of it, which buffers little. Time is simulated from then on.
    async fn connect(keep_alive_s: u16) -> (Arc<Session>, TcpStream) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(16 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let server = listener.local_addr().unwrap().to_string();
        let transport = Transport::new(&server, &Tls::default(), &[], Duration::ZERO).unwrap();
        let connect = Connect {
            keep_alive_s,
            ..Connect::new(Version::V5, "bridge")
        };
        let accept = async {
            let (mut broker, _) = listener.accept().await.unwrap();
            broker.write_all(CONNACK).await.unwrap();
            broker
        };
        let (link, broker) = tokio::join!(Link::open(&transport, &connect, 32), accept);
        let session = Session::spawn(link.map_err(String::from).unwrap(), Sharing::default());
        tokio::time::pause();
        (Arc::new(session), broker)
    }

    /// Publishes `bytes` at QoS 1, and awaits the failure in a task.
    async fn publish(session: &Arc<Session>, bytes: usize, limit: Duration) -> JoinHandle<Failure> {
        let (payload, mut packet) = (vec![0; bytes], Vec::new());
        let publish = Packet::Publish(Publish::new(TopicRef::new("t").unwrap(), &payload));
        publish.encode(Version::V5, &mut packet).unwrap();
        let message = Message {
            key: 0,
            packet,
            qos: Qos::AtLeastOnce,
            expiry_interval_s: None,
        };
        let answer = session.write(Request::Publish(&message)).await;
        session.flush();
        let session = Arc::clone(session);
        tokio::spawn(async move {
            let result = session.within(limit, session.answer(answer)).await;
            result.unwrap_err()
        })
    }

    /// Reads a little, and then lets half a second pass, for 20 seconds.
    #[expect(
        clippy::disallowed_methods,
        reason = "a deadline for a hang, in real time"
    )]
    async fn read_slowly(session: &Session, broker: &TcpStream) {
        let transferred = || {
            let progress = session.shared.with(|open| open.requests.progress());
            progress.expect("the connection is open").transferred
        };
        for _ in 0..40 {
            let (before, start) = (transferred(), std::time::Instant::now());
            while transferred() == before {
                assert!(start.elapsed() < Duration::from_mins(1));
                _ = broker.try_read(&mut [0; 4096]);
                yield_now().await;
            }
            tokio::time::advance(Duration::from_millis(500)).await;
        }
        assert_eq!(session.check(), Ok(()));
    }

    fn unavailable(reason: &str) -> Failure {
        Failure::Unavailable(reason.to_owned())
    }

    #[tokio::test]
    async fn the_keep_alive_ends_an_upload_only_when_it_stops() {
        let (session, broker) = connect(2).await;
        let failure = publish(&session, 8 << 20, HOUR).await;
        read_slowly(&session, &broker).await;
        let expected = unavailable("broker did not answer a ping");
        assert_eq!(failure.await.unwrap(), expected);
    }

    #[tokio::test]
    async fn the_request_timeout_ends_an_upload_only_when_it_stops() {
        let (session, broker) = connect(0).await;
        let failure = publish(&session, 8 << 20, Duration::from_secs(2)).await;
        read_slowly(&session, &broker).await;
        assert_eq!(failure.await.unwrap(), unavailable("no progress within 2s"));
        assert!(session.check().is_err());
    }

    #[tokio::test]
    async fn a_message_may_be_the_cause_if_the_broker_receives_and_ignores_it() {
        let (session, _broker) = connect(0).await;
        tokio::time::resume();
        let failure = publish(&session, 1, Duration::from_secs(2)).await;
        while session
            .shared
            .with(|open| open.requests.progress().is_delivered)
            == Some(false)
        {
            yield_now().await;
        }
        tokio::time::pause();
        let expected = Failure::Retry("no progress within 2s".to_owned());
        assert_eq!(failure.await.unwrap(), expected);
    }

    #[tokio::test]
    async fn a_message_may_be_the_cause_if_the_broker_closes_the_connection() {
        let (session, broker) = connect(0).await;
        tokio::time::resume();
        let failure = publish(&session, 1, HOUR).await;
        drop(broker);
        assert!(matches!(failure.await.unwrap(), Failure::Retry(_)));
    }

    #[tokio::test]
    async fn a_message_is_not_the_cause_of_a_takeover() {
        let (session, broker) = connect(0).await;
        tokio::time::resume();
        let failure = publish(&session, 1, HOUR).await;
        session.expect_takeover();
        drop(broker);
        assert!(matches!(failure.await.unwrap(), Failure::Unavailable(_)));
    }
}
