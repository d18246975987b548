//! The epoll backend for listeners and stream sockets: it performs an operation when the socket is
//! ready, and hands the result to the code that handles completions of the ring.
//!
//! Stream sockets and the waker are edge-triggered. Listeners and datagram sockets are
//! level-triggered, so that a turn may leave some of what has arrived.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use nix::sys::epoll::EpollFlags;
use socket2::{SockRef, Socket};

use super::Driver;
use super::send::send_nonblocking;
use crate::limits::{ACCEPT_HEADROOM, EPOLL_ACCEPTS_MAX, SINGLE_ACCEPTS};
use crate::ring::Completion;
use crate::slots::{InFlight, PollState};
use crate::token::{Operation, Token};
use crate::{Event, ListenerKey, SocketKey};

const ENDED: EpollFlags = EpollFlags::EPOLLERR.union(EpollFlags::EPOLLHUP);
pub(super) const READ: EpollFlags = EpollFlags::EPOLLIN.union(EpollFlags::EPOLLRDHUP);

impl Driver {
    /// Acts on all readiness that was reported.
    pub(super) fn reap_readiness(&mut self) {
        while let Some((token, flags)) = self.backend.poller().take() {
            let Token {
                operation,
                generation,
                index,
            } = token;
            match operation {
                Operation::Accept => self.listener_ready(index),
                Operation::Poll => self.stream_ready(SocketKey { index, generation }, flags),
                Operation::ReceiveDatagrams => self.datagrams_ready(index, flags),
                Operation::WokenByDescriptor => self.woken(),
                Operation::Cancel
                | Operation::Close
                | Operation::Connect
                | Operation::PollOverflowSet
                | Operation::Send
                | Operation::SendDatagrams
                | Operation::WakePeer
                | Operation::WokenByRing => unreachable!("nothing is registered for {operation:?}"),
            }
        }
    }

    /// Updates the socket's epoll interest. The kernel rechecks readiness, so no edge is missed.
    pub(super) fn register(&mut self, key: SocketKey) {
        let Some(slot) = self.slots.open(key) else {
            return;
        };
        let Some(descriptor) = &slot.descriptor else {
            return;
        };
        let mut flags = EpollFlags::EPOLLET;
        flags.set(READ, slot.watch.is_direct());
        flags.set(
            EpollFlags::EPOLLOUT,
            !matches!(slot.in_flight, InFlight::Idle),
        );
        let token = Token::new(Operation::Poll, key.index, key.generation);
        let poller = self.backend.poller();
        let result = if slot.registered {
            poller.modify(descriptor, flags, token)
        } else {
            poller.add(descriptor, flags, token)
        };
        let Err(errno) = result else {
            slot.registered = true;
            return;
        };
        // Out of memory, or of `fs.epoll.max_user_watches`: the connection ends instead of hanging.
        _ = SockRef::from(descriptor).shutdown(std::net::Shutdown::Both);
        if slot.watch != PollState::No {
            let (socket, tag, ended) = (key, slot.tag, true);
            self.events.push(Event::Readable { socket, tag, ended });
        }
        self.fail_operation(key, errno as i32);
    }

    /// Fails the socket's pending send or connect, if any.
    pub(super) fn fail_operation(&mut self, key: SocketKey, errno: i32) {
        let SocketKey { index, generation } = key;
        match self
            .slots
            .current(index, generation)
            .map(|slot| &slot.in_flight)
        {
            Some(InFlight::Connecting(_)) => self.connect_completed(index, generation, -errno),
            Some(InFlight::Sending(_)) => self.send_completed(index, generation, -errno),
            Some(InFlight::Idle) | None => {}
        }
    }

    /// Starts the connect that the slot describes. The socket stays in non-blocking mode.
    pub(super) fn connect_nonblocking(&mut self, key: SocketKey) {
        let Some(slot) = self.slots.open(key) else {
            return;
        };
        let (InFlight::Connecting(address), Some(descriptor)) = (&slot.in_flight, &slot.descriptor)
        else {
            return;
        };
        let socket = SockRef::from(descriptor);
        let result = socket
            .set_nonblocking(true)
            .and_then(|()| socket.connect(address));
        match result.map_err(|error| errno(&error)) {
            Ok(()) | Err(libc::EINPROGRESS) => self.register(key),
            Err(errno) => self.fail_operation(key, errno),
        }
    }

