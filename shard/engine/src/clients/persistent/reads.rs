//! Reading sessions from the store.

use cluster_link::NodeId;
use store_model::{Number, Read};
use wire_message::ShardId;

use crate::clients::Clients;
use crate::interface::{Output, Outputs};
use crate::key::{ExportKey, InboundLinkKey, InternalKey, SessionKey};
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

    /// Asks where a message of the broker's own has been stored before a crash.
    pub(crate) fn ask_receipts(&mut self, key: InternalKey, origin: Number) {
        self.ask_for(Reader::Item(key), Read::Receipts { origin });
    }

    /// Asks for the receipts of what has come over a link.
    pub(crate) fn ask_tickets(&mut self, key: InboundLinkKey, origin: Number) {
        self.ask_for(Reader::InboundLink(key), Read::Receipts { origin });
    }

    /// Asks for what another node wants of a session.
    pub(crate) fn ask_to_give(&mut self, key: ExportKey, read: Read) {
        self.ask_for(Reader::Export(key), read);
    }

    /// Asks for what waits for an absent member of a shared subscription, on behalf of a shard.
    pub(crate) fn ask_for_group(&mut self, shard: ShardId, read: Read) {
        self.ask_for(Reader::Group(shard), read);
    }

    /// Asks for what waits for another node.
    pub(crate) fn ask_for_node(&mut self, node: NodeId, read: Read) {
        self.ask_for(Reader::Node(node), read);
    }

    fn ask_for(&mut self, asker: Reader, read: Read) {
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
