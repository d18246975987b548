//! Messages between clean sessions, which must not wait for a fault on another node.
//!
//! The clients have a thread of their own, because that of the phase blocks while it runs commands.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::mpsc::{self, Sender, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::Version;

use super::phase::SETUP_TIMEOUT;
use crate::device::{Device, MessageSpec, Profile};
use crate::history::{ClientId, Event, History, Kind};
use crate::log::Log;
use crate::timing;
use crate::workload::spec;

/// Maximum time from PUBLISH to delivery. It is below the failover timeout.
pub(super) const DELIVERED_WITHIN: Duration = Duration::from_secs(2);

/// Socket polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Interval between two messages of a client.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

/// One client per node. All publish and subscribe to one topic, which no stored session wants.
pub(super) struct CleanTraffic {
    /// Dropping it ends the traffic.
    running: Sender<()>,
    thread: JoinHandle<Result<Duration, String>>,
}

impl CleanTraffic {
    /// Returns once messages flow between all `addresses`, or the set-up has failed. They have the QoS
    /// `levels` in turn, and must arrive within `bound`.
    pub(super) fn start(
        topic: String,
        addresses: Vec<SocketAddr>,
        levels: &'static [Qos],
        bound: Duration,
    ) -> Self {
        let ((running, stop), (starting, started)) = (mpsc::channel(), mpsc::channel::<()>());
        let thread = thread::spawn(move || {
            let mut clients = Clients::connect(&topic, &addresses, levels)?;
            drop(starting);
            while stop.try_recv() == Err(TryRecvError::Empty) {
                clients.publish();
                clients.poll();
            }
            let bound = timing::timeout(bound);
            loop {
                let (history, now) = (&clients.log.history, clients.log.now());
                if let Some(slowest) = audit(history, now, bound)? {
                    return Ok(slowest);
                }
                clients.poll();
            }
        });
        // It returns when the thread drops the sender.
        _ = started.recv();
        Self { running, thread }
    }

    /// Ends the traffic, and returns the longest delay.
    ///
    /// # Errors
    ///
    /// If the set-up has failed, a message was late, lost or refused, or a connection has ended.
    pub(super) fn finish(self) -> Result<Duration, String> {
        drop(self.running);
        let result = self.thread.join().expect("the clients do not panic");
        result.map_err(|error| format!("clean sessions on other nodes: {error}"))
    }
}

struct Clients {
    devices: Vec<Device>,
    log: Log,
    topic: Rc<str>,
    levels: &'static [Qos],
    rounds: usize,
    publish_at: Duration,
}

impl Clients {
    /// Waits until each client has a message from every one. The history begins then.
    fn connect(
        topic: &str,
        addresses: &[SocketAddr],
        levels: &'static [Qos],
    ) -> Result<Self, String> {
        let mut log = Log::new(0);
        let profiles = addresses.iter().enumerate().map(|(node, address)| Profile {
            name: format!("{topic}-{address}"),
            version: Version::V5,
            expiry_s: 0,
            receive_maximum: None,
            window: 64,
            node,
        });
        let mut clients = Self {
            devices: profiles.map(|it| Device::new(it, &mut log)).collect(),
            log,
            topic: Rc::from(topic),
            levels,
            rounds: 0,
            publish_at: Duration::ZERO,
        };
        let mut paths = BTreeSet::new();
        while paths.len() < addresses.len().pow(2) {
            if clients.log.now() > SETUP_TIMEOUT {
                return Err("clients can't connect and subscribe".to_owned());
            }
            for (device, address) in clients.devices.iter_mut().zip(addresses) {
                if !device.is_open() {
                    device.clean = true;
                    device.connect(*address, &mut clients.log);
                } else if device.is_connected()
                    && !device.is_subscribed(topic)
                    && !device.has_pending_request()
                {
                    device.subscribe(&spec(topic, Qos::ExactlyOnce, 0), &mut clients.log);
                }
            }
            clients.publish();
            clients.poll();
            let history = &mut clients.log.history;
            for (_, event) in std::mem::take(&mut history.events) {
                if let Event::Delivered(client, delivery) = event
                    && let Some(message) = delivery.message.and_then(|id| history.message(id))
                {
                    paths.insert((message.publisher, client));
                }
            }
        }
        Ok(clients)
    }

