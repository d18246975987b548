//! A pool of reusable send buffers.
#![allow(
    clippy::vec_box,
    clippy::unnecessary_box_returns,
    reason = "reusing a box avoids an allocation"
)]

use crate::OutputBuffer;
use crate::limits::{OUTPUT_HUGE_BYTES, OUTPUT_KEPT_BYTES, OUTPUT_SMALL_BYTES};

/// Free output buffers in three size classes, reused in LIFO order for cache locality.
///
/// Slots hold output buffers in boxes, so the pool keeps the boxes too.
pub(crate) struct Pool {
    small: Vec<Box<OutputBuffer>>,
    large: Vec<Box<OutputBuffer>>,
    huge: Vec<Box<OutputBuffer>>,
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

    /// Returns an empty output buffer, preferably of the size class of `bytes`. Huge ones are reserved for
    /// huge writes, which would otherwise grow a buffer into cold memory each time.
    pub(crate) fn take(&mut self, bytes: usize) -> Box<OutputBuffer> {
        let pooled = if bytes > OUTPUT_HUGE_BYTES {
            self.huge.pop()
        } else if bytes > OUTPUT_SMALL_BYTES {
            self.large.pop().or_else(|| self.small.pop())
        } else {
            self.small.pop().or_else(|| self.large.pop())
        };
        let Some(output) = pooled else {
            return Box::new(OutputBuffer::new());
        };
        self.bytes -= memory_bytes(&output);
        output
    }

    /// Returns an output buffer to the pool, or frees it if it is oversized or the pool is full.
    pub(crate) fn recycle(&mut self, mut output: Box<OutputBuffer>) {
        let cost = memory_bytes(&output);
        if output.capacity() > OUTPUT_KEPT_BYTES || !self.make_room(cost) {
            return;
        }
        self.bytes += cost;
        output.clear();
        let list = if output.capacity() > OUTPUT_HUGE_BYTES {
            &mut self.huge
        } else if output.capacity() > OUTPUT_SMALL_BYTES {
            &mut self.large
        } else {
            &mut self.small
        };
        list.push(output);
    }

    /// Returns whether `bytes` more fit, evicting a bigger huge output buffer if necessary. Ordinary
    /// writes never take huge output buffers, so those left by one burst could otherwise fill the pool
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

fn memory_bytes(output: &OutputBuffer) -> usize {
    size_of::<OutputBuffer>() + output.capacity()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_respects_its_byte_limit() {
        let mut pool = Pool::new(3000);
        let mut boxes: Vec<_> = (0..10).map(|_| pool.take(0)).collect();
        for output in &mut boxes {
            output.push(&[0; 900]);
        }
        for output in boxes {
            pool.recycle(output);
        }
        assert!(
            pool.bytes <= 3000 && pool.small.len() == 2,
            "{} bytes",
            pool.bytes
        );
        let output = pool.take(0);
        assert!(output.is_empty());
        drop((output, pool.take(0), pool.take(0)));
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
        let mut huge = Box::new(OutputBuffer::new());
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
