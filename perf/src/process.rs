//! The lifecycle of a measured broker or relay process.

pub(crate) mod certificate;
mod family;
mod group;
mod ports;
mod ready;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::adapter::{Adapter, Found, StopSignal, Transport, Values, brokers_cache};
use crate::interrupt::Interrupt;

pub(crate) use group::Group;

use family::{Member, family, kill_survivors};

/// Time allowed for the relay to print its address.
const RELAY_TIME: Duration = Duration::from_secs(10);

/// How long a process may take to end when asked, before it is killed.
const STOP_TIME: Duration = Duration::from_secs(10);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Lines of its output that are shown when something goes wrong.
const LOG_LINES_SHOWN: usize = 20;

/// A child process and its descendants, stopped on drop.
pub(crate) struct Running {
    child: Child,
    /// Where clients connect, those of MQTT 5.0 at `mqtt5`.
    pub(crate) address: SocketAddr,
    pub(crate) mqtt5: SocketAddr,
    /// The addresses of `{port2}` to `{port5}`. Skein serves metrics on the first.
    pub(crate) others: [SocketAddr; 4],
    /// Listener addresses of the other transports.
    pub(crate) transports: BTreeMap<Transport, SocketAddr>,
    /// The command, as a shell would take it.
    pub(crate) command: Vec<String>,
    stop: Signal,
    folder: TempDir,
    /// Cancels every wait.
    interrupt: Interrupt,
}

