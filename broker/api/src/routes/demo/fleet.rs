//! The demo's MQTT clients: sensors that publish once a second, and a monitor that subscribes.
//!
//! They use clean sessions and retain nothing, so nothing is left when they disconnect.

use core::convert::Infallible;
use core::error::Error;
use core::net::Ipv4Addr;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use broker_control::{BrokerHandle, locked};
use futures_util::future::join_all;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use wire_client::{Client, Event, Settings, State};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, Publish, ReasonCode, RetainHandling, SubscribeProperties, Version,
};

use crate::routes::local_client;

/// The clients are numbered: first the monitor, then the sensors.
const MONITOR: u8 = 0;
const SENSORS: u8 = 12;

const USERNAME: &str = "skein:demo";
const ACL_RULE: &str = "allow user skein:demo publish,subscribe demo/fleet/#";
const PERIOD: Duration = Duration::from_secs(1);

/// The time between the starts of two clients, which spreads their messages.
const STAGGER: Duration = Duration::from_millis(50);

/// The pause after a client was kicked, refused or denied. It is too long to count as flapping.
const RECONNECT_DELAY: Duration = Duration::from_secs(15);

/// How long [`Fleet::started`] waits.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The latest result of each client: the broker has acknowledged a request, or the reason why not.
type Results = watch::Sender<BTreeMap<u8, Result<(), String>>>;

type Failure = Box<dyn Error + Send + Sync>;

/// The demo's clients on this node. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Fleet {
    task: Arc<Mutex<Option<AbortHandle>>>,
    results: Results,
}

impl Fleet {
    /// Starts the clients, in place of any that run. They stop within a second when `is_wanted` returns false.
    pub(super) fn start(
        &self,
        broker: &BrokerHandle,
        is_wanted: impl Fn() -> bool + Send + 'static,
    ) {
        self.stop();
        let (broker, results) = (broker.clone(), self.results.clone());
        let unwanted = async move {
            while is_wanted() {
                sleep(PERIOD).await;
            }
        };
        let task = tokio::spawn(async move {
            let clients =
                join_all((MONITOR..=SENSORS).map(|number| run(&broker, number, &results)));
            tokio::select! {
                _ = clients => {}
                () = unwanted => results.send_modify(BTreeMap::clear),
            }
        });
        *locked(&self.task) = Some(task.abort_handle());
    }

    /// Waits until each client has its first result.
    pub(super) async fn started(&self) {
        let mut results = self.results.subscribe();
        let all = results.wait_for(|it| it.len() > usize::from(SENSORS));
        _ = timeout(START_TIMEOUT, all).await;
    }

    pub(super) fn stop(&self) {
        if let Some(task) = locked(&self.task).take() {
            task.abort();
        }
        self.results.send_modify(BTreeMap::clear);
    }

    /// The number of clients that are served, and the first problem of the others.
    pub(super) fn status(&self) -> (usize, Option<String>) {
        let results = self.results.borrow();
        let problem = results.values().find_map(|it| it.clone().err());
        (results.values().flatten().count(), problem)
    }
}

fn client_id(number: u8) -> String {
    match number {
        MONITOR => "skein-demo-monitor".to_owned(),
        _ => format!("skein-demo-sensor-{number:02}"),
    }
}

async fn run(broker: &BrokerHandle, number: u8, results: &Results) {
    sleep(STAGGER * u32::from(number)).await;
    loop {
        let Err(why) = converse(broker, number, results).await;
        let problem = format!("{}: {why}", client_id(number));
        results.send_modify(|all| _ = all.insert(number, Err(problem)));
        sleep(RECONNECT_DELAY).await;
    }
}

/// Runs one connection until it fails.
async fn converse(
    broker: &BrokerHandle,
    number: u8,
    results: &Results,
) -> Result<Infallible, Failure> {
    let stream = local_client::connect(broker, (Ipv4Addr::LOCALHOST, 0).into(), Some(USERNAME));
    let mut stream = stream.await.map_err(|problem| problem.message)?;
    let (mut client, id) = (Client::new(Settings::default()), client_id(number));
    let (mut input, mut output) = (vec![0; 4096], Vec::new());
    let started = tokio::time::Instant::now();
    let now = || Instant::ZERO + started.elapsed();
    client.connect(&Connect::new(Version::V5, &id), now(), &mut output)?;
    let (mut ticks, mut step) = (interval(PERIOD), 0_u32);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        stream.write_all(&output).await?;
        output.clear();
        tokio::select! {
            length = stream.read(&mut input) => {
                let bytes = &input[..length?];
                let mut result = bytes.is_empty().then(|| Err("the broker closed the connection".to_owned()));
                client.handle_input(bytes, now(), &mut output, |event| {
                    result = result_of(&event).or(result.take());
                })?;
                if result.transpose()?.is_some() {
                    results.send_modify(|all| _ = all.insert(number, Ok(())));
                }
            }
            _ = ticks.tick(), if client.state() == State::Connected => {
                act(&mut client, (number, step), now(), &mut output)?;
                step = step.saturating_add(1);
            }
        }
    }
}

/// What an event says about whether the client is served.
fn result_of(event: &Event<'_>) -> Option<Result<(), String>> {
    let (what, code) = match event {
        Event::Refused(connack) => ("connection refused", connack.reason),
        Event::Disconnected(disconnect) => ("disconnected", disconnect.reason),
        Event::Published(_, code) => ("publish refused", *code),
        Event::Subscribed(suback) => ("subscription refused", suback.codes.iter().next()?),
        Event::Abandoned(_)
        | Event::Auth(_)
        | Event::Connected(_)
        | Event::Delivered(_)
        | Event::Pong
        | Event::Received(..)
        | Event::Released(_)
        | Event::Stray(..)
        | Event::Unsubscribed(_) => return None,
    };
    let is_denied = code == ReasonCode::NotAuthorized && !matches!(event, Event::Refused(_));
    Some(if is_denied {
        Err(format!(
            "{what}: the demo needs the ACL rule `{ACL_RULE}` above any that denies it"
        ))
    } else if code.is_error() {
        Err(format!("{what} ({code:?})"))
    } else {
        Ok(())
    })
}

/// Sends what is due in second `step` of a connection. A sensor skips readings while one is unacknowledged.
fn act(
    client: &mut Client,
    (number, step): (u8, u32),
    now: Instant,
    output: &mut Vec<u8>,
) -> Result<(), Failure> {
    client.handle_timeout(now, output)?;
    if number == MONITOR && step == 0 {
        let request = FilterRequest {
            filter: "demo/fleet/#",
            qos: Qos::AtMostOnce,
            no_local: false,
            retain_as_published: false,
            retain_handling: RetainHandling::Always,
        };
        client.subscribe(&[request], SubscribeProperties::default(), now, output)?;
    } else if number != MONITOR && client.unfinished() == 0 {
        let topic = format!("demo/fleet/sensor-{number:02}/reading");
        let payload = reading(number, step);
        let publish = Publish {
            qos: Qos::AtLeastOnce,
            ..Publish::new(TopicRef::new(&topic)?, payload.as_bytes())
        };
        client.publish(&publish, now, output)?;
    }
    Ok(())
}

/// The sensors are out of phase, so that some are always too warm or low on battery.
fn reading(number: u8, step: u32) -> String {
    let wave = (f64::from(step) / 20.0 + f64::from(number) / 2.0).sin();
    let temperature = (230.0 + 70.0 * wave).round() / 10.0;
    let battery = 100 - (step / 10 + u32::from(number) * 8) % 100;
    json!({"temperature": temperature, "battery": battery}).to_string()
}
