//! A real server, such as a database, which the end-to-end tests' `serve.py` runs.

use std::io::{BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::adapter::{Values, brokers_cache};
use crate::build::root;
use crate::interrupt::Interrupt;
use crate::process::Group;

/// The placeholders that a server may fill. `serve.py` describes them.
const NAMES: [&str; 5] = ["server", "secret", "authenticator", "source", "package"];

const START_TIME: Duration = Duration::from_mins(3);
const STOP_TIME: Duration = Duration::from_secs(20);

/// A running server, stopped on drop.
pub(super) struct Fixture {
    pub(super) kind: String,
    pub(super) values: Values,
    /// The standard input and output of `serve.py`.
    channel: UnixStream,
    child: Group,
    interrupt: Interrupt,
}

impl Fixture {
    /// Starts a server; `None` if it is not installed, or the tests' Python is not.
    pub(super) fn start(kind: &str, interrupt: &Interrupt) -> Result<Option<Self>> {
        let tools = brokers_cache()?.with_file_name("tools");
        let python = tools.join("python/bin/python");
        if !python.is_file() {
            return Ok(None);
        }
        let (channel, theirs) = UnixStream::pair()?;
        channel.set_read_timeout(Some(START_TIME))?;
        let child = Group::start(
            Command::new(python)
                .args(["-B", "-Wignore"])
                .arg(root().join("broker/server/tests/e2e/serve.py"))
                .arg(kind)
                .env("TOOLS", tools)
                .stdin(OwnedFd::from(theirs.try_clone()?))
                .stdout(OwnedFd::from(theirs)),
        );
        let mut fixture = Self {
            kind: kind.to_owned(),
            values: Values::default(),
            channel,
            child: child.context("run serve.py")?,
            interrupt: interrupt.clone(),
        };
        let values = fixture.answer().with_context(|| format!("start {kind}"))?;
        let known = NAMES
            .into_iter()
            .filter_map(|it| Some((it, values[it].as_str()?)));
        fixture.values = known.fold(Values::default(), |all, it| all.with(it.0, it.1));
        Ok((!values.is_null()).then_some(fixture))
    }

    /// The number of records that the server has stored.
    pub(super) fn count(&self) -> Result<u64> {
        (&self.channel).write_all(b"\n")?;
        self.answer()?
            .as_u64()
            .context("count the server's records")
    }

    fn answer(&self) -> Result<Value> {
        let mut line = String::new();
        BufReader::new(&self.channel).read_line(&mut line)?;
        ensure!(!line.is_empty(), "serve.py has exited; see its output");
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Fixture {
    /// Lets the script delete the server's data, unless a second signal has arrived.
    fn drop(&mut self) {
        _ = self.channel.shutdown(Shutdown::Write);
        _ = Interrupt::default().wait_for("the server to stop", STOP_TIME, || {
            let has_ended = self.child.status()?.is_some();
            Ok((has_ended || self.interrupt.is_repeated()).then_some(()))
        });
    }
}
