//! The sockets of a worker's clients.

use loadgen_work::ClientNumber;
use shard_uring::SocketKey;

/// The socket and readiness flags of one client.
#[derive(Clone, Copy, Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent of each other"
)]
pub(crate) struct ClientSlot {
    pub(crate) socket: Option<SocketKey>,
    /// Whether the socket may have unread data.
    pub(crate) readable: bool,
    /// Whether the client is in the ready queue.
    pub(crate) queued: bool,
    /// The pool has paused reading.
    pub(crate) paused: bool,
    /// The peer closed or the connection failed; keep reading until EOF or an error.
    pub(crate) ended: bool,
    /// A graceful close is in progress; input is discarded until the broker closes.
    pub(crate) closing: bool,
}

const _: () = assert!(
    size_of::<ClientSlot>() <= 20,
    "an idle client costs 20 bytes here"
);

/// Socket state, indexed by client number.
#[derive(Debug)]
pub(crate) struct Sockets(Box<[ClientSlot]>);

impl Sockets {
    pub(crate) fn new(clients: u32) -> Self {
        Self(vec![ClientSlot::default(); clients as usize].into_boxed_slice())
    }

    pub(crate) fn slot(&mut self, client: ClientNumber) -> &mut ClientSlot {
        &mut self.0[client.0 as usize]
    }

    /// Maps an event's tag to its client; `None` if the socket is stale.
    pub(crate) fn owner(&mut self, tag: u64, socket: SocketKey) -> Option<ClientNumber> {
        let number = u32::try_from(tag).ok()?;
        let slot = self.0.get(number as usize)?;
        (slot.socket == Some(socket)).then_some(ClientNumber(number))
    }
}
