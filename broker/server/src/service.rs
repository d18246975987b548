//! Notifications to the service manager, such as systemd, and a restart without one.

use core::time::Duration;
use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, fmt, fs, io};

use broker_config::Config;
use broker_control::Control;
use sd_notify::NotifyState;
use tokio::time::{interval, sleep};
use tracing::{info, warn};

/// The pause between two reports of a joining node.
const JOIN_REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Time that the service manager is asked to wait after a joining node has made progress.
const JOIN_MARGIN: Duration = Duration::from_mins(5);

/// The error with which a run ends so that another begins, with the reason.
#[derive(Debug)]
pub(crate) struct Restart(pub(crate) &'static str);

impl fmt::Display for Restart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// Reports readiness, with a `status` for `systemctl status`.
pub(crate) fn ready(status: &str) {
    // The protocol is line-based.
    let status = status.replace('\n', "; ");
    send(&[NotifyState::Ready, NotifyState::Status(&status)]);
}

/// Reports a reload, which lasts until [`ready`].
pub(crate) fn reloading() {
    if let Ok(now) = NotifyState::monotonic_usec_now() {
        send(&[NotifyState::Reloading, now]);
    }
}

/// Reports that shutdown has begun.
pub(crate) fn stopping() {
    send(&[NotifyState::Stopping]);
}

/// Replaces this process by a new run of the same command. Returns if that fails, or if a service manager has been told of
/// the shutdown and so expects an exit.
pub(crate) fn restart() {
    // Unlike `env::args_os`, this includes the arguments of a bundled dynamic loader, which is then the executable.
    if env::var_os("NOTIFY_SOCKET").is_none()
        && let (Ok(program), Ok(line)) = (env::current_exe(), fs::read("/proc/self/cmdline"))
        && let Some(line) = line.strip_suffix(&[0])
    {
        let mut words = line.split(|byte| *byte == 0).map(OsStr::from_bytes);
        let name = words.next().unwrap_or_default();
        _ = Command::new(program).arg0(name).args(words).exec();
    }
}

/// Asks the service manager not to kill the process for at least `time` from now.
pub(crate) fn extend_timeout(time: Duration) {
    let microseconds = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    send(&[NotifyState::ExtendTimeoutUsec(microseconds)]);
}

/// Reports readiness as soon as clients are admitted, then feeds the watchdog.
pub(crate) async fn become_ready(config: &Config, control: &Control) -> ! {
    tokio::select! {
        () = crate::cluster::until_joined(config, control) => {}
        never = report_join_progress(control) => never,
    }
    control.set_ready(true);
    info!(code = "broker_ready", "Skein is ready");
    ready("Serving clients");
    feed_watchdog(control).await
}

/// Shows the progress of a joining node in `systemctl status`, and extends the start timeout while there is any.
async fn report_join_progress(control: &Control) -> ! {
    let mut reported = String::new();
    loop {
        sleep(JOIN_REPORT_INTERVAL).await;
        if let Some(progress) = control
            .broker()
            .join_progress()
            .filter(|it| *it != reported)
        {
            send(&[NotifyState::Status(&progress)]);
            extend_timeout(JOIN_MARGIN);
            reported = progress;
        }
    }
}

/// Shows a `status` in `systemctl status`, and keeps extending the start timeout.
pub(crate) async fn report_waiting(status: &str) -> ! {
    send(&[NotifyState::Status(status)]);
    loop {
        sleep(JOIN_REPORT_INTERVAL).await;
        extend_timeout(JOIN_MARGIN);
    }
}

/// Sends four watchdog keep-alives per timeout while all shards respond, so that a stuck shard
/// causes a restart.
async fn feed_watchdog(control: &Control) -> ! {
    let timeout = match sd_notify::watchdog_enabled() {
        Some(timeout) => timeout,
        None => core::future::pending().await,
    };
    let mut ticker = interval((timeout / 4).max(Duration::from_millis(1)));
    loop {
        ticker.tick().await;
        if control.are_shards_responsive().await {
            send(&[NotifyState::Watchdog]);
        }
    }
}

/// Sends a notification and logs a failure. Does nothing without a service manager.
fn send(state: &[NotifyState<'_>]) {
    if let Err(error) = notify(state) {
        warn!(code = "service_manager_not_told", %error, "Could not notify the service manager");
    }
}

fn notify(state: &[NotifyState<'_>]) -> io::Result<()> {
    let socket = env::var_os("NOTIFY_SOCKET").unwrap_or_default();
    // `@` marks an abstract socket in sd_notify(3); the library would take it for a path.
    let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") else {
        return sd_notify::notify(state);
    };
    let lines: Vec<_> = state.iter().map(|line| format!("{line}\n")).collect();
    let address = SocketAddr::from_abstract_name(name)?;
    UnixDatagram::unbound()?.send_to_addr(lines.concat().as_bytes(), &address)?;
    Ok(())
}
