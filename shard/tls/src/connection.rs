//! One client's TLS.

use std::mem;
use std::sync::Arc;

use crate::acceptor::Shared;
use crate::handshake::{Established, Handshake, Step};
use crate::protection::Protection;
use crate::psk::{PskHandshake, SharedKeys};
use crate::sm::{SmDirection, SmHandshake, SmListener};
use crate::traffic::Traffic;
use crate::{Peer, TlsError};

/// Where a connection stands after a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The handshake needs more from the client.
    Handshaking,
    /// A whole `ClientHello` is there. To answer it costs a signature (up to a millisecond), unless
    /// the client comes back with a ticket: call [`TlsConnection::answer_hello`] when there is time. The
    /// client's next messages may cost as much, and are announced likewise.
    HelloWaiting,
    /// Plain text flows both ways.
    Established,
    /// The client will send no more; it may still be sent to.
    PeerClosed,
}

/// One client's TLS. Belongs to one thread at a time, and may move to another between calls.
pub struct TlsConnection {
    state: State,
    peer: Option<Box<Peer>>,
}

enum State {
    Handshake(Box<Handshake>),
    PskHandshake(Box<PskHandshake>),
    SmHandshake(Box<SmHandshake>),
    Traffic(Box<Traffic>),
    SmTraffic(Box<Traffic<SmDirection>>),
    Over,
}

