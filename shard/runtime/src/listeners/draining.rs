//! Draining of QUIC listeners that were closed or rebound. QUIC clients share the listener's sockets, so these stay
//! open until the last client disconnects.

use shard_engine::ListenerId;

use super::{ChangeError, Listeners};
use crate::listener_commands::{CommandSender, ListenerCommand};
use crate::listening::{ListenAddress, Opened, SocketSettings};
use crate::quic::{QuicCommand, QuicGroup};

/// A QUIC socket group that has stopped accepting.
#[derive(Debug)]
pub(super) struct DrainingListener {
    id: ListenerId,
    address: ListenAddress,
    socket: SocketSettings,
    pub(super) group: QuicGroup,
    /// It had no clients at the previous check.
    was_empty: bool,
}

impl Listeners {
    /// Whether any closed listener still holds sockets. See [`Self::close_drained`].
    #[must_use]
    pub const fn is_draining(&self) -> bool {
        !self.draining.is_empty()
    }

    /// Closes the sockets of draining listeners that were already empty at the previous call. Call it periodically. It
    /// blocks like [`Self::change`].
    ///
    /// # Errors
    ///
    /// [`ChangeError::Unresponsive`] if a shard does not respond.
    pub fn close_drained(&mut self) -> Result<(), ChangeError> {
        // Wait one more period, because the last close frames may need retransmission.
        self.close_drained_if(|draining| core::mem::replace(&mut draining.was_empty, true))
    }

    /// Marks a listener as closed. A QUIC listener starts draining.
    pub(super) fn retire(&mut self, id: ListenerId) {
        let open = self.slots[usize::from(id.0)].open.take();
        if let Some(open) = open
            && let Some(group) = open.group
        {
            self.draining.push(DrainingListener {
                id,
                address: open.address,
                socket: open.socket,
                group,
                was_empty: false,
            });
        }
    }

    /// Returns the draining group of listener `id` on the address of `socket`, if there is one.
    pub(super) fn reuse_draining(&self, id: ListenerId, socket: &SocketSettings) -> Option<Opened> {
        let mut draining = self.draining.iter();
        let matches = |draining: &&DrainingListener| {
            draining.id == id && draining.socket.address() == socket.address()
        };
        let draining = draining.find(matches)?;
        Some(Opened {
            group: Some(draining.group.clone()),
            ..Opened::new(draining.address.clone())
        })
    }

    /// The commands that stop closed or replaced QUIC groups from accepting, and start the new ones.
    pub(super) fn accept_commands(
        &self,
        opened: &[(ListenerId, Opened)],
        closing: &[ListenerId],
    ) -> Vec<QuicCommand> {
        let moving = opened.iter().map(|(id, _)| id);
        let stopped = moving.chain(closing).filter_map(|id| {
            let open = self.slots[usize::from(id.0)].open.as_ref()?;
            Some(QuicCommand::Accept(open.group.as_ref()?.number, false))
        });
        let new = opened.iter().filter_map(|(_, opened)| {
            let group = opened.group.as_ref()?;
            Some(QuicCommand::Accept(group.number, true))
        });
        stopped.chain(new).collect()
    }

    /// Closes the draining groups that have no clients and satisfy `is_due`.
    pub(super) fn close_drained_if(
        &mut self,
        is_due: impl Fn(&mut DrainingListener) -> bool,
    ) -> Result<(), ChangeError> {
        let shards = self.shards.len();
        let drained =
            |draining: &mut DrainingListener| draining.group.is_empty(shards) && is_due(draining);
        let drained: Vec<_> = self.draining.extract_if(.., drained).collect();
        if drained.is_empty() {
            return Ok(());
        }
        let remove = |draining: &DrainingListener| QuicCommand::Remove(draining.group.number);
        let command = |_: &CommandSender| ListenerCommand {
            quic: drained.iter().map(remove).collect(),
            ..ListenerCommand::default()
        };
        let commands = self.shards.iter().map(command).collect();
        self.execute(commands)
    }
}
