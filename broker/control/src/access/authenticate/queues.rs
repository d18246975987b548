//! Where clients wait to be checked.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};

use super::AuthJob;

/// Clients that wait in each line. Full: the next is told that the server is busy.
pub(super) const WAITING_MAX: usize = 4096;

/// The end of a line, where threads take clients.
type QueueReceiver = Arc<Mutex<Receiver<AuthJob>>>;

/// Both lines. Clones are the same.
#[derive(Clone)]
pub(super) struct Queues {
    /// For somebody to look at them.
    pub(super) quick: SyncSender<AuthJob>,
    /// For somebody to hash their passwords.
    pub(super) slow: SyncSender<AuthJob>,
}

impl Queues {
    /// New ones, and their ends in this order.
    pub(super) fn new() -> (Self, [QueueReceiver; 2]) {
        let (quick, jobs) = sync_channel(WAITING_MAX);
        let (slow, passwords) = sync_channel(WAITING_MAX);
        let ends = [jobs, passwords].map(|end| Arc::new(Mutex::new(end)));
        (Self { quick, slow }, ends)
    }
}
