//! The lifecycle of a measured broker or relay process.

pub(crate) mod certificate;
mod group;
mod ready;
mod tree;

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use scripts_testkit::{Port, Process};
use tempfile::TempDir;
use wire_mqtt::Version;

use crate::adapter::{Adapter, StopSignal, Transport, Values, brokers_cache};
use crate::bench::temp_dir;
use crate::interrupt::{Interrupt, POLL_INTERVAL};
use crate::metrics::Metrics;

pub(crate) use group::Group;
use procfs_core::FromRead;
use procfs_core::process::Io;
use tree::{kill_survivors, process_tree};

/// Time allowed for the relay to listen.
const RELAY_TIME: Duration = Duration::from_secs(10);

/// Time allowed for a graceful shutdown, before the process is killed.
const STOP_TIME: Duration = Duration::from_secs(10);

/// A child process and its descendants, stopped on drop.
pub(crate) struct Running {
    child: Process,
    _ports: [Port; 5],
    /// The TCP listener. MQTT 5.0 clients use `mqtt5`.
    pub(crate) address: SocketAddr,
    pub(crate) mqtt5: SocketAddr,
    /// The addresses of `{port2}` to `{port5}`. Skein serves metrics on the first.
    pub(crate) others: [SocketAddr; 4],
    /// Listener addresses of the other transports.
    pub(crate) transports: BTreeMap<Transport, SocketAddr>,
    /// The command line, for display.
    pub(crate) command: String,
    stop: Signal,
    folder: TempDir,
    /// Cancels every wait.
    interrupt: Interrupt,
}

impl Running {
    /// Starts a broker in a fresh directory on free ports, and waits until it accepts clients.
    pub(crate) fn broker(adapter: &Adapter, program: &Path, interrupt: &Interrupt) -> Result<Self> {
        let (folder, settings) = (temp_dir()?, &adapter.start);
        let data = folder.path().join("data");
        fs::create_dir(&data).context("create the data directory")?;
        let ports = [(); 5].map(|()| Port::reserve());
        let mut values = Values::default()
            .with("brokers", brokers_cache()?.display())
            .with("data", data.display())
            .with("program", program.display());
        let names = ["port", "port2", "port3", "port4", "port5"];
        for (name, port) in names.into_iter().zip(&ports) {
            values = values.with(name, port.address().port());
        }
        if settings.transports.keys().any(|it| *it != Transport::Ws) {
            certificate::write(&data)?;
        }
        for (name, text) in &adapter.files {
            fs::write(data.join(name), values.fill(text))
                .with_context(|| format!("write {name}"))?;
        }
        let mut command = values.command(&settings.command)?;
        for (name, text) in &settings.environment {
            command.env(name, values.fill(text));
        }
        let mut running = Self::spawn(command.current_dir(data), ports, folder, interrupt)?;
        if settings.stop == StopSignal::Int {
            running.stop = Signal::SIGINT;
        }
        let resolve = |port: &str| format!("127.0.0.1:{}", values.fill(port)).parse::<SocketAddr>();
        running.mqtt5 = resolve(settings.mqtt5_port.as_deref().unwrap_or("{port}"))?;
        for (transport, port) in &settings.transports {
            running.transports.insert(*transport, resolve(port)?);
        }
        let (address, mqtt5) = (running.address, running.mqtt5);
        let log = running.log_path();
        running.await_ready(Duration::from_secs(settings.ready_s), |attempt| {
            if let Some(text) = &settings.ready_log {
                ensure!(
                    fs::read_to_string(&log)?.contains(text),
                    "it has not printed {text:?}"
                );
            }
            if mqtt5 != address {
                ready::handshake(mqtt5, Version::V5, settings, attempt)?;
            }
            ready::handshake(address, Version::V311, settings, attempt)
        })?;
        Ok(running)
    }

