//! Runs the broker binary, and connects minimal MQTT clients to it.
#![allow(clippy::disallowed_methods, reason = "tests drive a real process")]

use std::env;
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A timeout that allows for a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The binary: that of this build, unless `SKEIN_BIN` names another.
pub(crate) fn skein(arguments: &[&str]) -> Command {
    let built = || env!("CARGO_BIN_EXE_skein").into();
    let mut command = Command::new(env::var_os("SKEIN_BIN").unwrap_or_else(built));
    command.args(arguments).stdin(Stdio::null());
    command
}

/// A broker with a data folder; killed if the test fails before it is stopped.
pub(crate) struct Broker {
    running: scripts_testkit::Broker,
    pub(crate) port: u16,
}

impl Broker {
    /// Starts it with the folder `data` and more `settings`; its configuration and log are in `folder`.
    pub(crate) fn start(folder: &Path, data: &Path, settings: &str) -> Self {
        let mut command = skein(&[]);
        // Otherwise resident memory includes recently freed pages, and so depends on the machine's speed.
        command.env("MIMALLOC_PURGE_DELAY", "0");
        let settings = format!("store.reserve_bytes = 0\n{settings}");
        let spawned = scripts_testkit::Broker::spawn(command, folder, data, &settings);
        let running = spawned.expect("it runs").ready().expect("it gets ready");
        let port = running.address().port();
        Self { running, port }
    }

    /// Connects client `id` with a persistent session. Also returns the body of CONNACK.
    pub(crate) fn connect(&self, id: u8) -> (TcpStream, [u8; 2]) {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
        let mut stream = stream.expect("the broker listens");
        let timeout = stream.set_read_timeout(Some(DEADLINE));
        timeout.expect("a time that is not zero");
        let connect = [
            0x10, 13, 0, 4, b'M', b'Q', b'T', b'T', 4, 0, 0, 60, 0, 1, id,
        ];
        stream.write_all(&connect).expect("the broker reads");
        let connack = read::<4>(&mut stream);
        assert_eq!(connack[..2], [0x20, 2]);
        (stream, [connack[2], connack[3]])
    }

    /// Creates an offline session for client `s`, subscribed to `t`.
    pub(crate) fn leave_a_session(&self) {
        let (mut stream, connack) = self.connect(b's');
        assert_eq!(connack, [0, 0], "a new session");
        let subscribe = [0x82, 6, 0, 1, 0, 1, b't', 1];
        stream.write_all(&subscribe).expect("the broker reads");
        assert_eq!(read::<5>(&mut stream), [0x90, 3, 0, 1, 1]);
        stream.write_all(&[0xe0, 0]).expect("the broker reads");
        assert_eq!(stream.read(&mut [0]).expect("it is closed in order"), 0);
    }

    /// Resident memory in bytes, without file-backed pages.
    pub(crate) fn anonymous_rss(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.running.process.id()));
        let status = status.expect("the broker is running");
        let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("the status includes RssAnon") * 1024
    }

    /// Sends SIGTERM and asserts a clean exit.
    pub(crate) fn stop(mut self) {
        self.running.process.terminate().expect("it runs");
        self.running.process.stopped().expect("it exits cleanly");
    }
}

/// Reads exactly `N` bytes.
pub(crate) fn read<const N: usize>(stream: &mut impl Read) -> [u8; N] {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).expect("the broker answers");
    bytes
}
