//! Reading sessions from the store.

use store_model::{Number, Read};

use crate::clients::Clients;
use crate::interface::{Output, Outputs};
use crate::key::SessionKey;
use crate::persistence::{ReadKind, Reader};

impl Clients {
    /// Asks the store about a session, once all that was written down before is submitted.
    pub(crate) fn ask(
        &mut self,
        key: SessionKey,
        asked: ReadKind,
        question: impl FnOnce(Number) -> Read,
    ) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let read = question(session.number);
        self.ask_for(Reader::Session(key, asked), read);
    }

    /// The same for any reader.
    pub(crate) fn ask_for(&mut self, asker: Reader, read: Read) {
        self.store.reads_mut().push(asker, read);
    }

    /// Whether a question could be asked now.
    pub(crate) fn has_questions(&self) -> bool {
        self.store.reads().has_next() || self.is_counting()
    }

    /// Asks as many questions as may be open. An answer shows what was submitted before, so they
    /// wait while something is not.
    pub(crate) fn ask_store(&mut self, out: &mut Outputs) {
        if !self.store.journal().is_submitted() {
            return;
        }
        self.count_on();
        while let Some((id, read)) = self.store.reads_mut().next() {
            out.actions.push(Output::Ask(id, read));
        }
    }
}
