//! TUN devices, for emulating network links in tests.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;

/// Creates the TUN device `name`, or attaches to it if it is unused. Each read returns one IP
/// packet routed to the device, and each write injects one. Closing the file removes the device.
/// Requires `CAP_NET_ADMIN`.
///
/// # Errors
///
/// The OS error, or `InvalidInput` if `name` is empty or longer than 15 bytes.
pub fn open_tunnel(name: &str) -> io::Result<File> {
    // SAFETY: zero is valid for every field of `ifreq`, including its union.
    let mut request: libc::ifreq = unsafe { core::mem::zeroed() };
    if name.is_empty() || name.len() >= request.ifr_name.len() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    for (slot, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *slot = libc::c_char::from_ne_bytes([byte]);
    }
    #[allow(clippy::cast_possible_truncation, reason = "the flags have 13 bits")]
    let flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    request.ifr_ifru.ifru_flags = flags;
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;
    // SAFETY: `TUNSETIFF` takes an `ifreq`, and `request` outlives the call.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw const request) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(file)
}
