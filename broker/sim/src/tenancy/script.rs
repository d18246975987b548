//! The random behaviour of a tenant's client, or of the operator's service.

use core::time::Duration;

use store_memory::Rng;
use wire_client::{Acknowledge, Settings};
use wire_message::{Instant, Qos};
use wire_mqtt::{FilterRequest, ReasonCode, Version};

use super::after;
use super::host::{Host, Process, Socket};
use super::roles::{Kind, Role, TENANTS};
use crate::client::{Arrival, Client, ConnectOptions, Connection, Event, Recorder};
use crate::history::{Ending, History, Published, Subscription, WillState, mount_of};
use crate::violation::{Checked, ensure};

/// A session expiry interval longer than any run, in seconds.
const EXPIRY_S: u32 = 100_000;

/// How long a client waits for an answer before it uses another connection.
const PATIENCE: Duration = Duration::from_secs(3);

const PAYLOAD_BYTES: usize = 24;

/// The topic on which devices ask the operator's service.
const REQUESTS: &str = "requests";

/// How the clients behave now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behavior {
    Random,
    /// Connects, subscribes, reads and acknowledges.
    Draining,
    /// The same, but devices stay away.
    DevicesGone,
}

pub(super) struct Script {
    pub(super) role: Role,
    client: Client,
    socket: Option<Socket>,
    /// When it next connects, or acts on its connection.
    act_at: Instant,
    acknowledge_at: Instant,
    /// When it last received something, or had nothing to wait for.
    progress_at: Instant,
}

impl Script {
    pub(super) fn new(role: Role) -> Self {
        let settings = Settings {
            acknowledge: Acknowledge::ByCaller,
            inflight_max: 8,
            aliases_max: 0,
        };
        let mut client = Client::new(role.number, role.id.to_owned(), Version::V5, settings);
        client.tenant = role.tenant;
        Self {
            role,
            client,
            socket: None,
            act_at: Instant::ZERO,
            acknowledge_at: Instant::ZERO,
            progress_at: Instant::ZERO,
        }
    }

    pub(super) fn step(
        &mut self,
        (behavior, processes): (Behavior, &[Process]),
        rng: &mut Rng,
        host: &mut impl Host,
    ) -> Checked {
        let now = host.recorder().now;
        let Some(socket) = self.socket else {
            let stays_away = behavior == Behavior::DevicesGone && self.role.kind == Kind::Device;
            if now >= self.act_at && !stays_away && !processes.is_empty() {
                self.connect(rng.pick(processes), rng, host);
            }
            return Ok(());
        };
        let (bytes, has_ended) = host.read(socket);
        if !bytes.is_empty() || self.client.has_no_work() {
            self.progress_at = now;
        }
        if !bytes.is_empty() {
            self.receive(&bytes, rng, host)?;
        }
        if has_ended || self.client.is_closed() || now.since(self.progress_at) > PATIENCE {
            let ending = if has_ended {
                Ending::ByBroker
            } else {
                Ending::Cut
            };
            self.close(ending, host);
            self.act_at = after(now, rng.pick(&[50, 50, 600]), rng);
            return Ok(());
        }
        while let Some(id) = self
            .client
            .next_due()
            .filter(|_| now >= self.acknowledge_at)
        {
            self.client
                .acknowledge(id, ReasonCode::Success, &mut host.recorder());
        }
        if now >= self.act_at && self.client.is_connected() {
            self.act_at = after(now, 200, rng);
            self.subscribe(&mut host.recorder());
            if behavior == Behavior::Random {
                self.act_at_random(rng, host);
            }
        }
        if let Some(connection) = &mut self.client.connection {
            connection.flush(|bytes| host.write(socket, bytes));
        }
        Ok(())
    }

    /// Whether it is connected, has all its subscriptions, and waits for nothing.
    pub(super) fn is_served(&self, history: &History) -> bool {
        self.client.is_connected()
            && self.client.has_no_work()
            && self.unsubscribed(history).is_empty()
    }

    /// Whether a device's session has the subscription that commands need.
    pub(super) fn takes_commands(&self, history: &History) -> bool {
        let (role, missing) = (self.role, self.unsubscribed(history));
        role.kind == Kind::Device
            && role.is_stored()
            && missing.iter().all(|it| it.0 != role.command_topic())
    }

    /// Closes a connection that is being served, without DISCONNECT. Its will is then due.
    pub(super) fn vanish(&mut self, host: &mut impl Host) {
        let link = self.client.link().expect("it is served");
        self.close(Ending::Cut, host);
        let history = host.recorder().history;
        if let Some((will, _)) = history.connection(link).will {
            history.set_will(will, WillState::Due);
            history.expect(will);
        }
    }

    fn connect(&mut self, process: Process, rng: &mut Rng, host: &mut impl Host) {
        let (role, to) = (self.role, &mut host.recorder());
        let will = Published::new(role.status_topic(), Qos::AtLeastOnce, PAYLOAD_BYTES);
        let options = ConnectOptions {
            clean_start: !role.is_stored(),
            expiry_s: if role.is_stored() { EXPIRY_S } else { 0 },
            will: (role.kind == Kind::Device && rng.chance(800)).then_some((will, 0)),
            ..ConnectOptions::default()
        };
        let socket = (process.id, self.client.connect(options, to));
        (self.socket, self.progress_at) = (Some(socket), to.now);
        host.open(socket, role.number);
    }

