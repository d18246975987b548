//! One MQTT connection: drives a [`Client`] over a transport.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::collections::VecDeque;

use broker_net::describe;
use bytes::Bytes;
use tokio::io::{AsyncRead as _, AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _, ReadBuf};
use tokio::time::Sleep;
use wire_client::{Acknowledge, Client, ClientError, Delivery, Event, Settings, State, VerbError};
use wire_framing::{Subprotocol, UpgradeRequest, WebSocketClient};
use wire_message::{Instant, TopicFilter, TopicRef};
use wire_mqtt::{Connect, Disconnect, PacketId, ReasonCode, UserProperties, Version};

use super::stall::{Progress, StallDetector};
use super::transport::{Meter, Reader, Transport, Writer};
use crate::SourceMessage;
use crate::limits::{MQTT_PACKET_BYTES_MAX, MQTT_PENDING_BYTES_MAX};
use crate::runtime::now_ms;

/// Bytes of one read.
const READ_BYTES: usize = 16 * 1024;

/// The identifier of the property Message Expiry Interval.
const EXPIRY_INTERVAL: u8 = 0x02;

/// About the memory that the columns of a message take.
const COLUMN_BYTES: usize = 1024;

/// How long the broker may take to close the connection after a DISCONNECT.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why there is no connection.
pub(super) enum OpenError {
    /// There was no answer.
    Unreachable(String),
    /// The broker refused the client.
    Refused(String),
    /// The broker refused the version, closed the connection, or answered in another version.
    NotUnderstood(String),
}

impl From<OpenError> for String {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Unreachable(reason)
            | OpenError::Refused(reason)
            | OpenError::NotUnderstood(reason) => reason,
        }
    }
}

/// What the broker sent.
pub(super) enum Incoming {
    Published(PacketId, ReasonCode),
    Subscribed(PacketId, ReasonCode),
    Unsubscribed(PacketId),
    Message(Option<PacketId>, SourceMessage),
}

pub(super) struct Link {
    client: Client,
    /// The reason code and the Session Present flag.
    connack: Option<(ReasonCode, bool)>,
    /// What has arrived, oldest first. The caller takes it after every turn.
    pub(super) incoming: VecDeque<Incoming>,
    reader: Reader,
    writer: Writer,
    meter: Meter,
    /// Bytes that have been read.
    received: u64,
    /// The wait for a PINGRESP. It replaces the client's time limit, which a slow upload ahead of the PINGREQ would exceed.
    ping: Option<StallDetector>,
    /// Which time limit has ended the connection.
    timed_out: Option<String>,
    websocket: Option<WebSocketClient>,
    input: Vec<u8>,
    /// Bytes since the last whole packet. MQTT 3.1.1 cannot announce a maximum packet size.
    partial: usize,
    /// MQTT packets that are not yet framed for the transport.
    packets: Vec<u8>,
    output: Vec<u8>,
    needs_flush: bool,
    /// Due for the next sample of `ping`, or else no later than the client's timeout, which is only ever postponed.
    timer: Pin<Box<Sleep>>,
    epoch: tokio::time::Instant,
}

impl Link {
    /// Connects, and waits for the CONNACK.
    pub(super) async fn open(
        transport: &Transport,
        connect: &Connect<'_>,
        inflight_max: u16,
    ) -> Result<Self, OpenError> {
        let (reader, writer, meter) = transport.open().await.map_err(OpenError::Unreachable)?;
        let mut output = Vec::new();
        let websocket = transport.websocket.as_ref().map(|(host, path)| {
            let request = UpgradeRequest {
                host,
                path,
                subprotocol: Subprotocol::Mqtt,
                headers: &[],
            };
            WebSocketClient::connect(&request, super::random(), &mut output)
        });
        let mut link = Self {
            client: Client::new(Settings {
                acknowledge: Acknowledge::ByCaller,
                inflight_max,
                aliases_max: 0,
            }),
            connack: None,
            incoming: VecDeque::new(),
            reader,
            writer,
            meter,
            received: 0,
            ping: None,
            timed_out: None,
            websocket,
            input: vec![0; READ_BYTES],
            partial: 0,
            packets: Vec::new(),
            output,
            needs_flush: false,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            epoch: tokio::time::Instant::now(),
        };
        link.client.tolerate_size_refusals();
        let sent = link.write(|client, now, out| client.connect(connect, now, out));
        sent.map_err(|error| OpenError::Unreachable(error.to_string()))?;
        while link.client.state() != State::Connected {
            let turn = link.turn().await;
            turn.map_err(|reason| match link.connack {
                None | Some((ReasonCode::UnsupportedProtocolVersion, _)) => {
                    OpenError::NotUnderstood(reason)
                }
                Some(_) => OpenError::Refused(reason),
            })?;
        }
        Ok(link)
    }

