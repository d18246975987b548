//! Raw `setsockopt` and `getsockopt`, for options that the socket crates do not expose.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// Sets an option whose value is an integer.
pub(crate) fn set(
    socket: BorrowedFd<'_>,
    level: libc::c_int,
    name: libc::c_int,
    value: &libc::c_int,
) -> io::Result<()> {
    let size = libc::socklen_t::try_from(size_of_val(value)).expect("an integer has few bytes");
    // SAFETY: the pointer and the size describe the integer, which outlives the call.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            name,
            core::ptr::from_ref(value).cast(),
            size,
        )
    };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Sets `TCP_NOTSENT_LOWAT`; `None` is the system's default.
pub(crate) fn limit_unsent(socket: BorrowedFd<'_>, bytes: Option<i32>) {
    // Unix sockets and some sandboxes lack the option, which costs only memory and latency.
    _ = set(
        socket,
        libc::IPPROTO_TCP,
        libc::TCP_NOTSENT_LOWAT,
        &bytes.unwrap_or(0),
    );
}

/// The bytes that the peer of a TCP socket has acknowledged, and whether those are all that were written.
#[must_use]
pub fn tcp_acknowledged(socket: BorrowedFd<'_>) -> Option<(u64, bool)> {
    let info = tcp_info(socket)?;
    let is_all = info.tcpi_unacked == 0 && info.tcpi_notsent_bytes == 0;
    Some((info.tcpi_bytes_acked, is_all))
}

/// Reads `TCP_INFO`; `None` for another kind of socket.
pub(crate) fn tcp_info(socket: BorrowedFd<'_>) -> Option<libc::tcp_info> {
    // SAFETY: the struct consists of integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { core::mem::zeroed() };
    let mut size = libc::socklen_t::try_from(size_of_val(&info)).ok()?;
    // SAFETY: the pointer and the size describe `info`, and the kernel writes at most that size.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut size,
        )
    };
    (result == 0).then_some(info)
}
