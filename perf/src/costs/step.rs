//! The kinds of work that rows are made of. Each fails unless the broker does what it is asked.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use loadgen_report::units::float;
use serde::Deserialize;
use ureq::Agent;
use ureq::http::Request;
use wire_message::Qos;

use super::device::{Device, Login, Protocol};
use super::row::number;
use super::trial::{API_KEY, Trial};
use crate::load::Load;

/// The default payload.
const READING: &str = r#"{"temp":21.5,"hum":40,"site":"s{random}","seq":{i},"ok":true,"tags":["a","b"],"fw":"1.4.2"}"#;

const RESPONSE_TIMEOUT: Duration = Duration::from_mins(1);

/// A row's load, or a step of its set-up or its check.
///
/// In its texts, `{i}` counts the messages, clients or requests over all rounds, and `{random}` is below the size.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    Messages(Messages),
    Clients(Clients),
    Api(Api),
    Command(Command),
    /// The load generator's arguments. The units are its deliveries, or else its connects.
    Loadgen(String),
    /// Each client that has stayed connected receives this many messages.
    Receive(u32),
    /// Nothing happens for a second.
    Idle {},
    Restart {
        /// The arguments of a command that schedules work for the next start. It runs just before, and is measured too.
        after: Option<String>,
    },
}

/// Messages between pairs of a publisher and a subscriber. Each burst arrives before the next is sent.
#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Messages {
    protocol: Protocol,
    /// Each burst takes a random pair, whose number is `{pair}` in the topic and the filter.
    pairs: u32,
    count: u32,
    burst: u32,
    /// The maximum number of messages per second.
    rate: u32,
    topic: String,
    /// Empty if there are no subscribers.
    filter: String,
    payload: String,
    /// What each delivery must contain, if not the payload.
    expect: Option<String>,
    qos: u8,
    retain: bool,
    persistent: bool,
    /// Publishers use the far broker and subscribers the first node, rather than the reverse.
    inbound: bool,
}

/// Clients `device-{i}` that connect, `burst` at a time.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Clients {
    #[serde(default)]
    protocol: Protocol,
    #[serde(default = "number::<1>")]
    count: u32,
    #[serde(default = "number::<1>")]
    burst: u32,
    /// Another client ID.
    id: Option<String>,
    /// A user name and its password. A wrong password must be refused.
    login: Option<[String; 2]>,
    /// The topic of a will.
    will: Option<String>,
    /// A filter to subscribe to at QoS 1.
    filter: Option<String>,
    /// The number of messages that each must receive.
    #[serde(default)]
    receive: u32,
    #[serde(default)]
    persistent: bool,
    /// Whether they close their connections afterwards.
    #[serde(default)]
    leave: bool,
}

/// Requests to the REST API, on one connection.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Api {
    /// The method, and the path below `/api/v5`.
    request: String,
    #[serde(default)]
    body: String,
    /// If set, each body is an array of this many, which are the units.
    items: Option<u32>,
    #[serde(default = "number::<1>")]
    count: u32,
    /// A pause after each request, so that changes do not share their work.
    #[serde(default)]
    pause_ms: u32,
    /// What each response must contain.
    #[serde(default)]
    expect: String,
}

/// One `skein` command, whose own CPU time counts too.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Command {
    /// Its arguments. `{output}` is the first word that the previous command printed.
    run: String,
    /// What its output must contain.
    #[serde(default)]
    expect: String,
}

impl Step {
    pub(super) fn run(&self, trial: &mut Trial<'_>) -> Result<()> {
        match self {
            Self::Messages(messages) => messages.run(trial),
            Self::Clients(clients) => clients.run(trial),
            Self::Api(api) => api.run(trial),
            Self::Command(Command { run, expect }) => trial.rounds(1, |trial, round| {
                let output = trial.command(&trial.fill(run, round))?;
                contains(output.as_bytes(), &trial.fill(expect, round))
            }),
            Self::Loadgen(arguments) => generate(arguments, trial),
            Self::Receive(count) => trial.held.iter_mut().try_for_each(|it| it.discard(*count)),
            Self::Idle {} => trial.rounds(1, |_, _| {
                thread::sleep(Duration::from_secs(1));
                Ok(())
            }),
            Self::Restart { after } => trial.rounds(1, |trial, _| {
                if let Some(arguments) = after {
                    trial.command(arguments)?;
                }
                trial.restart()
            }),
        }
    }

