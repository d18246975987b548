//! Entry point of a child process, which reads its setup and then commands from standard input.

use std::io::{self, BufRead as _, Write as _};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;

use loadgen_plan::Audience;

use crate::clock;
use crate::message::{Command, Notice, Setup};
use crate::run_error::RunError;
use crate::worker_set::Threads;

/// The argument that makes the program a child process of a run.
pub const WORKER_COMMAND: &str = "worker";

/// Runs the workers of a child process until the parent stops them or exits.
///
/// # Errors
///
/// [`RunError`] if communication with the parent cannot be set up. Other errors are sent to the
/// parent.
pub fn serve_parent() -> Result<(), RunError> {
    let mut lines = io::stdin().lock().lines();
    let mut line = || lines.next().and_then(Result::ok);
    let first = line().unwrap_or_default();
    let setup = serde_json::from_str::<Setup>(&first);
    let setup = setup.map_err(|error| RunError::Process(format!("read the setup: {error}")))?;
    clock::set_offset(setup.clock_offset_ns);
    let (sender, notices) = channel();
    let builder = thread::Builder::new().name("notices".to_owned());
    let writer = builder.spawn(move || {
        for notice in notices {
            if write_notice(&notice).is_err() {
                return;
            }
        }
    });
    let writer = writer.map_err(|error| RunError::Process(error.to_string()))?;
    let start = || {
        let audience = Arc::new(Audience::new(&setup.plan, setup.run)?);
        Threads::start(&setup, &audience, &sender)
    };
    let threads = match start() {
        Ok(threads) => threads,
        Err(error) => {
            _ = sender.send((setup.first, Notice::Failed(error.to_string())));
            drop(sender);
            _ = writer.join();
            return Ok(());
        }
    };
    drop(sender);
    // EOF means that the parent has exited; treat it as `End`.
    while let Some(command) = line().and_then(|line| serde_json::from_str(&line).ok()) {
        threads.broadcast(&command);
        if matches!(command, Command::End) {
            break;
        }
    }
    threads.broadcast(&Command::End);
    threads.join();
    _ = writer.join();
    Ok(())
}

fn write_notice(notice: &(u16, Notice)) -> io::Result<()> {
    let mut line = serde_json::to_vec(notice).expect("notices always serialize");
    line.push(b'\n');
    let mut out = io::stdout().lock();
    out.write_all(&line)?;
    out.flush()
}
