//! Per-client TLS session resumption.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rustls::NamedGroup;
use rustls::client::{ClientSessionStore, Tls12ClientSessionValue, Tls13ClientSessionValue};
use rustls::pki_types::ServerName;

/// What a client needs to resume its session.
#[derive(Debug)]
pub(crate) enum Session {
    V12(Tls12ClientSessionValue),
    V13(Tls13ClientSessionValue),
}

/// A rustls session store that holds the session of the client being processed.
///
/// rustls keys sessions by server, so clients would resume each other's sessions, unlike real
/// devices. The caller therefore installs a client's session before a call and retrieves it
/// afterwards. Only one thread takes the lock.
#[derive(Debug, Default)]
pub(crate) struct SessionStore(Mutex<StoreState>);

#[derive(Debug, Default)]
struct StoreState {
    session: Option<Box<Session>>,
    /// The key exchange that the broker chose last.
    group: Option<NamedGroup>,
    /// Whether the broker presented a certificate, which happens only in a full handshake.
    certificate_seen: bool,
}

impl SessionStore {
    pub(crate) fn install(&self, session: Option<Box<Session>>) {
        self.lock().session = session;
    }

    pub(crate) fn retrieve(&self) -> Option<Box<Session>> {
        self.lock().session.take()
    }

    /// Records that the broker presented its certificate.
    pub(crate) fn note_certificate(&self) {
        self.lock().certificate_seen = true;
    }

    /// Returns and clears the flag for a presented certificate.
    pub(crate) fn take_certificate_seen(&self) -> bool {
        core::mem::take(&mut self.lock().certificate_seen)
    }

    fn lock(&self) -> MutexGuard<'_, StoreState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClientSessionStore for SessionStore {
    fn set_kx_hint(&self, _: ServerName<'static>, group: NamedGroup) {
        self.lock().group = Some(group);
    }

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        self.lock().group
    }

    fn set_tls12_session(&self, _: ServerName<'static>, value: Tls12ClientSessionValue) {
        self.install(Some(Box::new(Session::V12(value))));
    }

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        match self.lock().session.as_deref() {
            Some(Session::V12(value)) => Some(value.clone()),
            Some(Session::V13(_)) | None => None,
        }
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {
        self.lock()
            .session
            .take_if(|session| matches!(**session, Session::V12(_)));
    }

    fn insert_tls13_ticket(&self, _: ServerName<'static>, value: Tls13ClientSessionValue) {
        // One ticket is enough, because a client has one connection at a time.
        self.install(Some(Box::new(Session::V13(value))));
    }

    fn take_tls13_ticket(&self, _: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        let mut state = self.lock();
        let session = state
            .session
            .take_if(|session| matches!(**session, Session::V13(_)));
        match session.map(|session| *session) {
            Some(Session::V13(value)) => Some(value),
            Some(Session::V12(_)) | None => None,
        }
    }
}