    /// Whether it sends messages in bursts, which share system calls.
    pub(super) const fn is_in_bursts(&self) -> bool {
        matches!(self, Self::Messages(Messages { burst: 2.., .. }))
    }

    /// Whether it sees the effect of its work, and not only an acknowledgement.
    #[cfg(test)]
    pub(super) fn is_verified(&self) -> bool {
        match self {
            Self::Messages(messages) => !messages.filter.is_empty(),
            Self::Api(Api { expect, .. }) | Self::Command(Command { expect, .. }) => {
                !expect.is_empty()
            }
            Self::Clients(_) | Self::Loadgen(_) | Self::Receive(_) => true,
            Self::Idle {} | Self::Restart { .. } => false,
        }
    }
}

impl Default for Messages {
    fn default() -> Self {
        Self {
            protocol: Protocol::Mqtt,
            pairs: 1,
            count: 500,
            burst: 1,
            rate: u32::MAX,
            topic: "site/{pair}/temp".to_owned(),
            filter: "site/{pair}/temp".to_owned(),
            payload: READING.to_owned(),
            expect: None,
            qos: 0,
            retain: false,
            persistent: false,
            inbound: false,
        }
    }
}

impl Messages {
    fn run(&self, trial: &mut Trial<'_>) -> Result<()> {
        let pairs = (0..self.pairs).map(|pair| self.connect(trial, pair));
        let mut pairs = pairs.collect::<Result<Vec<_>>>()?;
        trial.rounds(self.count, |trial, round| {
            let (started, first) = (Instant::now(), round * self.count);
            for sent in (0..self.count).step_by(self.burst.try_into()?) {
                trial.bench.interrupt.check()?;
                let due = started + Duration::from_secs(sent.into()) / self.rate;
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let numbers = first + sent..first + self.count.min(sent + self.burst);
                let pair = trial.random(numbers.start, self.pairs);
                let (topic, publisher, subscriber) = &mut pairs[usize::try_from(pair)?];
                for number in numbers.clone() {
                    let [topic, payload] = [topic, &self.payload].map(|it| trial.fill(it, number));
                    publisher.publish(&topic, &payload, self.qos()?, self.retain)?;
                }
                publisher.flush()?;
                if let Some(subscriber) = subscriber {
                    let expected = self.expect.as_ref().unwrap_or(&self.payload);
                    for number in numbers {
                        contains(&subscriber.receive()?, &trial.fill(expected, number))?;
                    }
                    subscriber.flush()?;
                }
                publisher.confirm()?;
            }
            Ok(())
        })
    }

    fn qos(&self) -> Result<Qos> {
        Qos::from_bits(self.qos).context("invalid QoS")
    }

    /// The topic, the publisher and the subscriber of a pair.
    fn connect(&self, trial: &Trial<'_>, pair: u32) -> Result<(String, Device, Option<Device>)> {
        let fill = |text: &str| text.replace("{pair}", &pair.to_string());
        let connect = |protocol, role: &str, is_far: bool| {
            let address = trial.address(protocol, is_far);
            let login = Login {
                id: format!("{role}-{pair}"),
                is_persistent: self.persistent,
                ..Login::default()
            };
            Device::connect(protocol, address, &login)
        };
        let (topic, mut subscriber) = (fill(&self.topic), None);
        let mut publisher = connect(self.protocol, "publisher", self.inbound)?;
        publisher.register(&topic)?;
        if !self.filter.is_empty() {
            let device = connect(self.protocol.of_subscribers(), "subscriber", !self.inbound)?;
            let device = subscriber.insert(device);
            device.subscribe(&fill(&self.filter), self.qos()?)?;
            device.confirm()?;
        }
        Ok((topic, publisher, subscriber))
    }
}

