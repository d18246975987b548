//! A child process that is killed with its process group on drop.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// A child in its own process group, so that Ctrl-C reaches only this program.
/// Killed with that group when dropped.
pub(crate) struct Group(Child);

impl Group {
    /// Starts it.
    pub(crate) fn start(command: &mut Command) -> io::Result<Self> {
        command.process_group(0).spawn().map(Self)
    }

    /// Sends SIGINT.
    pub(crate) fn request_exit(&self) {
        self.signal(Signal::SIGINT);
    }

    /// Signals the child, but not its group.
    pub(crate) fn signal(&self, signal: Signal) {
        _ = super::signal(self.0.id(), signal);
    }

    /// The exit status, if it has exited.
    pub(crate) fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // After the child is reaped, its pid may be reused.
        if matches!(self.0.try_wait(), Ok(None)) {
            if let Ok(pid) = i32::try_from(self.0.id()) {
                _ = killpg(Pid::from_raw(pid), Signal::SIGKILL);
            }
            _ = self.0.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::Stdio;

    use super::*;

    #[test]
    fn dropping_a_group_kills_its_children() {
        let (mut reader, writer) = io::pipe().expect("there are pipes");
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 60 & echo started; wait"]);
        let group = Group::start(command.stdout(writer)).expect("there is a shell");
        // The command holds an end of the pipe as well.
        drop(command);
        let mut line = [0; 8];
        reader.read_exact(&mut line).expect("the shell speaks");
        drop(group);
        // End of file means that every writer has exited.
        let left = reader.read_to_end(&mut Vec::new());
        assert_eq!(left.expect("pipes end"), 0);
    }

    #[test]
    fn the_exit_status_is_reported() {
        let mut command = Command::new("sh");
        let command = command.args(["-c", "exit 3"]).stdin(Stdio::null());
        let mut group = Group::start(command).expect("there is a shell");
        let status = loop {
            if let Some(status) = group.status().expect("the kernel says") {
                break status;
            }
            std::thread::yield_now();
        };
        assert_eq!(status.code(), Some(3));
    }
}
