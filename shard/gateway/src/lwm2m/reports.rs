//! The JSON messages that the gateway publishes for a device.

use std::collections::VecDeque;

use serde_json::{Map, Value as Json, json};
use wire_coap::lwm2m::{self, Objects, Path, format};
use wire_coap::{Code, Message, link, option};
use wire_message::{Instant, Qos, TopicRef};
use wire_mqtt::{Packet, PacketId, Publish};

use super::Lwm2m;
use super::command::Subject;
use super::limits::{
    QUEUE_BYTES_MAX, REPORT_RETRY_INTERVAL, REPORTS_MAX, RESULT_LIFETIME, RESULTS_MAX,
};
use crate::upstream::{Upstream, is_transient, success};
use crate::{Context, Counter};

/// The messages that wait for the broker, and the latest responses.
#[derive(Debug, Default)]
pub(super) struct Reports {
    queue: VecDeque<(Channel, String)>,
    dropped: usize,
    /// Bounded by the broker's Receive Maximum. Full: further reports stay in `queue`.
    unacknowledged: Vec<(PacketId, Channel, String)>,
    /// When sending resumes after a transient refusal, and how many reports at the front of `queue` were refused.
    retry: Option<(Instant, usize)>,
    results: VecDeque<Outcome>,
}

/// The configured topic that a report is published on.
#[derive(Clone, Copy, Debug)]
pub(super) enum Channel {
    Response,
    Notify,
    Register,
    Update,
}

#[derive(Debug)]
struct Outcome {
    operation: Box<str>,
    path: Path,
    data: String,
    ends_at: Instant,
}

impl Reports {
    pub(super) fn is_full(&self) -> bool {
        let bytes = self.queue.iter().map(|(_, text)| text.len());
        self.queue.len() >= REPORTS_MAX || bytes.sum::<usize>() >= QUEUE_BYTES_MAX
    }

    pub(super) fn push(&mut self, channel: Channel, message: &Json) {
        if self.is_full() {
            self.dropped += 1;
        } else {
            self.queue.push_back((channel, message.to_string()));
        }
    }

    /// Reports the response to a command, and keeps it for `lookup`.
    pub(super) fn response(&mut self, subject: &Subject, data: Json, now: Instant) {
        let Subject {
            operation, path, ..
        } = subject;
        self.results
            .retain(|one| (&one.operation, one.path) != (operation, *path));
        self.results.truncate(RESULTS_MAX - 1);
        self.results.push_front(Outcome {
            operation: operation.clone(),
            path: *path,
            data: data.to_string(),
            ends_at: now + RESULT_LIFETIME,
        });
        let kind = if operation.is_empty() {
            "error"
        } else {
            operation
        };
        self.push(Channel::Response, &message(subject, kind, data).into());
    }

    /// Reports a command that the gateway does not send.
    pub(super) fn refusal(&mut self, subject: &Subject, code: Code, cause: &str, now: Instant) {
        let mut data = status(code);
        data["error"] = cause.into();
        self.response(subject, data, now);
    }

    /// Reports `ack`, `coap_reset` or `coap_timeout`.
    pub(super) fn event(&mut self, subject: &Subject, kind: &str) {
        let data = json!({"path": subject.path.to_string()});
        self.push(Channel::Response, &message(subject, kind, data).into());
    }

    pub(super) fn notification(&mut self, subject: &Subject, number: Option<u32>, data: Json) {
        let mut message = message(subject, "notify", data);
        message.insert("seqNum".to_owned(), number.into());
        self.push(Channel::Notify, &message.into());
    }

    /// The `data` of the latest response to `operation` on `path`.
    pub(super) fn lookup(&self, operation: &str, path: Path) -> Option<Json> {
        let found = self
            .results
            .iter()
            .find(|one| &*one.operation == operation && one.path == path);
        serde_json::from_str(&found?.data).ok()
    }