    /// Whether the broker may have resumed a session. MQTT 3.1 does not tell.
    pub(super) fn is_resumed(&self) -> bool {
        self.client.version() == Version::V31 || self.connack.is_some_and(|it| it.1)
    }

    /// Writes an UNSUBSCRIBE.
    pub(super) fn unsubscribe(&mut self, filter: &str) -> Result<PacketId, VerbError> {
        self.write(|client, now, out| client.unsubscribe(&[filter], UserProperties::NONE, now, out))
    }

    /// Writes the acknowledgements of received messages.
    pub(super) fn acknowledge(&mut self, packet_ids: Vec<PacketId>) {
        for id in packet_ids {
            // This fails only if the connection is lost.
            _ = self
                .write(|client, now, out| client.acknowledge(id, ReasonCode::Success, now, out));
        }
    }

    /// Sends what has been written and a DISCONNECT, so that the broker has all acknowledgements.
    pub(super) async fn close(mut self) {
        // This fails only if the connection is lost.
        _ = self.write(|client, _, out| client.disconnect(&Disconnect::default(), out));
        self.frame();
        let finish = async {
            self.writer.write_all(&self.output).await?;
            self.writer.flush().await?;
            // Closing a socket with unread input resets the connection.
            while self.reader.read(&mut self.input).await? > 0 {}
            Ok::<_, std::io::Error>(())
        };
        _ = tokio::time::timeout(CLOSE_TIMEOUT, finish).await;
    }

    /// Calls a method of the client that writes a packet. Later turns send it, or [`Self::send`].
    pub(super) fn write<T>(
        &mut self,
        operation: impl FnOnce(&mut Client, Instant, &mut Vec<u8>) -> Result<T, VerbError>,
    ) -> Result<T, VerbError> {
        let now = self.now();
        operation(&mut self.client, now, &mut self.packets)
    }

    /// Whether the transport keeps up with what is written.
    pub(super) const fn has_room(&self) -> bool {
        self.packets.len() + self.output.len() < MQTT_PENDING_BYTES_MAX
    }

    /// A sample for the wait for an answer. Any input precedes a PINGRESP, and so counts as an answer.
    pub(super) fn progress(&mut self) -> Progress {
        let (acknowledged, is_all) = self.meter.acknowledged();
        let is_sent = self.packets.is_empty() && self.output.is_empty() && !self.needs_flush;
        Progress {
            answered: self.received,
            transferred: acknowledged + self.received,
            // The answer may also wait behind a large message from the broker.
            is_delivered: is_sent && is_all && self.partial == 0,
        }
    }

    /// Ends the connection at the next turn, because a time limit has passed. Returns `reason`.
    pub(super) fn time_out(&mut self, reason: String) -> String {
        self.timed_out.insert(reason).clone()
    }

    /// Whether one of this side's time limits has ended the connection.
    pub(super) const fn has_timed_out(&self) -> bool {
        self.timed_out.is_some()
    }

    /// Moves the written packets to the output.
    fn frame(&mut self) {
        match &mut self.websocket {
            None => self.output.append(&mut self.packets),
            Some(websocket) if websocket.is_open() && !self.packets.is_empty() => {
                websocket.send(&self.packets, &mut self.output);
                self.packets.clear();
            }
            Some(_) => {}
        }
    }

