//! Workers in child processes: commands go in and notices come out as lines of JSON.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{self, Child, ChildStdin, ChildStdout, Stdio};
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

use serde::Serialize;

use crate::clock;
use crate::limits::CHILD_END_MAX;
use crate::message::{Command, Notice, Setup};
use crate::run_error::RunError;
use crate::worker_process::WORKER_COMMAND;

/// The child processes. They are killed when this is dropped before [`Children::join`].
pub(crate) struct Children(Vec<WorkerProcess>);

struct WorkerProcess {
    child: Child,
    /// Closing it ends the child, too.
    commands: Option<ChildStdin>,
}

impl Children {
    pub(crate) fn start(
        setup: &Setup,
        processes: u16,
        notices: &Sender<(u16, Notice)>,
    ) -> Result<Self, RunError> {
        let mut children = Self(Vec::new());
        for number in 0..processes {
            let own = Setup {
                first: setup.first + number * setup.threads,
                ..setup.clone()
            };
            let (mut worker, output) = spawn().map_err(|error| failed("start it", &error))?;
            worker.write(&own)?;
            children.0.push(worker);
            let (first, notices) = (own.first, notices.clone());
            let listen = move || listen(number, first, output, &notices);
            thread::Builder::new()
                .name(format!("process-{number}"))
                .spawn(listen)
                .map_err(|error| failed("start a thread for it", &error))?;
        }
        Ok(children)
    }

    pub(crate) fn broadcast(&mut self, command: &Command) -> Result<(), RunError> {
        self.0
            .iter_mut()
            .try_for_each(|worker| worker.write(command))
    }

    /// Waits for all, and kills those that take too long.
    pub(crate) fn join(mut self) {
        for worker in &mut self.0 {
            worker.commands = None;
        }
        let deadline = clock::now() + CHILD_END_MAX;
        while clock::now() < deadline && self.0.iter_mut().any(WorkerProcess::is_running) {
            thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for worker in &mut self.0 {
            if worker.is_running() {
                // The child may have just exited. Reap it either way.
                _ = worker.child.kill();
                _ = worker.child.wait();
            }
        }
    }
}

impl WorkerProcess {
    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    fn write(&mut self, message: &impl Serialize) -> Result<(), RunError> {
        let Some(commands) = &mut self.commands else {
            return Ok(());
        };
        let mut line = serde_json::to_vec(message).expect("messages always serialize");
        line.push(b'\n');
        match commands.write_all(&line) {
            // `listen` reports which child has exited, and why.
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
            result => result.map_err(|error| failed("send a command", &error)),
        }
    }
}

fn spawn() -> std::io::Result<(WorkerProcess, ChildStdout)> {
    // Use a separate process group, so that Ctrl-C reaches only the coordinator, which stops the
    // children.
    let mut child = process::Command::new(std::env::current_exe()?)
        .arg(WORKER_COMMAND)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()?;
    let commands = child.stdin.take();
    let output = child.stdout.take().expect("standard output was piped");
    Ok((WorkerProcess { child, commands }, output))
}

/// Forwards a child's notices, and reports a failure when its output ends.
fn listen(number: u16, first: u16, output: ChildStdout, notices: &Sender<(u16, Notice)>) {
    let mut reason = "exited unexpectedly".to_owned();
    for line in BufReader::new(output).lines() {
        let notice = line
            .map_err(|error| error.to_string())
            .and_then(|line| serde_json::from_str(&line).map_err(|error| error.to_string()));
        match notice {
            Ok(notice) => _ = notices.send(notice),
            Err(error) => {
                reason = error;
                break;
            }
        }
    }
    // Ignored if the run has already finished.
    let notice = Notice::Failed(format!("process {number}: {reason}"));
    _ = notices.send((first, notice));
}

fn failed(verb: &str, error: &std::io::Error) -> RunError {
    RunError::Process(format!("{verb}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_child_is_reported_by_its_listener_and_not_as_a_broken_pipe() {
        let mut command = process::Command::new("true");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        let (commands, output) = (child.stdin.take(), child.stdout.take());
        child.wait().expect("it exits");
        let mut worker = WorkerProcess { child, commands };
        worker.write(&"command").expect("the write is ignored");

        let (sender, notices) = std::sync::mpsc::channel();
        listen(1, 0, output.expect("it was piped"), &sender);
        assert!(matches!(
            notices.try_recv(),
            Ok((0, Notice::Failed(reason))) if reason == "process 1: exited unexpectedly"
        ));
    }
}
