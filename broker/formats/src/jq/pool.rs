//! The broker's side: starts, reuses and kills the processes.

use core::time::Duration;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::{Mutex, MutexGuard, PoisonError};

use shard_rules::limits::JSON_BYTES_MAX;

use super::{INPUT, PROGRAM, SUCCESS, read_frame, write_frame};
use crate::child::{self, Failure, Reservation};
use crate::limits::{
    JQ_IDLE_BYTES_MAX, JQ_IDLE_MAX, JQ_MEMORY_BYTES_MAX, JQ_START_MAX, JQ_TIMEOUT_MAX,
};

/// A shorter call cannot fill much memory, so the process is not measured after it.
const SHORT_CALL: Duration = Duration::from_millis(1);

/// The processes that run jq programs. A call takes an idle one or starts one. It waits for another call only while
/// [memory is short](crate::limit_worker_memory), and is repeated if its process gets killed.
#[derive(Debug)]
pub struct JqPool {
    default_timeout: Duration,
    arguments: &'static [&'static str],
    idle: Mutex<Vec<Process>>,
}

impl JqPool {
    /// A pool without processes yet. Each is this executable with the argument `jq-worker`, which
    /// must call [`run_jq_worker`](crate::run_jq_worker).
    #[must_use]
    pub const fn new(default_timeout: Duration) -> Self {
        Self::with_arguments(default_timeout, &["jq-worker"])
    }

    /// Like [`JqPool::new`], for an executable that needs other arguments.
    #[must_use]
    pub const fn with_arguments(
        default_timeout: Duration,
        arguments: &'static [&'static str],
    ) -> Self {
        Self {
            default_timeout,
            arguments,
            idle: Mutex::new(Vec::new()),
        }
    }

    pub(crate) fn run(
        &self,
        program: &str,
        input: &[u8],
        timeout: Option<Duration>,
    ) -> Result<Vec<u8>, String> {
        if input.len().max(program.len()) > JSON_BYTES_MAX {
            return Err(format!("an argument is larger than {JSON_BYTES_MAX} bytes"));
        }
        let longest = self.default_timeout.max(JQ_TIMEOUT_MAX);
        let timeout = timeout.unwrap_or(self.default_timeout);
        let timeout = timeout.clamp(Duration::from_millis(1), longest);
        let reply = self.with_process(child::reserve, |process| match process.select(program)? {
            Ok(()) => process.request(INPUT, input, timeout),
            Err(refusal) => Ok(Err(refusal)),
        });
        reply?
    }

    /// Refuses only what does not compile: a process that cannot start says nothing about that.
    pub(crate) fn check(&self, program: &str) -> Result<(), String> {
        let reply = self.with_process(child::reserve_now, |process| process.select(program));
        reply.unwrap_or(Ok(()))
    }

    /// Calls `exchange` with a process, and again with another if that one gets killed.
    fn with_process<T>(
        &self,
        reserve: fn(u64) -> Reservation<'static>,
        exchange: impl Fn(&mut Process) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let attempt = || self.attempt(&reserve(JQ_MEMORY_BYTES_MAX), &exchange);
        child::retry(attempt).map_err(|failure| match failure {
            Failure::Killed(signal) => child::killed_repeatedly(signal),
            Failure::Start(cause) => format!("cannot start a process: {cause}"),
            Failure::Limit(message) => message,
        })
    }

    /// Calls `exchange` with a process, which is ended if that fails.
    fn attempt<T>(
        &self,
        memory: &Reservation<'_>,
        exchange: impl FnOnce(&mut Process) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut process = loop {
            let Some(mut process) = self.idle().pop() else {
                break Process::start(self.arguments)?;
            };
            if matches!(process.child.try_wait(), Ok(None)) {
                break process;
            }
        };
        let reply = exchange(&mut process)?;
        if memory.age() < SHORT_CALL || process.resident_bytes() <= JQ_IDLE_BYTES_MAX {
            let mut idle = self.idle();
            if idle.len() < JQ_IDLE_MAX {
                idle.push(process);
            }
        }
        Ok(reply)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Process>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The outer error means that the process is unusable. The inner one is the program's.
type Reply<T> = Result<Result<T, String>, Failure>;

#[derive(Debug)]
struct Process {
    child: Child,
    socket: UnixStream,
    /// The program that it uses.
    program: Option<String>,
}

impl Process {
    fn start(arguments: &[&str]) -> Result<Self, Failure> {
        let (child, socket) = child::spawn(arguments, JQ_MEMORY_BYTES_MAX, JQ_START_MAX)?;
        let process = Self {
            child,
            socket,
            program: None,
        };
        let set = process.socket.set_write_timeout(Some(JQ_START_MAX));
        set.map_err(|error| Failure::Start(error.to_string()))?;
        Ok(process)
    }

    /// Its resident memory without its code; zero if that cannot be read.
    fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        child::status_bytes(&status.unwrap_or_default(), "RssAnon:")
    }

    /// Makes `program` the current one of the process, which compiles it if necessary.
    fn select(&mut self, program: &str) -> Reply<()> {
        if self.program.as_deref() == Some(program) {
            return Ok(Ok(()));
        }
        let reply = self.request(PROGRAM, program.as_bytes(), JQ_START_MAX)?;
        self.program = reply.is_ok().then(|| program.to_owned());
        Ok(reply.map(drop))
    }

    /// The reply is written at once when it is complete, so the socket's timeout bounds the work.
    fn request(&mut self, tag: u8, bytes: &[u8], timeout: Duration) -> Reply<Vec<u8>> {
        let socket = &mut self.socket;
        let sent = socket.set_read_timeout(Some(timeout));
        let sent = sent.and_then(|()| write_frame(socket, tag, bytes));
        match sent.and_then(|()| read_frame(socket)) {
            Ok((SUCCESS, bytes)) => Ok(Ok(bytes)),
            Ok((_, message)) => Ok(Err(String::from_utf8_lossy(&message).into_owned())),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Err(Failure::Limit(format!(
                "the program exceeded its time limit of {} ms",
                timeout.as_millis()
            ))),
            Err(error) => {
                child::end(&mut self.child, &error)?;
                Err(Failure::Limit(format!(
                    "the process ended: the program recursed too deeply or needed more than {} MiB",
                    JQ_MEMORY_BYTES_MAX >> 20
                )))
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already been reaped.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
