//! The TLS state machine of one client connection.

use std::mem;
use std::sync::Arc;

use crate::acceptor::RustlsContext;
use crate::handshake::{Established, Handshake, Step};
use crate::legacy::LegacyConnection;
use crate::protection::Protection;
use crate::psk::{PskContext, PskHandshake};
use crate::sm::{SmDirection, SmHandshake, SmListener};
use crate::traffic::Traffic;
use crate::{Peer, TlsError};

/// The state of a connection after a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The handshake needs more input.
    Handshaking,
    /// A complete `ClientHello` is buffered; call [`TlsConnection::answer_hello`] when there is CPU time for it.
    ///
    /// Unless the session is resumed, answering costs a signature (up to a millisecond). Later handshake messages that
    /// are as expensive are reported in the same way.
    HelloWaiting,
    /// Application data can be sent and received.
    Established,
    /// The client has sent `close_notify`. Sending is still possible.
    PeerClosed,
}

/// The server side of a TLS connection. It may move to another thread between calls.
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
    Legacy(Box<LegacyConnection>),
    Failed,
}

impl TlsConnection {
    pub(crate) fn new(shared: Arc<RustlsContext>) -> Self {
        Self {
            state: State::Handshake(Box::new(Handshake::new(shared))),
            peer: None,
        }
    }