    /// Handles the broker's acknowledgements. The device has had its own, so a transient refusal is retried here.
    pub(super) fn deliver(&mut self, packet: &Packet<'_>, context: &mut Context<'_>) {
        if let Packet::Pubrec(ack) = packet
            && !ack.reason.is_error()
        {
            context.mqtt(&Packet::Pubrel(success(ack.packet_id)));
        } else if let Packet::Puback(ack) | Packet::Pubrec(ack) | Packet::Pubcomp(ack) = packet
            && let Some(at) = self
                .unacknowledged
                .iter()
                .position(|it| it.0 == ack.packet_id)
        {
            let (_, channel, text) = self.unacknowledged.remove(at);
            if is_transient(ack.reason) {
                let later = context.now + REPORT_RETRY_INTERVAL;
                let (_, refused) = self.retry.get_or_insert((later, 0));
                self.queue.insert(*refused, (channel, text));
                *refused += 1;
            }
        }
    }

    pub(super) fn flush(
        &mut self,
        endpoint_name: &str,
        upstream: &mut Upstream,
        settings: &Lwm2m,
        context: &mut Context<'_>,
    ) {
        while self.retry.is_none()
            && self.unacknowledged.len() < upstream.window()
            && let Some((channel, text)) = self.queue.pop_front()
        {
            let setting = match channel {
                Channel::Response => &settings.response,
                Channel::Notify => &settings.notify,
                Channel::Register => &settings.register,
                Channel::Update => &settings.update,
            };
            let id = (setting.qos != Qos::AtMostOnce).then(|| upstream.next_id());
            let is_sent = TopicRef::new(&setting.of(endpoint_name)).is_ok_and(|topic| {
                let mut publish = Publish::new(topic, text.as_bytes());
                publish.qos = setting.qos;
                publish.packet_id = id;
                upstream.publish(&publish, context)
            });
            self.dropped += usize::from(!is_sent);
            if is_sent && let Some(id) = id {
                self.unacknowledged.push((id, channel, text));
            }
        }
        if self.queue.is_empty() {
            self.queue = VecDeque::new();
        }
        if self.unacknowledged.is_empty() {
            self.unacknowledged = Vec::new();
        }
        for _ in 0..std::mem::take(&mut self.dropped) {
            context.count(Counter::MessagesDropped);
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let expiry = self.results.back().map(|one| one.ends_at);
        expiry.into_iter().chain(self.retry.map(|(at, _)| at)).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.retry = self.retry.filter(|(at, _)| *at > now);
        self.results.retain(|one| one.ends_at > now);
        self.results.shrink_to_fit();
    }
}

fn message(subject: &Subject, kind: &str, mut data: Json) -> Map<String, Json> {
    let mut message = subject.envelope();
    data["reqPath"] = subject.path.to_string().into();
    message.insert("msgType".to_owned(), kind.into());
    message.insert("data".to_owned(), data);
    message
}

pub(super) fn status(code: Code) -> Json {
    json!({"code": code.to_string(), "codeMsg": code.name()})
}

/// The `data` for a device's response. A payload that cannot be decoded gives 5.02 and the cause.
pub(super) fn data_of(response: &Message, path: Path, objects: &Objects) -> Json {
    let mut data = status(response.code);
    if response.code == Code::CONTENT {
        match content(response, path, objects) {
            Ok(content) => data["content"] = content,
            Err(cause) => {
                data = status(Code::BAD_GATEWAY);
                data["error"] = cause.into();
            }
        }
    }
    let location = response
        .values(option::LOCATION_PATH)
        .map(String::from_utf8_lossy);
    let location = location.fold(String::new(), |path, segment| path + "/" + &segment);
    if !location.is_empty() {
        data["location"] = location.into();
    }
    data
}

/// The values or links in a payload. Without a Content-Format, it is text.
pub(super) fn content(message: &Message, path: Path, objects: &Objects) -> Result<Json, String> {
    let format = match message.uint(option::CONTENT_FORMAT) {
        None if message.payload.is_empty() => return Ok(json!([])),
        format => format.unwrap_or(format::TEXT),
    };
    if format == format::LINK {
        let links = link::parse(&message.payload).map_err(|error| error.to_string())?;
        return Ok(links.iter().map(ToString::to_string).collect());
    }
    let records = lwm2m::decode(format, path, &message.payload, objects)
        .map_err(|error| error.to_string())?;
    let items = records.iter().map(|record| {
        let mut item = json!({"path": record.path.to_string(), "value": record.value.to_json()});
        if let Some(time) = record.time {
            item["time"] = time.into();
        }
        item
    });
    Ok(items.collect())
}
