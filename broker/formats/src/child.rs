//! Child processes for work that cannot be bounded inside the broker. Their standard input is a socket to the parent.

mod executable;
mod memory;

use core::ffi::CStr;
use core::time::Duration;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt as _};
use std::process::{Child, Stdio};

use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal};
use tracing::warn;

use crate::binary::abridged;
use crate::limits::WORKER_RETRIES_MAX;
pub use executable::pin_worker_executable;
pub use memory::limit_worker_memory;
pub(crate) use memory::{Reservation, reserve, reserve_now};

/// Signals for the broker, which systemd and terminals send to its children too.
const BROKER_SIGNALS: [Signal; 3] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM];

/// The pause before the first retry. It doubles each time.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why a child has not answered.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The OOM killer or another process has ended it, which says nothing about its input.
    Killed(Signal),
    /// It has not started, for this reason.
    Start(String),
    /// Its input has exceeded the limit that this message names.
    Limit(String),
}

/// Repeats `attempt` while its child gets killed.
pub(crate) fn retry<T>(mut attempt: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    for retries in 0..WORKER_RETRIES_MAX {
        match attempt() {
            Err(Failure::Killed(_)) => std::thread::sleep(RETRY_PAUSE * 2_u32.pow(retries)),
            result => return result,
        }
    }
    attempt()
}

/// The message for a child that was killed in every attempt.
pub(crate) fn killed_repeatedly(signal: Signal) -> String {
    let attempts = WORKER_RETRIES_MAX + 1;
    format!("the process was killed {attempts} times ({signal}): check for a lack of memory")
}

/// Ends `child` after an exchange with it has failed with `error`. Returns the signal that had ended it before, if any.
///
/// # Errors
///
/// [`Failure::Killed`] if that signal came from outside.
pub(crate) fn end(child: &mut Child, error: &io::Error) -> Result<Option<Signal>, Failure> {
    // A child closes its socket only by exiting, and then it keeps its status.
    let has_ended = matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
    );
    _ = child.kill();
    let status = child.wait().ok().filter(|_| has_ended);
    match status.and_then(|status| Signal::try_from(status.signal()?).ok()) {
        Some(signal) if signal == Signal::SIGKILL || BROKER_SIGNALS.contains(&signal) => {
            Err(Failure::Killed(signal))
        }
        signal => Ok(signal),
    }
}

/// Starts this executable with `arguments` and a limit of `memory_bytes`, and without the broker's environment. Waits up to
/// `timeout` until it has called [`ready`], so that a failure to start is not blamed on its input.
pub(crate) fn spawn(
    arguments: &[&str],
    memory_bytes: u64,
    timeout: Duration,
) -> Result<(Child, UnixStream), Failure> {
    let failed = |error: String| {
        let worker = arguments.join(" ");
        warn!(code = "worker_start_failed", worker, %error, "Cannot start a worker process");
        Failure::Start(error)
    };
    let (mut child, mut socket) =
        start(arguments, memory_bytes, timeout).map_err(|error| failed(error.to_string()))?;
    let Err(error) = socket.read_exact(&mut [0]) else {
        child.stderr = None;
        return Ok((child, socket));
    };
    end(&mut child, &error)?;
    let output = child.wait_with_output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    let cause = if error.kind() == ErrorKind::WouldBlock {
        format!("it was not ready within {} s", timeout.as_secs())
    } else {
        format!("it ended during startup ({})", output.status)
    };
    Err(failed(
        match String::from_utf8_lossy(&output.stderr).trim() {
            "" => cause,
            message => abridged(format!("{cause}: {message}")),
        },
    ))
}

fn start(
    arguments: &[&str],
    memory_bytes: u64,
    timeout: Duration,
) -> io::Result<(Child, UnixStream)> {
    let (mut socket, remote) = UnixStream::pair()?;
    socket.set_read_timeout(Some(timeout))?;
    socket.write_all(&memory_bytes.to_le_bytes())?;
    let child = executable::command()?
        .arg0("skein")
        .args(arguments)
        .env_clear()
        // By default the allocator starts with 1 GiB, which the memory limit would not cover.
        .env("MIMALLOC_ARENA_RESERVE", "32MiB")
        // The program may need it to find its libraries.
        .envs(std::env::vars_os().filter(|(name, _)| name == "LD_LIBRARY_PATH"))
        .current_dir("/")
        .stdin(OwnedFd::from(remote))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    Ok((child, socket))
}

/// The first call in a child, before it starts threads. Applies its memory limit, and returns the socket to its parent.
pub(crate) fn enter(name: &CStr) -> io::Result<UnixStream> {
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    // The parent decides when this process ends.
    SigSet::from_iter(BROKER_SIGNALS).thread_block()?;
    // Where this is allowed, the kernel's OOM killer takes this process instead of the broker.
    _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    prctl::set_name(name)?;
    prctl::set_dumpable(false)?;
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    let mut memory_bytes = [0; 8];
    socket.read_exact(&mut memory_bytes)?;
    let memory_bytes = u64::from_le_bytes(memory_bytes).min(getrlimit(Resource::RLIMIT_DATA)?.1);
    setrlimit(Resource::RLIMIT_DATA, memory_bytes, memory_bytes)?;
    std::panic::set_hook(Box::new(|_| std::process::abort()));
    Ok(socket)
}

/// Tells the parent that this process has started and accepts requests.
pub(crate) fn ready(socket: &mut UnixStream) -> io::Result<()> {
    socket.write_all(&[0])
}

/// The value of a line such as `RssAnon: 12 kB` of a process's `status` file, in bytes. Zero if it is missing.
pub(crate) fn status_bytes(status: &str, name: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    number.unwrap_or(0) << 10
}
