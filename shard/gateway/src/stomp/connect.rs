//! CONNECT, CONNECTED and heart-beats.

use core::time::Duration;

use wire_message::Instant;
use wire_mqtt::{Connack, Connect, Packet};
use wire_stomp::{Command, Frame, Version};

use super::{Connection, Phase, Refusal};
use crate::Context;

/// The shortest interval between heart-beats, in milliseconds. A client that asks for less gets this.
const INTERVAL_MS_MIN: u32 = 100;

/// The heart-beats of both directions. The engine's keep-alive detects a silent client.
#[derive(Debug, Default)]
pub(super) struct HeartBeats {
    /// Milliseconds between the client's; 0: none.
    incoming_ms: u32,
    /// Milliseconds between the gateway's; 0: none.
    outgoing_ms: u32,
    /// The keep-alive that the broker imposes, in seconds, for which the gateway sends PINGREQ; 0: none.
    imposed_s: u16,
    /// When data last arrived from the client.
    pub(super) heard: Instant,
    beat_at: Instant,
    pinged_at: Instant,
}

impl HeartBeats {
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.beat_due().into_iter().chain(self.ping_due()).min()
    }

    pub(super) fn handle_timeout(&mut self, context: &mut Context<'_>) {
        let now = context.now;
        if self.beat_due().is_some_and(|due| due <= now) {
            self.beat_at = now;
            context.send(b"\n");
        }
        if self.ping_due().is_some_and(|due| due <= now) {
            self.pinged_at = now;
            if self.incoming_ms == 0 || now.since(self.heard) <= millis(self.incoming_ms) * 2 {
                context.mqtt(&Packet::Pingreq);
            }
        }
    }

    fn beat_due(&self) -> Option<Instant> {
        (self.outgoing_ms > 0).then(|| self.beat_at + millis(self.outgoing_ms))
    }

    fn ping_due(&self) -> Option<Instant> {
        (self.imposed_s > 0).then(|| self.pinged_at + Duration::from_secs(self.imposed_s.into()))
    }
}

impl Connection {
    pub(super) fn connect(
        &mut self,
        frame: &Frame<'_>,
        context: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let accepted = frame.header("accept-version").unwrap_or("1.0");
        let is_accepted =
            |version: &Version| accepted.split(',').any(|it| it.trim() == version.as_str());
        let Some(version) = Version::ALL.into_iter().rfind(is_accepted) else {
            let message = "Supported protocol versions are 1.0, 1.1 and 1.2";
            context.report_refusal(message);
            let headers = [("version", "1.0,1.1,1.2"), ("message", message)];
            context.send_with(|out| Frame::write(Command::Error, headers, b"", Version::V10, out));
            self.phase = Phase::Closed;
            context.close();
            return Ok(());
        };
        self.version = version;
        let interval = |text: &str| match text.trim().parse().ok()? {
            0 => Some(0),
            ms => Some(INTERVAL_MS_MIN.max(ms)),
        };
        let pair = frame.header("heart-beat").unwrap_or("0,0").split_once(',');
        let pair = pair.and_then(|(own, wanted)| interval(own).zip(interval(wanted)));
        let invalid = || Refusal::Fatal("The heart-beat header is not two numbers".to_owned());
        (self.heart_beats.incoming_ms, self.heart_beats.outgoing_ms) = pair.ok_or_else(invalid)?;
        // The engine allows one and a half times this: at least two intervals.
        let keep_alive_s = self.heart_beats.incoming_ms.div_ceil(750);
        let present = |name| frame.header(name).filter(|value| !value.is_empty());
        let connect = Connect {
            keep_alive_s: u16::try_from(keep_alive_s).unwrap_or(u16::MAX),
            username: present("login"),
            password: present("passcode").map(str::as_bytes),
            ..Connect::new(wire_mqtt::Version::V5, present("client-id").unwrap_or(""))
        };
        if !context.mqtt(&Packet::Connect(connect)) {
            return Err(Refusal::Fatal(
                "Invalid login, passcode or client-id".to_owned(),
            ));
        }
        self.phase = Phase::Connecting;
        self.receipts.push(frame.header("receipt"));
        Ok(())
    }

    pub(super) fn connected(&mut self, connack: &Connack<'_>, context: &mut Context<'_>) {
        if connack.reason.is_error() {
            return self.fail(
                &format!("Login failed: {:?}", connack.reason),
                None,
                context,
            );
        }
        self.phase = Phase::Connected;
        self.receipts.limit(&connack.properties);
        let beats = &mut self.heart_beats;
        beats.imposed_s = connack.properties.server_keep_alive_s.unwrap_or(0);
        (beats.beat_at, beats.pinged_at) = (context.now, context.now);
        let pair = format!("{},{}", beats.outgoing_ms, beats.incoming_ms);
        let headers = [
            ("version", self.version.as_str()),
            ("heart-beat", &pair),
            ("server", "Skein"),
        ];
        let session = connack
            .properties
            .assigned_client_id
            .map(|id| ("session", id));
        let headers = headers.into_iter().chain(session);
        context.send_with(|out| Frame::write(Command::Connected, headers, b"", self.version, out));
    }
}

fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}
