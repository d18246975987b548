//! A single-producer, single-consumer ring that is allocated at its full size only once it needs it.
//!
//! The number of rings grows with the square of the shards, and most never hold more than a few items. Each begins small. When
//! that is full, the producer continues in a full-size ring, and the consumer follows after it has emptied the small one.

use rtrb::{PopError, PushError, RingBuffer};

use crate::limits::RING_START_ITEMS;

/// The sending end.
#[derive(Debug)]
pub(crate) struct Producer<T> {
    ring: rtrb::Producer<T>,
    /// Passes the full-size ring to the consumer. `None` once that has happened.
    successor: Option<rtrb::Producer<rtrb::Consumer<T>>>,
    capacity: usize,
}

/// The receiving end.
#[derive(Debug)]
pub(crate) struct Consumer<T> {
    ring: rtrb::Consumer<T>,
    successor: Option<rtrb::Consumer<rtrb::Consumer<T>>>,
}

/// Creates a ring for `capacity` items. While it grows, it holds [`RING_START_ITEMS`] more.
pub(crate) fn growing_ring<T>(capacity: usize) -> (Producer<T>, Consumer<T>) {
    let (producer, consumer) = RingBuffer::new(RING_START_ITEMS);
    let (offer, offered) = RingBuffer::new(1);
    (
        Producer {
            ring: producer,
            successor: Some(offer),
            capacity,
        },
        Consumer {
            ring: consumer,
            successor: Some(offered),
        },
    )
}

impl<T> Producer<T> {
    pub(crate) fn push(&mut self, item: T) -> Result<(), PushError<T>> {
        self.ring
            .push(item)
            .or_else(|PushError::Full(item)| self.grow(item))
    }

    fn grow(&mut self, item: T) -> Result<(), PushError<T>> {
        let Some(mut successor) = self.successor.take() else {
            return Err(PushError::Full(item));
        };
        let consumer;
        (self.ring, consumer) = RingBuffer::new(self.capacity);
        // The item goes first, so that a consumer that sees a successor finds something in it.
        self.ring.push(item)?;
        assert!(successor.push(consumer).is_ok(), "a ring grows once");
        Ok(())
    }

    /// How many items can be pushed for certain.
    pub(crate) fn slots(&self) -> usize {
        if self.successor.is_some() {
            self.capacity
        } else {
            self.ring.slots()
        }
    }

    pub(crate) const fn capacity(&self) -> usize {
        self.capacity
    }

    /// Whether the consumer has been dropped.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.ring.is_abandoned()
    }
}

impl<T> Consumer<T> {
    pub(crate) fn pop(&mut self) -> Result<T, PopError> {
        self.follow_producer();
        self.ring.pop()
    }

    /// How many items can be popped for certain.
    pub(crate) fn slots(&mut self) -> usize {
        self.follow_producer();
        self.ring.slots()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ring.is_empty() && self.successor.as_ref().is_none_or(rtrb::Consumer::is_empty)
    }

    /// Switches to the full-size ring. The successor is checked first: once it exists, the small ring gets no further item.
    fn follow_producer(&mut self) {
        if let Some(successor) = &mut self.successor
            && !successor.is_empty()
            && self.ring.is_empty()
            && let Ok(ring) = successor.pop()
        {
            (self.ring, self.successor) = (ring, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ring_that_is_drained_in_time_stays_small() {
        let (mut producer, mut consumer) = growing_ring(1024);
        for _ in 0..100 {
            (0..RING_START_ITEMS).for_each(|item| producer.push(item).unwrap());
            assert!(core::iter::from_fn(|| consumer.pop().ok()).eq(0..RING_START_ITEMS));
        }
        assert_eq!(producer.ring.buffer().capacity(), RING_START_ITEMS);
    }

    #[test]
    fn a_ring_grows_once_and_keeps_its_order() {
        let (mut producer, mut consumer) = growing_ring(1024);
        let pushed = (0..5000)
            .take_while(|item| producer.push(*item).is_ok())
            .count();
        assert_eq!((pushed, producer.slots()), (1024 + RING_START_ITEMS, 0));
        for item in 0..pushed {
            assert!(!consumer.is_empty() && consumer.slots() > 0);
            assert_eq!(consumer.pop(), Ok(item));
        }
        assert!(consumer.is_empty());
        assert_eq!(producer.slots(), 1024);
    }

    #[test]
    fn growing_while_another_thread_pops_loses_nothing() {
        for _ in 0..100 {
            let (mut producer, mut consumer) = growing_ring(1024);
            let thread =
                std::thread::spawn(move || (0..1000).for_each(|item| producer.push(item).unwrap()));
            let mut popped = Vec::new();
            while !thread.is_finished() {
                popped.extend(consumer.pop());
            }
            thread.join().unwrap();
            popped.extend(core::iter::from_fn(|| consumer.pop().ok()));
            assert!(popped.into_iter().eq(0..1000));
        }
    }
}
