//! A pool of reusable send buffers.
#![allow(
    clippy::vec_box,
    clippy::unnecessary_box_returns,
    reason = "reusing a box avoids an allocation"
)]

use crate::Outbox;
use crate::limits::{OUTBOX_HUGE_BYTES, OUTBOX_KEPT_BYTES, OUTBOX_SMALL_BYTES};

/// Free outboxes in three size classes, reused in LIFO order for cache locality.
///
/// Slots hold outboxes in boxes, so the pool keeps the boxes too.
pub(crate) struct Pool {
    small: Vec<Box<Outbox>>,
    large: Vec<Box<Outbox>>,
    huge: Vec<Box<Outbox>>,
    bytes: usize,
    bytes_max: usize,
}

impl Pool {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            small: Vec::new(),
            large: Vec::new(),
            huge: Vec::new(),
            bytes: 0,
            bytes_max,
        }
    }

    /// Returns an empty outbox, preferably of the size class of `bytes`. Huge ones are reserved for
    /// huge writes, which would otherwise grow a buffer into cold memory each time.
    pub(crate) fn take(&mut self, bytes: usize) -> Box<Outbox> {
        let pooled = if bytes > OUTBOX_HUGE_BYTES {
            self.huge.pop()
        } else if bytes > OUTBOX_SMALL_BYTES {
            self.large.pop().or_else(|| self.small.pop())
        } else {
            self.small.pop().or_else(|| self.large.pop())
        };
        let Some(outbox) = pooled else {
            return Box::new(Outbox::new());
        };
        self.bytes -= memory_bytes(&outbox);
        outbox
    }

    /// Returns an outbox to the pool, or frees it if it is oversized or the pool is full.
    pub(crate) fn recycle(&mut self, mut outbox: Box<Outbox>) {
        let cost = memory_bytes(&outbox);
        if outbox.capacity() > OUTBOX_KEPT_BYTES || !self.make_room(cost) {
            return;
        }
        self.bytes += cost;
        outbox.clear();
        let list = if outbox.capacity() > OUTBOX_HUGE_BYTES {
            &mut self.huge
        } else if outbox.capacity() > OUTBOX_SMALL_BYTES {
            &mut self.large
        } else {
            &mut self.small
        };
        list.push(outbox);
    }

    /// Returns whether `bytes` more fit, evicting a bigger huge outbox if necessary. Ordinary
    /// writes never take huge outboxes, so those left by one burst could otherwise fill the pool
    /// permanently.
    fn make_room(&mut self, bytes: usize) -> bool {
        if self.bytes + bytes > self.bytes_max
            && let Some(freed) = self.huge.pop_if(|huge| memory_bytes(huge) > bytes)
        {
            self.bytes -= memory_bytes(&freed);
        }
        self.bytes + bytes <= self.bytes_max
    }
}

fn memory_bytes(outbox: &Outbox) -> usize {
    size_of::<Outbox>() + outbox.capacity()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_respects_its_byte_limit() {
        let mut pool = Pool::new(3000);
        let mut boxes: Vec<_> = (0..10).map(|_| pool.take(0)).collect();
        for outbox in &mut boxes {
            outbox.push(&[0; 900]);
        }
        for outbox in boxes {
            pool.recycle(outbox);
        }
        assert!(
            pool.bytes <= 3000 && pool.small.len() == 2,
            "{} bytes",
            pool.bytes
        );
        let outbox = pool.take(0);
        assert!(outbox.is_empty());
        drop((outbox, pool.take(0), pool.take(0)));
        assert_eq!(pool.bytes, 0);
    }

    #[test]
    fn a_large_write_gets_a_large_buffer() {
        let mut pool = Pool::new(1 << 20);
        let (mut large, mut small) = (pool.take(0), pool.take(0));
        large.push(&[0; 10_000]);
        small.push(&[0; 10]);
        pool.recycle(large);
        pool.recycle(small);
        assert!(pool.take(8000).capacity() >= 10_000);
        assert!(pool.take(10).capacity() < 10_000);
    }

    #[test]
    fn huge_buffers_are_reserved_for_huge_writes() {
        let mut pool = Pool::new(1 << 20);
        let mut huge = pool.take(0);
        huge.push(&vec![0; 100_000]);
        pool.recycle(huge);
        let (small, large) = (pool.take(10), pool.take(50_000));
        assert!(small.capacity().max(large.capacity()) < 100_000);
        assert!(pool.take(100_000).capacity() >= 100_000);
    }

    #[test]
    fn huge_buffers_do_not_keep_ordinary_ones_out() {
        let mut huge = Box::new(Outbox::new());
        huge.push(&vec![0; 100_000]);
        let mut pool = Pool::new(memory_bytes(&huge));
        pool.recycle(huge);
        let mut small = pool.take(10);
        small.push(&[0; 10]);
        let bytes = memory_bytes(&small);
        pool.recycle(small);
        assert_eq!((pool.small.len(), pool.huge.len()), (1, 0));
        assert_eq!(pool.bytes, bytes);
    }
}