impl TlsConnection {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            state: State::Handshake(Box::new(Handshake::new(shared))),
            peer: None,
        }
    }

    /// A client that has a key in common with the server instead of certificates.
    pub(crate) fn with_keys(keys: Arc<SharedKeys>) -> Self {
        Self {
            state: State::PskHandshake(Box::new(PskHandshake::new(keys))),
            peer: None,
        }
    }

    /// A client of a listener that has SM certificates.
    pub(crate) fn with_sm(listener: Arc<SmListener>) -> Self {
        Self {
            state: State::SmHandshake(Box::new(SmHandshake::new(listener))),
            peer: None,
        }
    }

    /// Takes all of `bytes`, which the socket read; appends plain text to `plain` and what must be
    /// sent (handshake, alerts) to `wire`.
    ///
    /// While a hello waits, bytes are kept, 64 KiB and one call's; better stop reading until it is answered.
    ///
    /// # Errors
    ///
    /// The connection is over: send what is in `wire`, then close. What was appended to `plain`
    /// is good.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let result = match &mut self.state {
            State::Handshake(handshake) => handshake
                .push(bytes)
                .and_then(|()| self.advance(false, plain, wire)),
            State::PskHandshake(handshake) => handshake
                .push(bytes)
                .and_then(|()| self.advance(false, plain, wire)),
            State::SmHandshake(handshake) => handshake
                .push(bytes)
                .and_then(|()| self.advance(false, plain, wire)),
            State::Traffic(traffic) => traffic.receive(bytes, plain, wire),
            State::SmTraffic(traffic) => traffic.receive(bytes, plain, wire),
            State::Over => Err(TlsError::NotOpen),
        };
        self.end_if_failed(result)
    }

    /// The same, without a copy where that is possible: then `text` says how many bytes at the front of `bytes` are plain text now,
    /// and nothing is appended to `plain`.
    ///
    /// # Errors
    ///
    /// As with [`receive`](Self::receive); what `text` says is good.
    pub fn open(
        &mut self,
        bytes: &mut [u8],
        text: &mut usize,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        *text = 0;
        if let State::Traffic(traffic) = &mut self.state
            && !traffic.has_partial()
        {
            let result = traffic.open(bytes, text, wire);
            return self.end_if_failed(result);
        }
        self.receive(bytes, plain, wire)
    }

    /// Answers the hello that [`Progress::HelloWaiting`] announced. Without one it does nothing.
    ///
    /// # Errors
    ///
    /// As with [`receive`](Self::receive).
    pub fn answer_hello(
        &mut self,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let result = match &mut self.state {
            State::Handshake(_) | State::PskHandshake(_) | State::SmHandshake(_) => {
                self.advance(true, plain, wire)
            }
            State::Traffic(traffic) => traffic.receive(&[], plain, wire),
            State::SmTraffic(traffic) => traffic.receive(&[], plain, wire),
            State::Over => Err(TlsError::NotOpen),
        };
        self.end_if_failed(result)
    }

    /// Appends `plain`, encrypted, to `wire`: one record for each 16 KiB.
    ///
    /// # Errors
    ///
    /// [`TlsError::NotOpen`] before [`Progress::Established`] and after [`close`](Self::close):
    /// nothing changed. Others end the connection, as with [`receive`](Self::receive).
    pub fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        match &mut self.state {
            State::Traffic(traffic) => traffic.send(plain, wire),
            State::SmTraffic(traffic) => traffic.send(plain, wire),
            State::Handshake(_) | State::PskHandshake(_) | State::SmHandshake(_) | State::Over => {
                Err(TlsError::NotOpen)
            }
        }
    }

    /// Appends `plain` to `staged`, which has nothing but what this appended, for [`seal`](Self::seal). Without a connection it is forgotten.
    pub fn stage(&self, plain: &[u8], staged: &mut Vec<u8>) {
        if let State::Traffic(traffic) = &self.state {
            traffic.stage(plain, 0, staged);
        } else if let State::SmTraffic(traffic) = &self.state {
            traffic.stage(plain, 0, staged);
        }
    }

    /// Encrypts all that was staged where it stands: what [`send`](Self::send) does, with a copy less. Returns how many bytes of plain text
    /// that were. What must be sent before `staged` is appended to `wire`.
    ///
    /// # Errors
    ///
    /// As with [`send`](Self::send); `staged` is empty then.
    pub fn seal(&mut self, staged: &mut Vec<u8>, wire: &mut Vec<u8>) -> Result<usize, TlsError> {
        let sealed = match &mut self.state {
            State::Traffic(traffic) => traffic.seal(staged, wire),
            State::SmTraffic(traffic) => traffic.seal(staged, wire),
            State::Handshake(_) | State::PskHandshake(_) | State::SmHandshake(_) | State::Over => {
                Err(TlsError::NotOpen)
            }
        };
        if sealed.is_err() {
            staged.clear();
        }
        sealed
    }

    /// Appends a `close_notify` to `wire`, once. Nothing can be sent after it. An unfinished
    /// handshake sends nothing, except a fatal alert in TLCP.
    pub fn close(&mut self, wire: &mut Vec<u8>) {
        match &mut self.state {
            State::Traffic(traffic) => traffic.close(wire),
            State::SmTraffic(traffic) => traffic.close(wire),
            State::SmHandshake(handshake) => handshake.close(wire),
            State::Handshake(_) | State::PskHandshake(_) | State::Over => {}
        }
    }

    /// Whether the handshake is over and the rest of a record is awaited.
    #[must_use]
    pub fn has_partial_record(&self) -> bool {
        matches!(&self.state, State::Traffic(traffic) if traffic.has_partial())
            || matches!(&self.state, State::SmTraffic(traffic) if traffic.has_partial())
    }

    /// Whether plain text does not flow yet.
    #[must_use]
    pub const fn is_handshaking(&self) -> bool {
        matches!(
            self.state,
            State::Handshake(_) | State::PskHandshake(_) | State::SmHandshake(_)
        )
    }

    /// Whether the client has been answered: what it sends next belongs to the same handshake, or follows it.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        match &self.state {
            State::Handshake(handshake) => handshake.is_running(),
            State::PskHandshake(handshake) => handshake.is_running(),
            State::SmHandshake(handshake) => handshake.is_running(),
            State::Traffic(_) | State::SmTraffic(_) | State::Over => true,
        }
    }

    /// Who the client is; `None` before [`Progress::Established`] and after
    /// [`take_peer`](Self::take_peer).
    #[must_use]
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_deref()
    }

    /// Gives away who the client is, so that an idle connection does not keep its certificate.
    pub const fn take_peer(&mut self) -> Option<Box<Peer>> {
        self.peer.take()
    }

    fn advance(
        &mut self,
        may_answer: bool,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let step = match &mut self.state {
            State::Handshake(handshake) => handshake.advance(may_answer, wire)?,
            State::PskHandshake(handshake) => handshake.advance(may_answer, wire)?,
            State::SmHandshake(handshake) => handshake.advance(may_answer, wire)?,
            State::Traffic(_) | State::SmTraffic(_) | State::Over => return Err(TlsError::NotOpen),
        };
        match step {
            Step::Waiting => Ok(Progress::Handshaking),
            Step::HelloWaiting => Ok(Progress::HelloWaiting),
            Step::Done(established) => self.establish(*established, State::Traffic, plain, wire),
            Step::SmDone(established) => {
                self.establish(*established, State::SmTraffic, plain, wire)
            }
        }
    }

    fn establish<D: Protection>(
        &mut self,
        Established {
            mut traffic,
            peer,
            rest,
        }: Established<D>,
        state: impl FnOnce(Box<Traffic<D>>) -> State,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        let progress = traffic.receive(&rest, plain, wire)?;
        self.peer = Some(Box::new(peer));
        self.state = state(traffic);
        Ok(progress)
    }

    fn end_if_failed(&mut self, result: Result<Progress, TlsError>) -> Result<Progress, TlsError> {
        if result.is_err() {
            drop(mem::replace(&mut self.state, State::Over));
        }
        result
    }
}