    fn stream_ready(&mut self, key: SocketKey, flags: EpollFlags) {
        let SocketKey { index, generation } = key;
        let is_watched = self
            .slots
            .open(key)
            .is_some_and(|slot| slot.watch != PollState::No);
        if is_watched && flags.intersects(READ.union(ENDED)) {
            self.stream_readable(index, generation, flags);
        }
        if flags.intersects(EpollFlags::EPOLLOUT.union(ENDED)) {
            self.stream_writable(key);
        }
    }

    pub(super) fn stream_readable(&mut self, index: u32, generation: u32, flags: EpollFlags) {
        // epoll and poll use the same event bits.
        let completion = Completion {
            user_data: 0,
            result: flags.bits(),
            more: true,
            buffer: None,
        };
        self.poll_completed(index, generation, &completion);
    }

    fn stream_writable(&mut self, key: SocketKey) {
        let SocketKey { index, generation } = key;
        let Some(slot) = self.slots.open(key) else {
            return;
        };
        let Some(descriptor) = &slot.descriptor else {
            return;
        };
        match &mut slot.in_flight {
            InFlight::Connecting(_) => {
                let error = SockRef::from(descriptor).take_error().unwrap_or_else(Some);
                self.connect_completed(index, generation, error.map_or(0, |it| -errno(&it)));
            }
            InFlight::Idle => {}
            InFlight::Sending(output) => {
                let result = match send_nonblocking(descriptor.as_fd(), output) {
                    Ok(bytes) => i32::try_from(bytes).expect("Linux sends less than 2 GiB at once"),
                    Err(errno) => -errno,
                };
                // This registers again if bytes are left.
                self.send_completed(index, generation, result);
                let slot = self.slots.open(key);
                if slot.is_some_and(|slot| matches!(slot.in_flight, InFlight::Idle)) {
                    self.register(key);
                }
            }
        }
    }

    /// Registers a listener unless it is registered.
    pub(super) fn register_listener(&mut self, index: u32) {
        let Some(Some(listener)) = self.listeners.get_mut(index as usize) else {
            return;
        };
        if listener.armed > 0 {
            return;
        }
        let (poller, token) = (
            self.backend.poller(),
            Token::new(Operation::Accept, index, 0),
        );
        // Accepted sockets do not inherit the mode.
        let result = SockRef::from(&listener.descriptor)
            .set_nonblocking(true)
            .and_then(|()| Ok(poller.add(&listener.descriptor, EpollFlags::EPOLLIN, token)?));
        match result {
            Ok(()) => listener.armed = 1,
            Err(error) => {
                let listener = ListenerKey(index);
                self.events.push(Event::AcceptFailed { listener, error });
            }
        }
    }

    fn listener_ready(&mut self, index: u32) {
        let Some(Some(open)) = self.listeners.get_mut(index as usize) else {
            return;
        };
        // Readiness can be reported twice between two reaps.
        if open.armed == 0 {
            return;
        }
        let listener = ListenerKey(index);
        for attempt in 1..=EPOLL_ACCEPTS_MAX {
            match accept(&open.descriptor) {
                Ok(socket) => {
                    let with_headroom = socket.as_raw_fd().unsigned_abs() + ACCEPT_HEADROOM;
                    self.events.push(Event::Accepted { listener, socket });
                    if attempt >= SINGLE_ACCEPTS
                        && with_headroom >= self.settings.first_reserved_descriptor
                    {
                        return;
                    }
                }
                Err(error) => match errno(&error) {
                    libc::EAGAIN => return,
                    // The peer gave up before it was accepted.
                    libc::ECONNABORTED | libc::EINTR | libc::EPROTO => {}
                    _ => {
                        self.backend.poller().delete(&open.descriptor);
                        open.armed = 0;
                        self.events.push(Event::AcceptFailed { listener, error });
                        return;
                    }
                },
            }
        }
    }
}

fn accept(listener: &OwnedFd) -> io::Result<OwnedFd> {
    let accepted: (Socket, _) = SockRef::from(listener).accept4(libc::SOCK_CLOEXEC)?;
    Ok(accepted.0.into())
}

fn errno(error: &io::Error) -> i32 {
    error.raw_os_error().unwrap_or(libc::EIO)
}
