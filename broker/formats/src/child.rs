//! Child processes for work that cannot be bounded inside the broker. Their standard input is a socket to the parent.

use core::ffi::CStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Starts this executable with `arguments`, and without the broker's environment.
pub(crate) fn spawn(arguments: &[&str]) -> io::Result<(Child, UnixStream)> {
    let (socket, remote) = UnixStream::pair()?;
    // This path stays valid when an upgrade replaces the file.
    let child = Command::new("/proc/self/exe")
        .arg0("skein")
        .args(arguments)
        .env_clear()
        // By default the allocator starts with 1 GiB, which the memory limit would not cover.
        .env("MIMALLOC_ARENA_RESERVE", "32MiB")
        .current_dir("/")
        .stdin(OwnedFd::from(remote))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    Ok((child, socket))
}

/// The first call in a child. Returns the socket to its parent.
pub(crate) fn enter(name: &CStr) -> io::Result<UnixStream> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    // Where this is allowed, the kernel's OOM killer takes this process instead of the broker.
    _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    prctl::set_name(name)?;
    prctl::set_dumpable(false)?;
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    std::panic::set_hook(Box::new(|_| std::process::abort()));
    Ok(socket)
}

/// Lowers a limit of this process for good.
pub(crate) fn limit(resource: Resource, value: u64) -> io::Result<()> {
    let value = value.min(getrlimit(resource)?.1);
    Ok(setrlimit(resource, value, value)?)
}
