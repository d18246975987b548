//! Reading sessions from the store.

use store_model::{Number, Read};

use crate::clients::Clients;
use crate::interface::{Output, Outputs};
use crate::key::SessionKey;
use crate::persistence::{ReadKind, Reader};

impl Clients {
    /// Queues a store read for a session. It is issued after all earlier writes are submitted.
    pub(crate) fn read_session(
        &mut self,
        key: SessionKey,
        kind: ReadKind,
        build: impl FnOnce(Number) -> Read,
    ) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let read = build(session.number);
        self.store.queue_read(Reader::Session(key, kind), read);
    }

    /// Whether a read can be issued now.
    pub(crate) fn has_reads(&self) -> bool {
        self.store.reads().has_next() || self.is_measuring()
    }

    /// Issues reads up to the concurrency limit. A read sees only submitted writes, so it waits
    /// until all are.
    pub(crate) fn issue_reads(&mut self, out: &mut Outputs) {
        if !self.store.journal().is_submitted() {
            return;
        }
        self.advance_measuring();
        while let Some((id, read)) = self.store.reads_mut().next() {
            out.actions.push(Output::Ask(id, read));
        }
    }

    /// Whether a session must be read before its client can be connected.
    pub(crate) fn must_load(&self, key: SessionKey) -> bool {
        let Some(session) = self.sessions.get(key) else {
            return false;
        };
        let on_disk = |disk: &crate::persistence::StoredState| disk.more && !disk.is_loaded;
        session.is_stored()
            && (session.never_loaded || session.disk.as_deref().is_some_and(on_disk))
    }
}