    /// Waits for a read, a write or a time-out, and handles it. Cancel-safe.
    pub(super) async fn turn(&mut self) -> Result<(), String> {
        poll_fn(|context| self.poll_turn(context)).await
    }

    /// Polls [`Self::turn`].
    pub(super) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<Result<(), String>> {
        self.timed_out.clone().map_or(Ok(()), Err)?;
        if let Meter::Quic(watchdog) = &mut self.meter {
            let checked = watchdog.check(context);
            checked.map_err(|reason| self.time_out(reason))?;
        }
        if self.read(context)? | self.send(context)? | self.keep_alive(context)? {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    /// Handles one read, and returns whether there was input.
    fn read(&mut self, context: &mut Context<'_>) -> Result<bool, String> {
        // A peer that sends and does not read must not fill the output with acknowledgements.
        if self.output.len() >= MQTT_PENDING_BYTES_MAX + MQTT_PACKET_BYTES_MAX as usize {
            return Ok(false);
        }
        let mut input = ReadBuf::new(&mut self.input);
        let read = Pin::new(&mut self.reader).poll_read(context, &mut input);
        if read.map_err(|error| lost(&error))?.is_pending() {
            return Ok(false);
        }
        match input.filled().len() {
            0 => Err("the broker closed the connection".to_owned()),
            count => self.receive(count).map(|()| true),
        }
    }

    /// Sends as much as the transport takes, and returns whether that was anything. `context` is woken when it takes more.
    pub(super) fn send(&mut self, context: &mut Context<'_>) -> Result<bool, String> {
        self.frame();
        let (mut writer, mut sent) = (Pin::new(&mut self.writer), 0);
        while sent < self.output.len()
            && let Poll::Ready(count) = writer.as_mut().poll_write(context, &self.output[sent..])
        {
            match count.map_err(|error| lost(&error))? {
                0 => return Err(lost(&std::io::ErrorKind::WriteZero.into())),
                count => sent += count,
            }
        }
        self.output.drain(..sent);
        if (sent > 0 || self.needs_flush) && self.output.is_empty() {
            let flushed = writer.poll_flush(context).map_err(|error| lost(&error))?;
            self.needs_flush = flushed.is_pending();
        }
        Ok(sent > 0)
    }

    /// Sends a PINGREQ when it is due, and returns whether it was. Fails if the wait for the PINGRESP has stalled.
    fn keep_alive(&mut self, context: &mut Context<'_>) -> Result<bool, String> {
        while let Some(due) = self.client.next_timeout()
            && self.timer.as_mut().poll(context).is_ready()
        {
            let now = self.now();
            if let Some(mut ping) = self.ping.take() {
                if ping.is_stalled(self.progress()) {
                    return Err(self.time_out(ClientError::Silent.to_string()));
                }
                self.await_pong(ping);
            } else if due <= now {
                let result = self.client.handle_timeout(now, &mut self.packets);
                result.map_err(|error| error.to_string())?;
                let keep_alive = self.client.next_timeout().unwrap_or(now).since(now);
                self.await_pong(StallDetector::new(keep_alive));
                return Ok(true);
            } else {
                let due = self.epoch + due.since(Instant::ZERO);
                self.timer.as_mut().reset(due);
            }
        }
        Ok(false)
    }

    fn await_pong(&mut self, ping: StallDetector) {
        let due = tokio::time::Instant::now() + ping.interval();
        self.timer.as_mut().reset(due);
        self.ping = Some(ping);
    }

    fn receive(&mut self, count: usize) -> Result<(), String> {
        let now = self.now();
        self.received += count as u64;
        let (mut bytes, mut plain, mut end) = (&self.input[..count], Vec::new(), None);
        if let Some(websocket) = &mut self.websocket {
            let closed = websocket.receive(bytes, &mut plain, &mut self.output);
            let closed = closed.map_err(|error| format!("WebSocket: {error}"))?;
            end = closed.map(|_| "the broker closed the WebSocket".to_owned());
            bytes = &plain;
        }
        self.partial += bytes.len();
        let (incoming, partial) = (&mut self.incoming, &mut self.partial);
        let (answer, ping) = (&mut self.connack, &mut self.ping);
        let handled = self
            .client
            .handle_input(bytes, now, &mut self.packets, |event| {
                *partial = 0;
                if let Event::Connected(connack) | Event::Refused(connack) = &event {
                    *answer = Some((connack.reason, connack.session_present));
                }
                if matches!(event, Event::Pong) {
                    *ping = None;
                }
                end = handle_event(&event, incoming).or(end.take());
            });
        handled.map_err(|error| error.to_string())?;
        if self.partial > MQTT_PACKET_BYTES_MAX as usize {
            return Err(format!(
                "the broker sent a packet of over {MQTT_PACKET_BYTES_MAX} bytes"
            ));
        }
        end.map_or(Ok(()), Err)
    }

    fn now(&self) -> Instant {
        Instant::ZERO + self.epoch.elapsed()
    }
}

fn lost(error: &std::io::Error) -> String {
    format!("connection lost: {}", describe(error))
}

/// Queues what `event` brings. Returns the reason if it ends the connection.
fn handle_event(event: &Event<'_>, incoming: &mut VecDeque<Incoming>) -> Option<String> {
    match event {
        Event::Refused(connack) => {
            let reason = reason(connack.reason, connack.properties.reason_string);
            return Some(format!("the broker refused the connection: {reason}"));
        }
        Event::Disconnected(disconnect) => {
            let reason = reason(disconnect.reason, disconnect.properties.reason_string);
            return Some(format!("the broker disconnected: {reason}"));
        }
        Event::Published(id, code) => incoming.push_back(Incoming::Published(*id, *code)),
        Event::Subscribed(suback) => {
            let codes = suback.codes.iter();
            incoming.extend(codes.map(|code| Incoming::Subscribed(suback.packet_id, code)));
        }
        Event::Unsubscribed(unsuback) => {
            incoming.push_back(Incoming::Unsubscribed(unsuback.packet_id));
        }
        Event::Delivered(delivery) => {
            incoming.push_back(Incoming::Message(
                delivery.publish.packet_id,
                message(delivery),
            ));
        }
        Event::Abandoned(_)
        | Event::Auth(_)
        | Event::Connected(_)
        | Event::Pong
        | Event::Received(..)
        | Event::Released(_)
        | Event::Stray(..) => {}
    }
    None
}

/// A reason code with the broker's own text.
pub(super) fn reason(code: ReasonCode, text: Option<&str>) -> String {
    let text = text.map_or_default(|text| format!(": {text}"));
    format!("{code:?} (0x{:02X}){text}", code.byte())
}

fn message(Delivery { topic, publish }: &Delivery<'_>) -> SourceMessage {
    let mut properties = publish.properties.forward(&mut Vec::new()).to_vec();
    if let Some(seconds) = publish.properties.expiry_interval_s {
        properties.push(EXPIRY_INTERVAL);
        properties.extend(seconds.to_be_bytes());
    }
    let columns = [
        ("topic", topic.as_str().into()),
        ("qos", publish.qos.bits().into()),
        ("retain", publish.retain.into()),
        ("dup", publish.dup.into()),
        ("message_received_at", now_ms().into()),
    ];
    SourceMessage {
        payload: Bytes::copy_from_slice(publish.payload),
        properties: properties.into(),
        columns: columns
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
    }
}

fn topic(message: &SourceMessage) -> &str {
    message.columns["topic"].as_str().unwrap_or_default()
}

/// Whether the topic of a received `message` matches `filter`.
pub(super) fn is_match(filter: &TopicFilter, message: &SourceMessage) -> bool {
    TopicRef::new(topic(message)).is_ok_and(|topic| filter.as_ref().matches(topic))
}

/// About the memory that a received `message` takes.
pub(super) fn size(message: &SourceMessage) -> usize {
    COLUMN_BYTES + topic(message).len() + message.properties.len() + message.payload.len()
}
