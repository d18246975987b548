//! Opens UDP sockets, singly or as an `SO_REUSEPORT` group.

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
    /// Opcode.
    pub code: u16,
    /// Jump offset if the condition is true.
    pub jump_true: u8,
    /// Jump offset if the condition is false.
    pub jump_false: u8,
    /// Immediate value or load offset.
    pub operand: u32,
}

/// Address and options of a UDP socket.
///
/// Every socket reports the destination address and ECN bits, and uses GRO. IP fragmentation is off
/// by default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatagramSettings {
    /// Address to bind; port 0 lets the kernel choose.
    pub address: SocketAddr,
    /// Whether an IPv6 wildcard address excludes IPv4 (`IPV6_V6ONLY`).
    pub ipv6_only: bool,
    /// Whether datagrams larger than the path's MTU are sent in IP fragments.
    pub fragments: bool,
    /// `SO_SNDBUF` in bytes; `None` keeps the system default.
    pub send_buffer_bytes: Option<u32>,
    /// `SO_RCVBUF` in bytes; `None` keeps the system default. Capped at `net.core.rmem_max` unless
    /// the process is privileged. Full: the kernel drops datagrams.
    pub receive_buffer_bytes: Option<u32>,
}

impl DatagramSettings {
    /// Default settings for `address`.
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

    /// Binds one socket exclusively, and returns it with its bound address.
    ///
    /// # Errors
    ///
    /// Fails if the address is in use, not local, or not permitted.
    pub fn open(&self) -> io::Result<(OwnedFd, SocketAddr)> {
        self.bind(false)
    }

    /// Binds a group of `sockets` sockets to one unused address.
    ///
    /// The kernel runs `steering` on each payload, and uses the result as an index into the
    /// returned sockets. If the index is out of range or the program is empty, it hashes both
    /// addresses instead. Close the sockets together, because the kernel moves the last socket to
    /// the index of a closed one.
    ///
    /// # Errors
    ///
    /// As for [`Self::open`], or if the kernel rejects the program.
    pub fn open_group(
        &self,
        sockets: usize,
        steering: &[FilterInstruction],
    ) -> io::Result<(Vec<OwnedFd>, SocketAddr)> {
        // Bind exclusively: `SO_REUSEPORT` would hide a conflict with another socket of the same
        // user.
        let (exclusive, address) = self.bind(false)?;
        drop(exclusive);
        let shared = Self {
            address,
            ..self.clone()
        };
        let group = (0..sockets).map(|_| Ok(shared.bind(true)?.0));
        let group = group.collect::<io::Result<Vec<_>>>()?;
        if let Some(first) = group.first().filter(|_| !steering.is_empty()) {
            attach_filter(first, steering)?;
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
                // For IPv4 peers of a dual-stack socket.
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
fn attach_filter(socket: &OwnedFd, program: &[FilterInstruction]) -> io::Result<()> {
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
