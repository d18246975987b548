//! Runs the `loadgen` binary.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use shard_uring::IoBackend;

use super::{free_address, wait_for_stage};

/// Arguments for a short run with a JSON report. The drain ends when all has arrived, so its limit only detects a hang.
pub const SHORT: &str = "--json - --warm-up 200ms --duration 1s --drain 60s";

/// A running process, which is killed on drop.
pub struct Program(Option<Child>);

/// The exit code and output of a process.
pub struct Finished {
    /// Exit code.
    pub code: i32,
    /// Standard output.
    pub output: String,
    /// Standard error.
    pub errors: String,
}

/// Runs `loadgen` to completion with whitespace-separated arguments.
pub fn loadgen(arguments: &str, broker: SocketAddr) -> Finished {
    Program::start(arguments, broker).finish()
}

/// Whether `loadgen` can use `io_uring` here, with two workers.
pub fn has_io_uring() -> bool {
    static IS_AVAILABLE: LazyLock<bool> =
        LazyLock::new(|| IoBackend::select(Some(IoBackend::IoUring), 1 << 20).is_ok());
    *IS_AVAILABLE
}

/// Creates a unique temporary directory.
pub fn scratch(name: &str) -> PathBuf {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let own = format!("loadgen-{name}-{}-{number}", std::process::id());
    let folder = std::env::temp_dir().join(own);
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Sends a signal to a process.
pub fn signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid.cast_signed()), signal).unwrap();
}

impl Program {
    /// Starts it against `broker`.
    pub fn start(arguments: &str, broker: SocketAddr) -> Self {
        // The automatic fallback would add a line to standard error.
        let io = if has_io_uring() || arguments.contains("--io ") {
            ""
        } else {
            "--io epoll"
        };
        let target = format!("{arguments} --host {broker} {io}");
        Self::spawn(&target)
    }

    /// Starts a run with a JSON report, and waits for `stage`. Also returns the metrics address.
    pub fn start_until(stage: &str, arguments: &str, broker: SocketAddr) -> (Self, SocketAddr) {
        let metrics = free_address();
        let arguments = format!("{arguments} --interval 250ms --json - --prometheus {metrics}");
        let program = Self::start(&arguments, broker);
        wait_for_stage(metrics, stage);
        (program, metrics)
    }

    /// Starts `loadgen` with exactly these arguments. `LOADGEN_BIN` overrides the binary.
    pub fn spawn(arguments: &str) -> Self {
        let built = || env!("CARGO_BIN_EXE_loadgen").into();
        let child = Command::new(std::env::var_os("LOADGEN_BIN").unwrap_or_else(built))
            .args(arguments.split_whitespace())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        Self(Some(child.unwrap()))
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.0.as_ref().unwrap().id()
    }

    /// Waits for the process to exit.
    pub fn finish(mut self) -> Finished {
        let output = self.0.take().unwrap().wait_with_output().unwrap();
        Finished {
            code: output.status.code().unwrap_or(-1),
            output: String::from_utf8(output.stdout).unwrap(),
            errors: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            // The process may have exited already.
            _ = child.kill();
            _ = child.wait();
        }
    }
}

impl Finished {
    /// The report on standard output, if the exit code is `code`.
    #[track_caller]
    pub fn report(&self, code: i32) -> Value {
        assert_eq!(self.code, code, "{}{}", self.errors, self.output);
        serde_json::from_str(&self.output).unwrap()
    }
}
