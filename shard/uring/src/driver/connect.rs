//! Outbound TCP connections.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd};

use io_uring::opcode;
use io_uring::types::Fd;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::IpBindAddressNoPort;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use super::Driver;
use crate::slots::InFlight;
use crate::token::{Operation, Token};
use crate::{Event, SocketKey};

impl Driver {
    /// Starts connecting to `peer`, binding to `local` if given (port 0: an ephemeral port).
    ///
    /// [`Event::Connected`] or [`Event::ConnectFailed`] follows.
    ///
    /// # Errors
    ///
    /// Fails if descriptors are exhausted, `local` is not a local address, or the socket table is
    /// full.
    pub fn connect(
        &mut self,
        peer: SocketAddr,
        local: Option<SocketAddr>,
        tag: u64,
    ) -> io::Result<SocketKey> {
        let domain = Domain::for_address(peer);
        let socket = Socket::new(domain, Type::STREAM.cloexec(), Some(Protocol::TCP))?;
        socket.set_tcp_nodelay(true)?;
        if let Some(local) = local {
            // Defers the choice of port until the connect, when the kernel knows both addresses.
            setsockopt(&socket, IpBindAddressNoPort, &true)?;
            socket.bind(&local.into())?;
        }
        let descriptor = OwnedFd::from(socket);
        let number = descriptor.as_raw_fd();
        let key = self
            .slots
            .insert(descriptor, tag)
            .map_err(|_| io::Error::other("the table of sockets is full"))?;
        let address = Box::new(SockAddr::from(peer));
        let entry =
            opcode::Connect::new(Fd(number), address.as_ptr().cast(), address.len()).build();
        if let Some(slot) = self.slots.open(key) {
            slot.in_flight = InFlight::Connecting(address);
            self.in_flight += 1;
        }
        if self.backend.is_epoll() {
            self.connect_nonblocking(key);
            return Ok(key);
        }
        let token = Token::new(Operation::Connect, key.index, key.generation);
        // SAFETY: the address is boxed in the slot, which keeps it until the completion of this entry
        // takes it out; a dropped driver waits for that or leaks it.
        unsafe { self.backend.push(&entry.user_data(token.encode())) };
        Ok(key)
    }

    pub(super) fn connect_completed(&mut self, index: u32, generation: u32, result: i32) {
        let Some(slot) = self.slots.current(index, generation) else {
            return;
        };
        slot.in_flight = InFlight::Idle;
        self.in_flight -= 1;
        let (socket, tag) = (slot.key(index), slot.tag);
        if self.slots.open(socket).is_none() {
            self.free_if_done(index);
        } else if result < 0 {
            let error = io::Error::from_raw_os_error(-result);
            self.events
                .push(Event::ConnectFailed { socket, tag, error });
        } else {
            self.events.push(Event::Connected { socket, tag });
            self.watch(socket);
        }
    }
}
