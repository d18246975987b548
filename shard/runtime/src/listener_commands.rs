//! Commands with which the control plane changes a shard's listeners.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::{ListenerId, ListenerSettings};
use shard_uring::Waker;

use crate::limits::LISTENER_COMMANDS;
use crate::listening::SocketSettings;
use crate::quic::QuicCommand;
use crate::sleep_flag::SleepFlag;
use crate::transport::TransportSettings;

/// One step of a listener change. Only the sockets differ between shards.
#[derive(Debug, Default)]
pub(crate) struct ListenerCommand {
    /// New settings, sorted by listener ID.
    pub(crate) updates: Vec<ListenerUpdate>,
    /// Sockets that replace the listeners' current ones. `None` means that the listener has no socket on this shard.
    pub(crate) open: Vec<(ListenerId, Option<OwnedFd>)>,
    /// Listeners to close.
    pub(crate) close: Vec<ListenerId>,
    /// Commands for QUIC listeners, whose sockets are not in `open`.
    pub(crate) quic: Vec<QuicCommand>,
    /// A connection to accept.
    pub(crate) local: Option<LocalConnection>,
}

/// The broker's end of a connection from inside the process.
#[derive(Debug)]
pub(crate) struct LocalConnection {
    pub(crate) listener: ListenerId,
    pub(crate) socket: OwnedFd,
    pub(crate) peer: SocketAddr,
    /// The user name, if the client is authenticated already.
    pub(crate) username: Option<Box<str>>,
    /// If the client bypasses the ACL: the mount point that replaces the listener's.
    pub(crate) superuser_mountpoint: Option<Box<str>>,
}

/// The complete settings of one listener.
#[derive(Clone, Debug)]
pub(crate) struct ListenerUpdate {
    pub(crate) id: ListenerId,
    pub(crate) limits: ListenerSettings,
    pub(crate) transport: Arc<TransportSettings>,
    /// `None` if the listener is disabled.
    pub(crate) socket: Option<SocketSettings>,
}

/// The control plane's end of the command queue. No shard takes its lock.
#[derive(Clone, Debug)]
pub(crate) struct CommandSender(Arc<Mutex<Sending>>);

#[derive(Debug)]
struct Sending {
    commands: Producer<Box<ListenerCommand>>,
    sent: u64,
    applied: Arc<AtomicU64>,
    sleeping: Arc<SleepFlag>,
    waker: Waker,
}

/// The shard's end of the command queue.
#[derive(Debug)]
pub(crate) struct CommandReceiver {
    commands: Consumer<Box<ListenerCommand>>,
    applied: Arc<AtomicU64>,
}

/// Creates a command queue. `sleeping` and `waker` belong to the shard.
pub(crate) fn pair(sleeping: Arc<SleepFlag>, waker: Waker) -> (CommandSender, CommandReceiver) {
    let (to_shard, from_control) = RingBuffer::new(LISTENER_COMMANDS);
    let applied = Arc::<AtomicU64>::default();
    let receiver = CommandReceiver {
        commands: from_control,
        applied: Arc::clone(&applied),
    };
    let sender = Sending {
        commands: to_shard,
        sent: 0,
        applied,
        sleeping,
        waker,
    };
    (CommandSender(Arc::new(Mutex::new(sender))), receiver)
}

impl CommandSender {
    /// Queues a command and wakes the shard. Returns `false` if the queue is full.
    pub(crate) fn send(&self, command: Box<ListenerCommand>) -> bool {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = queue.commands.push(command).is_ok();
        queue.sent += u64::from(sent);
        if sent && queue.sleeping.take() {
            queue.waker.wake();
        }
        sent
    }

    /// Whether the shard has applied all commands or has stopped.
    pub(crate) fn is_done(&self) -> bool {
        let queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queue.applied.load(Ordering::Acquire) == queue.sent || queue.commands.is_abandoned()
    }
}

impl CommandReceiver {
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Returns the next command. Call [`Self::acknowledge`] after applying it.
    pub(crate) fn receive(&mut self) -> Option<Box<ListenerCommand>> {
        self.commands.pop().ok()
    }

    pub(crate) fn acknowledge(&self) {
        self.applied.fetch_add(1, Ordering::Release);
    }
}
