//! Sends commands through Skein's API while the load runs, and verifies their replies.

use std::fs;
use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use ureq::http::Request;

use super::scenario::Client;
use crate::interrupt::Interrupt;
use crate::metrics::http;
use crate::process::Running;

/// Time for all queued commands to be answered, after the last one is sent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// A thread that sends one command at a time, until it is dropped. Every other command waits for its
/// reply, and the rest are queued with an expiry.
pub(super) struct Commands {
    stop: Sender<()>,
    thread: JoinHandle<Result<Vec<Command>>>,
}

/// The API of one node.
#[derive(Clone)]
struct Api {
    address: SocketAddr,
    authorization: String,
}

/// A command that the API has accepted.
struct Command {
    api: Api,
    tenant: String,
    payload: String,
    /// Of a queued command.
    id: Option<String>,
}

impl Commands {
    /// Sends `per_s` commands per second to the clients that respond, through each node in turn.
    pub(super) fn start(nodes: &[Running], clients: &[Client], per_s: f64) -> Result<Self> {
        let apis = nodes.iter().map(Api::of).collect::<Result<Vec<_>>>()?;
        let devices: Vec<_> = clients.iter().filter(|it| it.responds).cloned().collect();
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let (mut commands, mut due) = (Vec::new(), Instant::now());
            for (number, device) in devices.iter().cycle().enumerate() {
                // Each device gets both kinds, and each node reaches the devices of all nodes.
                let api = &apis[number / 4 % apis.len()];
                let is_queued = (number % devices.len() + number / devices.len()) % 2 == 1;
                let command = Command::send(api, device, number, is_queued);
                commands.push(command.with_context(|| format!("command to {}", device.username))?);
                due += Duration::from_secs_f64(per_s.recip());
                let pause = due.saturating_duration_since(Instant::now());
                if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
            Ok(commands)
        });
        Ok(Self { stop, thread })
    }

    /// Stops sending, and returns the number of commands. Fails unless all have been answered.
    pub(super) fn finish(self, interrupt: &Interrupt) -> Result<u64> {
        drop(self.stop);
        let joined = self.thread.join();
        let mut commands = joined.map_err(|_| anyhow!("a thread panicked"))??;
        let (count, mut state) = (commands.len() as u64, Value::Null);
        ensure!(count > 0, "no client responds to commands");
        let outcome = interrupt.wait_for("queued commands", ANSWER_TIMEOUT, || {
            while let Some(command) = commands.last() {
                if let Some(id) = &command.id {
                    let request = command
                        .api
                        .request("GET", &format!("/{id}"), &command.tenant);
                    state = serde_json::from_str(&http(request.body(())?)?)?;
                    if state["state"] != "answered" {
                        return Ok(None);
                    }
                    command.check(&state["reply"])?;
                }
                commands.pop();
            }
            Ok(Some(count))
        });
        outcome.with_context(|| format!("the last state of a command was {state}"))
    }
}

impl Api {
    fn of(node: &Running) -> Result<Self> {
        let key = fs::read_to_string(node.log_path().with_file_name("data/node/api.key"));
        let key = STANDARD.encode(key.context("read the API key")?.trim());
        Ok(Self {
            address: node.others[0],
            authorization: format!("Basic {key}"),
        })
    }

    fn request(&self, method: &str, path: &str, tenant: &str) -> ureq::http::request::Builder {
        let url = format!(
            "http://{}/api/v5/request{path}?tenant={tenant}",
            self.address
        );
        let request = Request::builder().method(method).uri(url);
        request.header("authorization", &self.authorization)
    }
}

impl Command {
    fn send(api: &Api, device: &Client, number: usize, is_queued: bool) -> Result<Self> {
        let payload = json!({ "id": number, "method": "calibrate" }).to_string();
        let topic = device.filters.first().context("it has no subscription")?;
        let mut body = json!({ "topic": topic, "payload": payload });
        if is_queued {
            (body["expiry"], body["clientid"]) = ("1h".into(), device.id.as_str().into());
        }
        let request = api.request("POST", "", &device.tenant);
        let request = request.header("content-type", "application/json");
        let response: Value = serde_json::from_str(&http(request.body(body.to_string())?)?)?;
        let mut command = Self {
            api: api.clone(),
            tenant: device.tenant.clone(),
            payload,
            id: None,
        };
        if is_queued {
            command.id = Some(response["id"].as_str().context("it got no ID")?.to_owned());
        } else {
            command.check(&response)?;
        }
        Ok(command)
    }

    /// Devices echo their commands.
    fn check(&self, reply: &Value) -> Result<()> {
        let sent = &self.payload;
        ensure!(reply["payload"] == *sent, "the reply to {sent} is {reply}");
        Ok(())
    }
}