    /// Lets each client publish if that is due.
    fn publish(&mut self) {
        if self.log.now() < self.publish_at {
            return;
        }
        self.publish_at = self.log.now() + PUBLISH_INTERVAL;
        self.rounds += 1;
        let message = MessageSpec {
            topic: Rc::clone(&self.topic),
            qos: self.levels[self.rounds % self.levels.len()],
            kind: Kind::Plain,
            padding: 0,
        };
        for device in self.devices.iter_mut().filter(|it| it.is_connected()) {
            device.publish(&message, &mut self.log);
        }
    }

    fn poll(&mut self) {
        for device in &mut self.devices {
            device.poll(&mut self.log);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The longest delay, or `None` while a message can still arrive within `bound`.
fn audit(history: &History, now: Duration, bound: Duration) -> Result<Option<Duration>, String> {
    let (mut owed, mut delays) = (BTreeMap::new(), Vec::new());
    for (at, event) in &history.events {
        if let Event::Sent(id) = event {
            owed.extend((0..history.clients.len()).map(|client| ((*id, ClientId(client)), *at)));
        } else if let Event::Delivered(client, delivery) = event {
            let sent = delivery
                .message
                .and_then(|id| owed.remove_entry(&(id, *client)));
            delays.extend(sent.map(|(key, sent)| (at.saturating_sub(sent), key)));
        } else if let Event::Closed(client) | Event::Fault(client, _) = event {
            return Err(format!("{}: {event:?}", history.client(*client).name));
        }
    }
    delays.extend(
        owed.iter()
            .map(|(key, sent)| (now.saturating_sub(*sent), *key)),
    );
    let (delay, (id, client)) = delays.into_iter().max().ok_or("no message was sent")?;
    if delay > bound {
        let name = &history.client(client).name;
        let events = history.describe_message(Some(id), Some(client));
        return Err(format!("{name} waited {delay:.1?} for a message\n{events}"));
    }
    Ok(owed.is_empty().then_some(delay))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Client, Delivery, MessageId};

    /// Audits one message that was sent at time zero, and what has happened at `now_s`.
    fn verdict(now_s: u64, event: Option<Event>) -> Result<Option<Duration>, String> {
        let (mut history, now) = (History::default(), Duration::from_secs(now_s));
        history.add_client(Client {
            name: "one".to_owned(),
            expiry: Duration::ZERO,
            node: 0,
        });
        history.events = vec![(Duration::ZERO, Event::Sent(MessageId(0)))];
        history.events.extend(event.map(|it| (now, it)));
        audit(&history, now, DELIVERED_WITHIN)
    }

    #[test]
    fn a_late_or_lost_message_and_a_closed_connection_fail_the_audit() {
        let delivery = Delivery {
            offset: None,
            message: Some(MessageId(0)),
            topic: Rc::from("t"),
            qos: Qos::AtLeastOnce,
            retain: false,
            empty: false,
            identifiers: Vec::new(),
        };
        let delivered = Some(Event::Delivered(ClientId(0), delivery));
        assert_eq!(verdict(2, delivered.clone()), Ok(Some(DELIVERED_WITHIN)));
        assert_eq!(verdict(2, None), Ok(None));
        assert!(verdict(3, delivered).is_err_and(|it| it.contains("waited 3.0s")));
        assert!(verdict(3, None).is_err_and(|it| it.contains("waited 3.0s")));
        assert!(verdict(1, Some(Event::Closed(ClientId(0)))).is_err());
    }
}