    fn close(&mut self, ending: Ending, host: &mut impl Host) {
        self.client.leave(ending, &mut host.recorder());
        if let Some(socket) = self.socket.take() {
            host.close(socket);
        }
    }

    fn receive(&mut self, bytes: &[u8], rng: &mut Rng, host: &mut impl Host) -> Checked {
        let must_resume = self.role.is_stored() && self.client.session.is_some();
        for event in self.client.receive(bytes, &mut host.recorder())? {
            if let Event::Connected { is_present } = event {
                let is_right = is_present == must_resume || is_present && self.role.is_stored();
                ensure(is_right, "session", || {
                    format!("{:?} gets Session Present {is_present}", self.role)
                })?;
            } else if let Event::Delivered(arrival) = event {
                self.answer(&arrival, rng, &mut host.recorder());
                if self.role.kind == Kind::Device && arrival.response_topic.is_some() {
                    host.aim_fault(self.role.id);
                }
            }
        }
        Ok(())
    }

    /// Replies on the Response Topic: devices to most commands, applications to a few, and the service to requests.
    fn answer(&mut self, arrival: &Arrival, rng: &mut Rng, to: &mut Recorder<'_>) {
        let Some(topic) = arrival.response_topic.as_ref() else {
            return;
        };
        let per_mille = match self.role.kind {
            _ if arrival.is_repeated => 0,
            Kind::Device => 500,
            Kind::Application => 30,
            Kind::Service if arrival.topic.ends_with(REQUESTS) => 1000,
            Kind::Service => 0,
        };
        if self.role.kind == Kind::Device && rng.chance(300) {
            self.acknowledge_at = after(to.now, 300, rng);
        }
        if rng.chance(per_mille) {
            let reply = Published {
                correlation_data: arrival.correlation_data.clone(),
                ..Published::new(topic, Qos::AtLeastOnce, PAYLOAD_BYTES)
            };
            self.client.publish(reply, to);
        }
    }

    /// The filters that its session has not been granted.
    fn unsubscribed(&self, history: &History) -> Vec<(String, Qos)> {
        let session = self.client.session.map(|it| &history.sessions[it.0]);
        let granted = session.iter().flat_map(|it| &it.subscriptions);
        let granted: Vec<_> = granted
            .filter(|it| it.granted.is_some())
            .map(Subscription::text)
            .collect();
        let mut filters = self.role.filters();
        filters.retain(|it| !granted.contains(&self.client.mounted_filter(&it.0)));
        filters
    }

    fn subscribe(&mut self, to: &mut Recorder<'_>) {
        let missing = self.unsubscribed(to.history);
        let is_waiting = self
            .client
            .connection
            .as_ref()
            .is_some_and(Connection::has_request);
        if !missing.is_empty() && !is_waiting {
            let requests = missing
                .iter()
                .map(|(filter, qos)| FilterRequest::new(filter, *qos));
            self.client
                .subscribe(&requests.collect::<Vec<_>>(), None, to);
        }
    }

    fn act_at_random(&mut self, rng: &mut Rng, host: &mut impl Host) {
        let to = &mut host.recorder();
        let now = to.now;
        match rng.below(20) {
            // Repeating a subscription brings the retained messages again.
            0 if self.role.kind != Kind::Service => {
                let request = FilterRequest::new("data/#", Qos::AtLeastOnce);
                self.client.subscribe(&[request], None, to);
            }
            1 if self.role.kind == Kind::Device => {
                self.close(Ending::Cut, host);
                self.act_at = after(now, 1500, rng);
            }
            _ => _ = self.client.publish(self.message(rng, to.history), to),
        }
    }

    fn message(&self, rng: &mut Rng, history: &History) -> Published {
        let qos = rng.pick(&[Qos::AtLeastOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]);
        let on = |topic: &str| Published::new(topic, qos, PAYLOAD_BYTES);
        // For a tenant's client, this is an ordinary topic of its own.
        let foreign = mount_of(Some(rng.pick(&TENANTS))) + "data/1";
        match (self.role.kind, rng.below(20)) {
            (Kind::Service, _) | (_, 0 | 1) => on(&foreign),
            (_, 2) => on(rng.pick(&["$queue/jobs", "$share/g/jobs"])),
            (_, 3 | 4) => on("jobs"),
            (_, 5 | 6) => Published {
                retain: true,
                ..on("data/2")
            },
            (_, 7) => Published {
                delay_s: Some(1),
                ..on(rng.pick(&["data/3", "status/delayed"]))
            },
            (Kind::Device, 8) => on("status/live"),
            (Kind::Device, 9) => Published {
                response_topic: Some(rng.pick(&["data/1", &foreign]).to_owned()),
                correlation_data: Some(history.next_message().to_string().into()),
                ..on(REQUESTS)
            },
            _ => on(rng.pick(&["data/0", "data/0", "data/1"])),
        }
    }
}
