//! Compiling one schema in a child process, to find out whether that is safe.
//!
//! The parent sends a request as JSON and closes its side. The child answers with the memory that it took, or an error.

use std::fs;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;

use crate::binary::abridged;
use crate::child::{self, Failure};
use crate::limits::{
    COMPILED_BYTES_MAX, COMPILER_STACK_BYTES, TRIAL_MEMORY_BYTES_MAX, TRIAL_STACK_BYTES,
    TRIAL_TIME_MAX,
};
use crate::registry::Source;

/// Memory that a trial may take without being charged: the allocator's and the libraries' own.
const OVERHEAD_BYTES: u64 = 4 << 20;

type Reply = Result<u64, String>;

/// The bytes of memory that compiling `source` takes. Without `cpu_seconds`, time and memory are not limited.
pub(super) fn run(arguments: &[&str], source: &Source, cpu_seconds: Option<u64>) -> Reply {
    match child::retry(|| attempt(arguments, source, cpu_seconds)) {
        Ok(Ok(bytes)) if cpu_seconds.is_some() && bytes > COMPILED_BYTES_MAX => Err(too_large()),
        Ok(reply) => reply,
        // A node that may not start processes can still start with its schemas.
        Err(Failure::Start(_)) if cpu_seconds.is_none() => Ok(0),
        Err(Failure::Start(cause)) => Err(format!("cannot start a process to compile it: {cause}")),
        Err(Failure::Killed(signal)) => Err(child::killed_repeatedly(signal)),
        Err(Failure::Limit(message)) => Err(message),
    }
}

fn attempt(
    arguments: &[&str],
    source: &Source,
    cpu_seconds: Option<u64>,
) -> Result<Reply, Failure> {
    let _memory = cpu_seconds.map(|_| child::reserve_now(TRIAL_MEMORY_BYTES_MAX));
    let memory_bytes = cpu_seconds.map_or(u64::MAX, |_| TRIAL_MEMORY_BYTES_MAX);
    let (mut process, socket) = child::spawn(arguments, memory_bytes, TRIAL_TIME_MAX)?;
    let error = match exchange(socket, source, cpu_seconds) {
        Ok(reply) => {
            _ = process.kill();
            _ = process.wait();
            return Ok(reply);
        }
        Err(error) => error,
    };
    let message = match (child::end(&mut process, &error)?, cpu_seconds) {
        (Some(Signal::SIGXCPU), Some(seconds)) => {
            format!("compiling it takes more than {seconds} s of CPU time")
        }
        _ if error.kind() == ErrorKind::WouldBlock => format!(
            "compiling it did not finish within {} s",
            TRIAL_TIME_MAX.as_secs()
        ),
        _ => format!("it is nested too deeply, or {}", too_large()),
    };
    Err(Failure::Limit(message))
}

fn too_large() -> String {
    let mebibytes = COMPILED_BYTES_MAX >> 20;
    format!("compiling it needs more than {mebibytes} MiB of memory")
}

fn exchange(
    mut socket: UnixStream,
    source: &Source,
    cpu_seconds: Option<u64>,
) -> io::Result<Reply> {
    let timeout = cpu_seconds.map(|_| TRIAL_TIME_MAX);
    socket.set_write_timeout(timeout)?;
    socket.set_read_timeout(timeout)?;
    socket.write_all(&serde_json::to_vec(&(source, cpu_seconds))?)?;
    socket.shutdown(Shutdown::Write)?;
    let mut reply = Vec::new();
    socket.read_to_end(&mut reply)?;
    Ok(serde_json::from_slice(&reply)?)
}

/// Compiles one schema for a [`SchemaCompiler`](crate::SchemaCompiler). It changes the limits of this process, which must
/// exit afterwards.
///
/// # Errors
///
/// The standard input is not a socket with a request, or the limits cannot be set.
pub fn run_schema_worker() -> io::Result<()> {
    let mut socket = child::enter(c"skein-schema")?;
    // The parent closes its side after the request, so the socket cannot tell when it has ended.
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    child::ready(&mut socket)?;
    let mut request = Vec::new();
    socket.read_to_end(&mut request)?;
    let (source, cpu_seconds): (Source, Option<u64>) = serde_json::from_slice(&request)?;
    let mut stack_bytes = COMPILER_STACK_BYTES;
    if let Some(seconds) = cpu_seconds {
        // Only the soft limit sends SIGXCPU, by which the parent knows the cause.
        let hard = getrlimit(Resource::RLIMIT_CPU)?.1.min(seconds + 1);
        setrlimit(Resource::RLIMIT_CPU, hard.min(seconds), hard)?;
        stack_bytes = TRIAL_STACK_BYTES;
    }
    let before = peak_bytes()?;
    let compiled = source.compile(stack_bytes);
    let bytes = peak_bytes()?.saturating_sub(before + OVERHEAD_BYTES);
    let reply: Reply = compiled.map(|_| bytes).map_err(abridged);
    socket.write_all(&serde_json::to_vec(&reply)?)
}

/// The peak resident memory of this process, without its code. `getrusage` would include the parent's.
fn peak_bytes() -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let bytes = |name: &str| child::status_bytes(&status, name);
    Ok(bytes("VmHWM:").saturating_sub(bytes("RssFile:") + bytes("RssShmem:")))
}
