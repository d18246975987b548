//! Opening datagram sockets, alone or as a group that shares an address.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};

use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{AttachReusePortCbpf, RcvBufForce};
use socket2::{Domain, Protocol, Socket, Type};

use crate::socket_option;

/// One instruction of a classic BPF program, as in `struct sock_filter` of the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilterInstruction {
    /// What to do.
    pub code: u16,
    /// Instructions to skip if a comparison holds.
    pub jump_true: u8,
    /// Instructions to skip if it does not.
    pub jump_false: u8,
    /// The constant or offset that it works with.
    pub operand: u32,
}

/// Datagram sockets and their options.
///
/// All of them tell the receiver where a datagram arrived and its ECN bits, take datagrams of one
/// peer together (GRO), and by default never fragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatagramSettings {
    /// Address to bind; port 0 lets the kernel choose.
    pub address: SocketAddr,
    /// Whether an IPv6 wildcard address takes IPv6 only.
    pub ipv6_only: bool,
    /// Whether datagrams larger than the path's MTU are sent in IP fragments.
    pub fragments: bool,
    /// Send buffer in the kernel, bytes; `None` leaves the system's default.
    pub send_buffer_bytes: Option<u32>,
    /// Receive buffer in the kernel, bytes; `None` leaves the system's default. More than
    /// `net.core.rmem_max` is for privileged processes, others get that much. Full: datagrams are dropped by
    /// the kernel.
    pub receive_buffer_bytes: Option<u32>,
}

impl DatagramSettings {
    /// The usual socket on `address`.
    #[must_use]
    pub const fn new(address: SocketAddr) -> Self {
        Self {
            address,
            ipv6_only: false,
            fragments: false,
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
        }
    }

    /// Opens one socket that has the address for itself; returns it and the address it got.
    ///
    /// # Errors
    ///
    /// The kernel's: the address is taken, not ours, or not permitted.
    pub fn open(&self) -> io::Result<(OwnedFd, SocketAddr)> {
        self.bind(false)
    }

    /// Opens `sockets` sockets on one address that nobody else has.
    ///
    /// For each datagram the kernel runs `steering` on its payload. The result is the number of the
    /// socket that gets it, in the order returned here; a number that there is not leaves the choice
    /// to a hash of both addresses, as does an empty program. Close them together: the kernel gives
    /// the number of a closed one to the last.
    ///
    /// # Errors
    ///
    /// As [`Self::open`], or the kernel refuses the program.
    pub fn open_group(
        &self,
        sockets: usize,
        steering: &[FilterInstruction],
    ) -> io::Result<(Vec<OwnedFd>, SocketAddr)> {
        // A shared port can be taken twice by the same user without anybody noticing.
        let (alone, address) = self.bind(false)?;
        drop(alone);
        let shared = Self {
            address,
            ..self.clone()
        };
        let group = (0..sockets).map(|_| Ok(shared.bind(true)?.0));
        let group = group.collect::<io::Result<Vec<_>>>()?;
        if let Some(first) = group.first().filter(|_| !steering.is_empty()) {
            steer(first, steering)?;
        }
        Ok((group, address))
    }

    fn bind(&self, shared: bool) -> io::Result<(OwnedFd, SocketAddr)> {
        let domain = Domain::for_address(self.address);
        let socket = Socket::new(domain, Type::DGRAM.cloexec(), Some(Protocol::UDP))?;
        socket.set_reuse_port(shared)?;
        if self.address.is_ipv6() {
            socket.set_only_v6(self.ipv6_only)?;
        }
        if let Some(bytes) = self.send_buffer_bytes {
            socket.set_send_buffer_size(bytes as usize)?;
        }
        if let Some(bytes) = self.receive_buffer_bytes {
            let bytes = bytes as usize;
            if setsockopt(&socket, RcvBufForce, &bytes).is_err() {
                socket.set_recv_buffer_size(bytes)?;
            }
        }
        let options: &[(i32, i32, i32)] = if self.address.is_ipv6() {
            &[
                (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, 1),
                (libc::IPPROTO_IPV6, libc::IPV6_RECVTCLASS, 1),
                (
                    libc::IPPROTO_IPV6,
                    libc::IPV6_MTU_DISCOVER,
                    libc::IPV6_PMTUDISC_PROBE,
                ),
                // For IPv4 peers of a socket for both.
                (libc::IPPROTO_IP, libc::IP_RECVTOS, 1),
                (
                    libc::IPPROTO_IP,
                    libc::IP_MTU_DISCOVER,
                    libc::IP_PMTUDISC_PROBE,
                ),
            ]
        } else {
            &[
                (libc::IPPROTO_IP, libc::IP_PKTINFO, 1),
                (libc::IPPROTO_IP, libc::IP_RECVTOS, 1),
                (
                    libc::IPPROTO_IP,
                    libc::IP_MTU_DISCOVER,
                    libc::IP_PMTUDISC_PROBE,
                ),
            ]
        };
        for &(level, name, value) in options {
            let forbids_fragments = matches!(
                (level, name),
                (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER)
                    | (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER)
            );
            if !(forbids_fragments && self.fragments) {
                socket_option::set(socket.as_fd(), level, name, &value)?;
            }
        }
        socket_option::set(socket.as_fd(), libc::SOL_UDP, libc::UDP_GRO, &1)?;
        socket.bind(&self.address.into())?;
        let address = socket.local_addr()?.as_socket();
        Ok((socket.into(), address.ok_or(io::ErrorKind::Unsupported)?))
    }
}

/// Attaches `program` to the whole group that `socket` is in.
fn steer(socket: &OwnedFd, program: &[FilterInstruction]) -> io::Result<()> {
    let mut filters: Vec<_> = program
        .iter()
        .map(|instruction| libc::sock_filter {
            code: instruction.code,
            jt: instruction.jump_true,
            jf: instruction.jump_false,
            k: instruction.operand,
        })
        .collect();
    let program = libc::sock_fprog {
        len: u16::try_from(filters.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        filter: filters.as_mut_ptr(),
    };
    // The kernel copies the program before the call returns.
    setsockopt(socket, AttachReusePortCbpf, &program)?;
    Ok(())
}