    /// A connection on a listener with pre-shared keys.
    pub(crate) fn with_psk(keys: Arc<PskContext>) -> Self {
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

    /// Consumes `bytes` from the socket. Appends plaintext to `plain`, and handshake messages and alerts to `wire`.
    ///
    /// After [`Progress::HelloWaiting`], input is buffered up to 64 KiB plus one call's bytes, so the caller should
    /// stop reading until it has answered the hello.
    ///
    /// # Errors
    ///
    /// All errors are fatal: send `wire`, then close the socket. Plaintext already appended to `plain` is authentic.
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
            State::Legacy(legacy) => legacy.receive(bytes, plain, wire),
            State::Failed => Err(TlsError::NotOpen),
        };
        self.fail_on_error(result)
    }

    /// Like [`receive`](Self::receive), but decrypts in place if possible. In that case the plaintext is the first
    /// `plain_bytes` bytes of `bytes`, and nothing is appended to `plain`.
    ///
    /// # Errors
    ///
    /// As for [`receive`](Self::receive). The plaintext counted in `plain_bytes` is authentic.
    pub fn open(
        &mut self,
        bytes: &mut [u8],
        plain_bytes: &mut usize,
        plain: &mut Vec<u8>,
        wire: &mut Vec<u8>,
    ) -> Result<Progress, TlsError> {
        *plain_bytes = 0;
        if let State::Traffic(traffic) = &mut self.state
            && !traffic.has_partial()
        {
            let result = traffic.open(bytes, plain_bytes, wire);
            return self.fail_on_error(result);
        }
        self.receive(bytes, plain, wire)
    }

    /// Performs the handshake step that [`Progress::HelloWaiting`] deferred, if any.
    ///
    /// # Errors
    ///
    /// As for [`receive`](Self::receive).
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
            State::Legacy(legacy) => legacy.answer(&mut self.peer, plain, wire),
            State::Failed => Err(TlsError::NotOpen),
        };
        self.fail_on_error(result)
    }

    /// Encrypts `plain` and appends it to `wire`, in records of up to 16 KiB or the client's limit.
    ///
    /// # Errors
    ///
    /// [`TlsError::NotOpen`], without any effect, before [`Progress::Established`] and after [`close`](Self::close).
    /// Other errors are fatal, as for [`receive`](Self::receive).
    pub fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), TlsError> {
        match &mut self.state {
            State::Traffic(traffic) => traffic.send(plain, wire),
            State::SmTraffic(traffic) => traffic.send(plain, wire),
            State::Legacy(legacy) => legacy.send(plain, wire),
            State::Handshake(_)
            | State::PskHandshake(_)
            | State::SmHandshake(_)
            | State::Failed => Err(TlsError::NotOpen),
        }
    }

    /// Appends `plain` to `staged` in record layout, for a later [`seal`](Self::seal). `staged` must hold only the
    /// output of this method. The data is discarded unless the connection is established.
    pub fn stage(&self, plain: &[u8], staged: &mut Vec<u8>) {
        if let State::Traffic(traffic) = &self.state {
            traffic.stage(plain, 0, staged);
        } else if let State::SmTraffic(traffic) = &self.state {
            traffic.stage(plain, 0, staged);
        } else if let State::Legacy(_) = &self.state {
            staged.extend_from_slice(plain);
        }
    }

    /// Encrypts `staged` in place, which saves the copy that [`send`](Self::send) makes, and returns the plaintext
    /// length. Records that must precede `staged` are appended to `wire`.
    ///
    /// # Errors
    ///
    /// As for [`send`](Self::send); `staged` is cleared.
    pub fn seal(&mut self, staged: &mut Vec<u8>, wire: &mut Vec<u8>) -> Result<usize, TlsError> {
        let sealed = match &mut self.state {
            State::Traffic(traffic) => traffic.seal(staged, wire),
            State::SmTraffic(traffic) => traffic.seal(staged, wire),
            State::Legacy(legacy) => legacy.seal(staged),
            State::Handshake(_)
            | State::PskHandshake(_)
            | State::SmHandshake(_)
            | State::Failed => Err(TlsError::NotOpen),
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
            State::Legacy(legacy) => legacy.close(wire),
            State::SmHandshake(handshake) => handshake.close(wire),
            State::Handshake(_) | State::PskHandshake(_) | State::Failed => {}
        }
    }

    /// Whether the connection is established and has buffered an incomplete record.
    #[must_use]
    pub fn has_partial_record(&self) -> bool {
        matches!(&self.state, State::Traffic(traffic) if traffic.has_partial())
            || matches!(&self.state, State::SmTraffic(traffic) if traffic.has_partial())
            || matches!(&self.state, State::Legacy(legacy) if legacy.has_partial())
    }

    /// Whether the handshake is in progress.
    #[must_use]
    pub const fn is_handshaking(&self) -> bool {
        matches!(
            self.state,
            State::Handshake(_) | State::PskHandshake(_) | State::SmHandshake(_)
        ) || matches!(&self.state, State::Legacy(legacy) if legacy.is_handshaking())
    }

    /// Whether the first `ClientHello` has been answered.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        match &self.state {
            State::Handshake(handshake) => handshake.is_running(),
            State::PskHandshake(handshake) => handshake.is_running(),
            State::SmHandshake(handshake) => handshake.is_running(),
            State::Traffic(_) | State::SmTraffic(_) | State::Legacy(_) | State::Failed => true,
        }
    }

    /// The client's identity and the negotiated parameters; `None` before [`Progress::Established`] and after
    /// [`take_peer`](Self::take_peer).
    #[must_use]
    pub fn peer(&self) -> Option<&Peer> {
        self.peer.as_deref()
    }

    /// Takes the [`Peer`], so that an idle connection does not hold the client's certificate.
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
            State::Traffic(_) | State::SmTraffic(_) | State::Legacy(_) | State::Failed => {
                return Err(TlsError::NotOpen);
            }
        };
        match step {
            Step::Waiting => Ok(Progress::Handshaking),
            Step::HelloWaiting => Ok(Progress::HelloWaiting),
            Step::Legacy(mut legacy) => {
                let progress = legacy.answer(&mut self.peer, plain, wire);
                self.state = State::Legacy(legacy);
                progress
            }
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

    fn fail_on_error(&mut self, result: Result<Progress, TlsError>) -> Result<Progress, TlsError> {
        if result.is_err() {
            drop(mem::replace(&mut self.state, State::Failed));
        }
        result
    }
}