impl Clients {
    fn run(&self, trial: &mut Trial<'_>) -> Result<()> {
        trial.rounds(self.count, |trial, round| {
            let numbers: Vec<_> = (round * self.count..)
                .take(self.count.try_into()?)
                .collect();
            for burst in numbers.chunks(self.burst.try_into()?) {
                trial.bench.interrupt.check()?;
                let devices = burst
                    .iter()
                    .map(|number| self.connect(trial, *number, None));
                for mut device in devices.collect::<Result<Vec<_>>>()? {
                    device.confirm()?;
                    device.discard(self.receive)?;
                    trial.held.extend((!self.leave).then_some(device));
                }
            }
            Ok(())
        })?;
        if self.login.is_some() {
            let is_accepted = self
                .connect(trial, 0, Some("Not the password"))?
                .confirm()
                .is_ok();
            ensure!(!is_accepted, "a wrong password was accepted");
        }
        Ok(())
    }

    fn connect(&self, trial: &Trial<'_>, number: u32, password: Option<&str>) -> Result<Device> {
        let fill = |text: &str| trial.fill(text, number);
        let user = |[name, own]: &[String; 2]| [name, password.unwrap_or(own)].map(fill);
        let login = Login {
            id: fill(self.id.as_deref().unwrap_or("device-{i}")),
            user: self.login.as_ref().map(user),
            will: self.will.as_deref().map(fill),
            is_persistent: self.persistent,
        };
        let address = trial.address(self.protocol, false);
        let mut device = Device::connect(self.protocol, address, &login)?;
        if let Some(filter) = &self.filter {
            device.subscribe(&fill(filter), Qos::AtLeastOnce)?;
        }
        device.flush()?;
        Ok(device)
    }
}

impl Api {
    fn run(&self, trial: &mut Trial<'_>) -> Result<()> {
        let config = Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false);
        let agent = config
            .timeout_global(Some(RESPONSE_TIMEOUT))
            .build()
            .new_agent();
        let (method, path) = self.request.split_once(' ').context("no method")?;
        let (key, items) = (STANDARD.encode(API_KEY), self.items.unwrap_or(1));
        let url = format!("http://{}/api/v5{path}", trial.nodes[0].others[0]);
        trial.rounds(self.count * items, |trial, round| {
            for number in round * self.count..(round + 1) * self.count {
                trial.bench.interrupt.check()?;
                let numbers = number * items..(number + 1) * items;
                let bodies: Vec<_> = numbers.map(|it| trial.fill(&self.body, it)).collect();
                let mut body = bodies.join(",");
                if self.items.is_some() {
                    body = format!("[{body}]");
                }
                let request = Request::builder()
                    .method(method)
                    .uri(trial.fill(&url, number));
                let request = request.header("authorization", format!("Basic {key}"));
                let request = request.header("content-type", "application/json");
                let mut response = agent.run(request.body(body)?)?;
                let (status, text) = (response.status(), response.body_mut().read_to_string()?);
                ensure!(status.is_success(), "{}: {status} {text}", self.request);
                contains(text.as_bytes(), &trial.fill(&self.expect, number))?;
                thread::sleep(Duration::from_millis(self.pause_ms.into()));
            }
            Ok(())
        })
    }
}

/// Runs the load generator, which verifies each delivery and reads the brokers' CPU time.
fn generate(arguments: &str, trial: &mut Trial<'_>) -> Result<()> {
    let timing = format!("--warm-up 150ms -d 500ms --seed {}", trial.seed);
    let mut load = Load::new(&format!("{arguments} {timing}"), 1).pinned();
    if ["--ssl", "--ws", "--quic"]
        .iter()
        .any(|it| arguments.contains(it))
    {
        load = load.at(trial.own_listener());
    }
    trial.nodes[0].settle();
    let stage = load.measure(trial.bench, &mut trial.nodes)?;
    let (messages, connections) = (&stage.messages, &stage.connections);
    let refused = messages.refused + connections.refused + connections.failed;
    ensure!(refused == 0, "{refused} messages or connects were refused");
    let (full, resumed) = (connections.tls_full, connections.tls_resumed);
    let is_resumed = !arguments.contains("--tls-resumption true") || resumed >= 9 * full;
    ensure!(
        is_resumed,
        "{full} handshakes were full, and {resumed} resumed"
    );
    let units = if messages.sent > 0 {
        messages.delivered
    } else {
        connections.connected
    };
    trial.record(stage.broker.context("no broker usage")?.cpu_s / float(units))
}

fn contains(received: &[u8], expected: &str) -> Result<()> {
    let text = String::from_utf8_lossy(received);
    ensure!(
        text.contains(expected),
        "expected {expected} in {text:.400}"
    );
    Ok(())
}
