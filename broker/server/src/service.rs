//! What the service manager that started the process, systemd for one, is told of it.

use core::time::Duration;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use broker_config::Config;
use broker_control::Control;
use sd_notify::NotifyState;
use tokio::time::interval;
use tracing::{info, warn};

/// Clients are served from now on, or again. An operator who asks for the service's state is shown `status`.
pub(crate) fn ready(status: &str) {
    // A status ends with its line.
    let status = status.replace('\n', "; ");
    tell(&[NotifyState::Ready, NotifyState::Status(&status)]);
}

/// The configuration is being read again, until [`ready`].
pub(crate) fn reloading() {
    if let Ok(now) = NotifyState::monotonic_usec_now() {
        tell(&[NotifyState::Reloading, now]);
    }
}

/// The process is about to end.
pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping]);
}

/// Reports ready as soon as clients are admitted, and alive from then on.
pub(crate) async fn become_ready(config: &Config, control: &Control) -> ! {
    crate::cluster::until_joined(config, control).await;
    control.set_ready(true);
    info!(code = "broker_ready", "Skein is ready");
    ready("Serving clients");
    show_life(control).await
}

/// Says that the broker is alive, four times as often as it has to, while all its shards answer. A shard that is stuck
/// for so long that the service manager loses patience serves its clients sooner in a new process.
async fn show_life(control: &Control) -> ! {
    let patience = match sd_notify::watchdog_enabled() {
        Some(patience) => patience,
        None => core::future::pending().await,
    };
    let mut beat = interval((patience / 4).max(Duration::from_millis(1)));
    loop {
        beat.tick().await;
        if control.are_shards_responsive().await {
            tell(&[NotifyState::Watchdog]);
        }
    }
}

/// Tells nobody if nobody asked to be told.
fn tell(state: &[NotifyState<'_>]) {
    if let Err(error) = notify(state) {
        warn!(code = "service_manager_not_told", %error, "Could not notify the service manager");
    }
}

fn notify(state: &[NotifyState<'_>]) -> io::Result<()> {
    let socket = std::env::var_os("NOTIFY_SOCKET").unwrap_or_default();
    // `@` marks an abstract socket in sd_notify(3); the library would take it for a path.
    let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") else {
        return sd_notify::notify(state);
    };
    let lines: Vec<_> = state.iter().map(|line| format!("{line}\n")).collect();
    let address = SocketAddr::from_abstract_name(name)?;
    UnixDatagram::unbound()?.send_to_addr(lines.concat().as_bytes(), &address)?;
    Ok(())
}