    /// Starts this program as a relay, and waits until it listens.
    pub(crate) fn relay(options: &[&str], interrupt: &Interrupt) -> Result<Self> {
        let ports = [(); 5].map(|()| Port::reserve());
        let address = ports[0].address();
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["relay", "--address", &address.to_string()]);
        command.args(options);
        let mut running = Self::spawn(&mut command, ports, temp_dir()?, interrupt)?;
        let connect = |_| Ok(TcpStream::connect(address).map(drop)?);
        running.await_ready(RELAY_TIME, connect)?;
        Ok(running)
    }

    /// Starts `command` in its own process group, so that Ctrl-C reaches only this program.
    fn spawn(
        command: &mut Command,
        ports: [Port; 5],
        folder: TempDir,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        let [address, others @ ..] = ports.each_ref().map(Port::address);
        let child = Process::spawn(command.process_group(0), &folder.path().join("output.log"));
        Ok(Self {
            child: child.map_err(Error::msg)?,
            _ports: ports,
            address,
            mqtt5: address,
            others,
            transports: BTreeMap::new(),
            command: format!("{command:?}"),
            stop: Signal::SIGTERM,
            folder,
            interrupt: interrupt.clone(),
        })
    }

    /// Retries `probe`, passing the attempt number, until it succeeds.
    fn await_ready(&mut self, timeout: Duration, probe: impl Fn(u32) -> Result<()>) -> Result<()> {
        let mut attempt = 0;
        let outcome = self.child.wait_until(timeout, || {
            if let Err(interrupted) = self.interrupt.check() {
                return Ok(Err(interrupted));
            }
            probe(attempt).map(Ok).inspect_err(|_| {
                attempt += 1;
                thread::sleep(POLL_INTERVAL);
            })
        });
        outcome.map_err(Error::msg)?
    }

    /// Waits until the broker has written nothing for `quiet`. Skein preallocates its write-ahead
    /// log after startup, which would otherwise count towards a measurement.
    pub(crate) fn await_quiet(&self, quiet: Duration, timeout: Duration) -> Result<()> {
        /// An idle broker's threads wake each other with writes of eight bytes.
        const WAKE_UP_BYTES: u64 = 64;
        let path = format!("/proc/{}/io", self.pid()?);
        let (mut last, mut since) = (0, Instant::now());
        self.interrupt.wait_for("startup work", timeout, || {
            let written = Io::from_file(&path)?.wchar;
            if written > last + WAKE_UP_BYTES {
                since = Instant::now();
            }
            last = written;
            Ok((since.elapsed() >= quiet).then_some(()))
        })
    }

    /// Gives startup work up to a second to finish. Some brokers never stop writing.
    pub(crate) fn settle(&self) {
        _ = self.await_quiet(Duration::from_millis(50), Duration::from_secs(1));
    }

    /// Fails with the tail of the log if the process has exited.
    pub(crate) fn ensure_alive(&mut self) -> Result<()> {
        self.child.ensure_alive().map_err(Error::msg)
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        self.child.has_ended()
    }

    /// The process IDs of its process tree, leader first.
    pub(crate) fn pids(&self) -> Vec<u32> {
        let members = process_tree(self.child.id());
        members.iter().map(|member| member.pid).collect()
    }

    /// The ID of the broker itself, rather than of a wrapper such as strace.
    pub(crate) fn pid(&self) -> Result<u32> {
        let log = || format!("the broker has exited:\n{}", self.log_tail());
        self.pids().pop().with_context(log)
    }

    /// The listener for a transport, where `None` is plain TCP.
    pub(crate) fn listener(&self, transport: Option<Transport>) -> Result<SocketAddr> {
        let address = transport.map_or(Some(&self.address), |it| self.transports.get(&it));
        address.copied().context("no listener for the transport")
    }

    /// Scrapes one of Skein's metrics.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        Metrics::scrape(self.others[0])?.value(name)
    }

    /// The file that receives its standard output and error.
    pub(crate) fn log_path(&self) -> PathBuf {
        self.folder.path().join("output.log")
    }

    /// The last lines of its output, each indented.
    pub(crate) fn log_tail(&self) -> String {
        self.child.log_tail()
    }

    /// Kills its process tree, deletes its data, and returns the time of the kill.
    pub(crate) fn kill(mut self) -> Instant {
        self.stop = Signal::SIGKILL;
        kill_survivors(&process_tree(self.child.id()));
        Instant::now()
    }
}

impl Drop for Running {
    /// Stops the process gracefully, then kills whatever remains of its process tree.
    fn drop(&mut self) {
        let (members, deadline) = (process_tree(self.child.id()), Instant::now() + STOP_TIME);
        _ = self.child.signal(self.stop);
        while !self.has_exited() && Instant::now() < deadline && !self.interrupt.is_repeated() {
            thread::sleep(POLL_INTERVAL);
        }
        _ = self.child.kill();
        kill_survivors(&members);
    }
}

/// Signals a process that this program started.
pub(crate) fn signal(pid: u32, signal: Signal) -> Result<()> {
    kill(Pid::from_raw(pid.try_into()?), signal).with_context(|| format!("send {signal}"))
}

#[cfg(test)]
mod tests;
