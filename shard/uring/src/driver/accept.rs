//! Listening and accepting.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::ptr::null_mut;

use io_uring::opcode;
use io_uring::types::{CancelBuilder, Fd};

use super::Driver;
use crate::limits::{ACCEPT_HEADROOM, SINGLE_ACCEPTS};
use crate::ring::Completion;
use crate::token::{Operation, Token};
use crate::{Event, ListenerKey, ListenerSettings};

pub(super) struct Listener {
    pub(super) descriptor: OwnedFd,
    /// Accept operations in flight; with epoll, 1 while it is registered.
    pub(super) armed: u32,
}

impl Driver {
    /// Opens a listener, and returns its key and bound address.
    ///
    /// # Errors
    ///
    /// Fails if the address is in use, not local, or not permitted.
    pub fn listen(&mut self, settings: &ListenerSettings) -> io::Result<(ListenerKey, SocketAddr)> {
        let (descriptor, address) = settings.open()?;
        Ok((self.listen_on(descriptor), address))
    }

    /// Starts accepting on a listening socket, such as one from [`ListenerSettings::open`].
    ///
    /// # Panics
    ///
    /// At the 2^32nd listener.
    pub fn listen_on(&mut self, descriptor: OwnedFd) -> ListenerKey {
        let index = u32::try_from(self.listeners.len()).expect("listeners are numbered by u32");
        self.listeners.push(Some(Listener {
            descriptor,
            armed: 0,
        }));
        self.arm_listener(index as usize);
        ListenerKey(index)
    }

    /// Resumes listeners that paused after an accept error.
    pub fn rearm_listeners(&mut self) {
        for index in 0..self.listeners.len() {
            self.arm_listener(index);
        }
    }

    fn arm_listener(&mut self, index: usize) {
        let index = u32::try_from(index).expect("listeners are numbered by u32");
        if self.backend.is_epoll() {
            return self.register_listener(index);
        }
        let Some(Some(listener)) = self.listeners.get_mut(index as usize) else {
            return;
        };
        let wanted = if self.uses_single_shot {
            SINGLE_ACCEPTS
        } else {
            1
        };
        let armed = core::mem::replace(&mut listener.armed, wanted);
        let descriptor = Fd(listener.descriptor.as_raw_fd());
        for _ in armed..wanted {
            let entry = if self.uses_single_shot {
                let accept = opcode::Accept::new(descriptor, null_mut(), null_mut());
                accept.flags(libc::SOCK_CLOEXEC).build()
            } else {
                opcode::AcceptMulti::new(descriptor)
                    .flags(libc::SOCK_CLOEXEC)
                    .build()
            };
            self.push_without_buffer(entry, Token::new(Operation::Accept, index, 0));
        }
    }

    /// Whether an accepted socket has a reserved descriptor and must be closed immediately. The
    /// kernel allocates the lowest free number, so this happens exactly when the process uses all
    /// unreserved descriptors.
    #[must_use]
    pub fn is_reserved(&self, socket: &OwnedFd) -> bool {
        socket.as_raw_fd().unsigned_abs() >= self.settings.first_reserved_descriptor
    }

    /// Replaces multishot accepts, which could use up the reserve in one burst.
    fn switch_to_single_shot(&mut self) {
        self.uses_single_shot = true;
        for index in (0..).take(self.listeners.len()) {
            self.cancel_accepts(index);
        }
    }

    pub(super) fn cancel_accepts(&mut self, index: u32) {
        let token = Token::new(Operation::Accept, index, 0);
        let cancel = opcode::AsyncCancel2::new(CancelBuilder::user_data(token.encode()).all());
        self.push_without_buffer(cancel.build(), Token::new(Operation::Cancel, index, 0));
    }

    /// Updates the options of a listener and its future connections; see
    /// [`ListenerSettings::tune`].
    ///
    /// # Errors
    ///
    /// The OS error, or `NotFound` if the listener is closed.
    pub fn tune_listener(
        &self,
        listener: ListenerKey,
        settings: &ListenerSettings,
    ) -> io::Result<()> {
        let listener = self.listeners.get(listener.index());
        let listener = listener.and_then(Option::as_ref);
        settings.tune(&listener.ok_or(io::ErrorKind::NotFound)?.descriptor)
    }

    /// Closes a listener, which resets the connections in its backlog.
    pub fn close_listener(&mut self, listener: ListenerKey) {
        let Some(closed) = self
            .listeners
            .get_mut(listener.index())
            .and_then(Option::take)
        else {
            return;
        };
        if self.backend.is_epoll() {
            return self.backend.poller().delete(closed.descriptor);
        }
        self.cancel_accepts(listener.0);
        // The accept operation holds the socket open until its cancellation, so submit that first.
        _ = self.submit();
        drop(closed);
    }

    /// Closes all listeners.
    pub fn close_listeners(&mut self) {
        for index in (0..).take(self.listeners.len()) {
            self.close_listener(ListenerKey(index));
        }
    }

    pub(super) fn accept_completed(&mut self, index: u32, completion: &Completion) {
        let accepted = (completion.result >= 0).then(|| {
            // SAFETY: a successful ACCEPT returns a new descriptor that has no other owner.
            unsafe { OwnedFd::from_raw_fd(completion.result) }
        });
        let with_headroom = completion.result.unsigned_abs() + ACCEPT_HEADROOM;
        if accepted.is_some()
            && !self.uses_single_shot
            && with_headroom >= self.settings.first_reserved_descriptor
        {
            self.switch_to_single_shot();
        }
        let Some(Some(listener)) = self.listeners.get_mut(index as usize) else {
            return;
        };
        listener.armed -= u32::from(!completion.more);
        let listener = ListenerKey(index);
        match (accepted, -completion.result) {
            (Some(socket), _) => self.events.push(Event::Accepted { listener, socket }),
            // Harmless: the peer aborted before the accept, or a multishot accept was cancelled.
            (
                None,
                libc::ECONNABORTED | libc::ECANCELED | libc::EINTR | libc::EAGAIN | libc::EPROTO,
            ) => {}
            (None, errno) => {
                let error = io::Error::from_raw_os_error(errno);
                self.events.push(Event::AcceptFailed { listener, error });
                return;
            }
        }
        self.arm_listener(listener.index());
    }
}
