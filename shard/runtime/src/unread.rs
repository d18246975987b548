//! Bytes that the engine has not consumed yet.

use wire_message::append;

/// A connection's buffered input: an incomplete packet, or packets that the engine has deferred. It is allocated only
/// while there is such input.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    bytes: Vec<u8>,
    start: usize,
}

impl Unread {
    /// Copies `bytes` into a new buffer. For `wanted`, see [`Self::append`].
    pub(crate) fn new(bytes: &[u8], wanted: usize) -> Self {
        let mut unread = Self::default();
        unread.append(bytes, wanted);
        unread
    }

    pub(crate) fn from_vec(bytes: Vec<u8>) -> Self {
        Self { bytes, start: 0 }
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.start == self.bytes.len()
    }

    /// Appends `bytes`. `wanted` is the total length of the first packet, used as a capacity hint.
    pub(crate) fn append(&mut self, bytes: &[u8], wanted: usize) {
        if self.start > 0 {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
        let length = self.bytes.len() + bytes.len();
        if length > self.bytes.capacity() {
            // Doubling bounds the copying. The declared length is untrusted, so reserve at most twice the received
            // bytes.
            let capacity = wanted.clamp(length, length * 2);
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        append(&mut self.bytes, bytes);
    }

    /// Discards the first `consumed` bytes.
    pub(crate) fn consume(&mut self, consumed: usize) {
        assert!(
            self.start + consumed <= self.bytes.len(),
            "only buffered bytes are consumed"
        );
        self.start += consumed;
    }

    pub(crate) fn into_vec(mut self) -> Vec<u8> {
        self.bytes.drain(..self.start);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumed_bytes_are_not_returned_again() {
        let mut unread = Unread::new(b"abcdef", 0);
        unread.consume(2);
        assert_eq!(unread.as_slice(), b"cdef");
        unread.append(b"gh", 100);
        assert_eq!(unread.as_slice(), b"cdefgh");
        unread.consume(6);
        assert!(unread.is_empty());
        assert!(unread.into_vec().is_empty());
    }

    #[test]
    fn a_large_declared_length_allocates_only_as_bytes_arrive() {
        let mut unread = Unread::new(&[0; 10], 256 << 20);
        unread.append(&[0; 10], 256 << 20);
        assert!(unread.bytes.capacity() <= 40, "{}", unread.bytes.capacity());
        unread.append(&[0; 1000], 1024);
        assert_eq!(unread.bytes.capacity(), 1024);
    }
}