impl Running {
    /// Starts the broker in a fresh folder on free ports and waits until it accepts clients.
    ///
    /// # Errors
    ///
    /// If it fails to start, exits or is not ready in time, with the tail of its output; or if
    /// interrupted. No process is left behind.
    pub(crate) fn broker(adapter: &Adapter, found: &Found, interrupt: &Interrupt) -> Result<Self> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder for the broker")?;
        let data = folder.path().join("data");
        fs::create_dir(&data).context("make a folder for the broker")?;
        let [port, port2, port3, port4, port5] = ports::free()?;
        let values = Values::default()
            .with("brokers", brokers_cache()?.display().to_string())
            .with("data", data.display().to_string())
            .with("port", port.to_string())
            .with("port2", port2.to_string())
            .with("port3", port3.to_string())
            .with("port4", port4.to_string())
            .with("port5", port5.to_string())
            .with("program", found.program.display().to_string());
        let transports = &adapter.start.transports;
        if transports
            .keys()
            .any(|transport| *transport != Transport::Ws)
        {
            certificate::write(&data)?;
        }
        for (name, text) in &adapter.files {
            fs::write(data.join(name), values.fill(text))
                .with_context(|| format!("write {name}"))?;
        }
        let command = adapter.start.command.iter().map(|text| values.fill(text));
        let command = command.collect::<Vec<_>>();
        let mut start = prepare(&command, &folder, &data)?;
        for (name, text) in &adapter.start.environment {
            start.env(name, values.fill(text));
        }
        let child = start
            .spawn()
            .with_context(|| format!("run {}", command.join(" ")))?;
        let mqtt5_port = adapter
            .start
            .mqtt5_port
            .as_deref()
            .map(|text| values.fill(text));
        let mqtt5_port = mqtt5_port.map_or(Ok(port), |text| text.parse())?;
        let transports = transports.iter().map(|(transport, text)| {
            let port = values.fill(text).parse::<u16>()?;
            Ok((*transport, ([127, 0, 0, 1], port).into()))
        });
        let mut running = Self {
            child,
            address: ([127, 0, 0, 1], port).into(),
            mqtt5: ([127, 0, 0, 1], mqtt5_port).into(),
            others: [port2, port3, port4, port5].map(|port| ([127, 0, 0, 1], port).into()),
            transports: transports.collect::<Result<_>>()?,
            command,
            stop: match adapter.start.stop {
                StopSignal::Int => Signal::SIGINT,
                StopSignal::Term => Signal::SIGTERM,
            },
            folder,
            interrupt: interrupt.clone(),
        };
        running.wait_until_ready(Duration::from_secs(adapter.start.ready_s))?;
        Ok(running)
    }

    /// Starts this program as a relay.
    ///
    /// # Errors
    ///
    /// If it prints no address in time, or if interrupted. No process is left behind.
    pub(crate) fn relay(interrupt: &Interrupt) -> Result<Self> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder for the relay")?;
        let own = std::env::current_exe().context("find this program")?;
        let command = vec![own.display().to_string(), "relay".to_owned()];
        let child = prepare(&command, &folder, folder.path())?
            .spawn()
            .context("run the relay")?;
        let mut running = Self {
            child,
            address: ([127, 0, 0, 1], 0).into(),
            mqtt5: ([127, 0, 0, 1], 0).into(),
            others: [([127, 0, 0, 1], 0).into(); 4],
            transports: BTreeMap::new(),
            command,
            stop: Signal::SIGTERM,
            folder,
            interrupt: interrupt.clone(),
        };
        let log = running.log_path();
        let address = running.wait_for(RELAY_TIME, |_| {
            let printed = fs::read_to_string(&log).context("read what it says")?;
            let (line, _) = printed.split_once('\n').context("no address")?;
            line.parse::<SocketAddr>().context("no address")
        })?;
        (running.address, running.mqtt5) = (address, address);
        Ok(running)
    }

    fn wait_until_ready(&mut self, time: Duration) -> Result<()> {
        let mut ports = vec![(self.address, ready::Version::Mqtt3)];
        if self.mqtt5 != self.address {
            ports.push((self.mqtt5, ready::Version::Mqtt5));
        }
        self.wait_for(time, |attempt| {
            let mut ports = ports.iter();
            ports.try_for_each(|(address, version)| ready::handshake(*address, *version, attempt))
        })
    }

    /// Retries `attempt`, passing the attempt number, until it succeeds or `time` passes.
    fn wait_for<T>(&mut self, time: Duration, attempt: impl Fn(u32) -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + time;
        let mut number = 0;
        loop {
            let problem = match attempt(number) {
                Ok(found) => return Ok(found),
                Err(problem) => problem,
            };
            number += 1;
            self.interrupt.check()?;
            if let Some(end) = self.ended() {
                bail!("it {end} before it was ready:\n{}", self.log_tail());
            }
            if Instant::now() > deadline {
                let seconds = time.as_secs();
                let log = self.log_tail();
                bail!("it is not ready after {seconds} s ({problem:#}):\n{log}");
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// How it ended, if it did: `ended with exit status: 1`.
    pub(crate) fn ended(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok().flatten()?;
        Some(format!("ended with {status}"))
    }

    /// The pids of its process tree, leader first.
    pub(crate) fn pids(&self) -> Vec<u32> {
        family(self.child.id())
            .into_iter()
            .map(|member| member.pid)
            .collect()
    }

    /// Where its output goes.
    pub(crate) fn log_path(&self) -> PathBuf {
        self.folder.path().join("output.log")
    }

    /// The last lines of its output, each indented.
    pub(crate) fn log_tail(&self) -> String {
        let text = fs::read(self.log_path()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let lines = text.lines().collect::<Vec<_>>();
        let shown = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        let shown = shown.iter().map(|line| format!("    {line}"));
        let shown = shown.collect::<Vec<_>>().join("\n");
        if shown.is_empty() {
            "    (it has said nothing)".to_owned()
        } else {
            shown
        }
    }

    /// Kills its process tree, deletes its data, and returns the time of the kill.
    pub(crate) fn crash(mut self) -> Instant {
        self.stop = Signal::SIGKILL;
        kill_survivors(&family(self.child.id()));
        Instant::now()
    }

    /// Stops it gracefully, then kills whatever remains of its process tree.
    fn end(&mut self) {
        let members = family(self.child.id());
        if self.ended().is_none() {
            signal(self.child.id(), self.stop);
            let deadline = Instant::now() + STOP_TIME;
            while self.ended().is_none()
                && Instant::now() < deadline
                && !self.interrupt.is_repeated()
            {
                thread::sleep(POLL_INTERVAL);
            }
        }
        if self.ended().is_none() {
            _ = self.child.kill();
            _ = self.child.wait();
        }
        kill_survivors(&members);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
    }
}

/// The command in a process group of its own, so that Ctrl-C reaches this program only.
fn prepare(command: &[String], folder: &TempDir, inside: &Path) -> Result<Command> {
    let (program, arguments) = command.split_first().context("a command names a program")?;
    let log = File::create(folder.path().join("output.log")).context("make a log")?;
    let mut start = Command::new(program);
    start
        .args(arguments)
        .current_dir(inside)
        .stdin(Stdio::null())
        .stdout(log.try_clone().context("make a log")?)
        .stderr(log)
        .process_group(0);
    Ok(start)
}

/// Signals a process of ours.
fn signal(pid: u32, signal: Signal) {
    if let Ok(pid) = i32::try_from(pid) {
        _ = kill(Pid::from_raw(pid), signal);
    }
}

/// Whether the pid still belongs to the same process.
fn is_same(member: &Member) -> bool {
    family::started(member.pid) == Some(member.started)
}

#[cfg(test)]
mod tests;
