//! Message queues between a shard and the control plane.
//!
//! The control plane runs on another executor. It sends through a [`Mailbox`], and waits for output from the shards by
//! polling the [`Notifier`]'s file descriptor for readability.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use nix::sys::eventfd::{EfdFlags, EventFd};
use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::{ControlInput, ControlOutput};
use shard_uring::Waker;

use crate::limits::MAILBOX_MESSAGES;
use crate::sleep_flag::SleepFlag;
use crate::turns::Turns;

/// An eventfd that becomes readable when a shard has output. Wait for it, call [`Notifier::reset`], then drain every
/// mailbox.
#[derive(Clone, Debug)]
pub struct Notifier(Arc<EventFd>);

impl Notifier {
    pub(crate) fn new() -> nix::Result<Self> {
        let flags = EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK;
        Ok(Self(Arc::new(EventFd::from_value_and_flags(0, flags)?)))
    }

    /// Clears readability until the next notification.
    pub fn reset(&self) {
        // Fails if no notification is pending.
        _ = self.0.read();
    }

    pub(crate) fn notify(&self) {
        // Fails only if the 64-bit counter would overflow.
        _ = self.0.write(1);
    }
}

impl AsFd for Notifier {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// The control plane's end of one shard's message queues.
#[derive(Debug)]
pub struct Mailbox {
    to_shard: Producer<Box<ControlInput>>,
    from_shard: Consumer<Box<ControlOutput>>,
    sleeping: Arc<SleepFlag>,
    waker: Waker,
    turns: Arc<Turns>,
}

impl Mailbox {
    /// Queues a message and wakes the shard.
    ///
    /// # Errors
    ///
    /// Returns the message if 1,024 are queued or the shard has stopped.
    pub fn send(&mut self, input: Box<ControlInput>) -> Result<(), Box<ControlInput>> {
        if self.to_shard.is_abandoned() {
            return Err(input);
        }
        let rtrb::PushError::Full(input) = match self.to_shard.push(input) {
            Ok(()) => {
                if self.sleeping.take() {
                    self.waker.wake();
                }
                return Ok(());
            }
            Err(error) => error,
        };
        Err(input)
    }

    /// Returns the next message from the shard, if any.
    pub fn receive(&mut self) -> Option<Box<ControlOutput>> {
        self.from_shard.pop().ok()
    }

    /// The shard's event loop metrics.
    #[must_use]
    pub fn turns(&self) -> Arc<Turns> {
        Arc::clone(&self.turns)
    }

    /// Whether the shard has ended.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.to_shard.is_abandoned()
    }
}

/// The shard's end.
#[derive(Debug)]
pub(crate) struct ShardMailbox {
    from_control: Consumer<Box<ControlInput>>,
    to_control: Producer<Box<ControlOutput>>,
    /// Output that is not in the ring yet, oldest first.
    #[allow(clippy::vec_box, reason = "messages arrive and leave boxed")]
    buffered: Vec<Box<ControlOutput>>,
    notifier: Notifier,
    turns: Arc<Turns>,
}

/// Creates both ends of a mailbox. `sleeping` and `waker` belong to the shard.
pub(crate) fn pair(
    notifier: &Notifier,
    sleeping: Arc<SleepFlag>,
    waker: Waker,
) -> (Mailbox, ShardMailbox) {
    let (to_shard, from_control) = RingBuffer::new(MAILBOX_MESSAGES);
    let turns = Arc::<Turns>::default();
    let (to_control, from_shard) = RingBuffer::new(MAILBOX_MESSAGES);
    let shard = ShardMailbox {
        from_control,
        to_control,
        buffered: Vec::new(),
        notifier: notifier.clone(),
        turns: Arc::clone(&turns),
    };
    (
        Mailbox {
            to_shard,
            from_shard,
            sleeping,
            waker,
            turns,
        },
        shard,
    )
}

impl ShardMailbox {
    pub(crate) fn turns(&self) -> &Turns {
        &self.turns
    }

    pub(crate) fn receive(&mut self) -> Option<Box<ControlInput>> {
        self.from_control.pop().ok()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.from_control.is_empty()
    }

    /// Buffers a message for the control plane until [`Self::flush`], so that a turn wakes it only once.
    pub(crate) fn send(&mut self, output: Box<ControlOutput>) {
        self.buffered.push(output);
    }

    /// Moves buffered messages into the ring and notifies the control plane.
    pub(crate) fn flush(&mut self) {
        if self.buffered.is_empty() {
            return;
        }
        let room = self.to_control.slots().min(self.buffered.len());
        for output in self.buffered.drain(..room) {
            // Cannot fail: a slot is free, and this is the only producer.
            _ = self.to_control.push(output);
        }
        if self.to_control.is_abandoned() {
            self.buffered.clear();
        }
        self.notifier.notify();
    }
}
