//! Decodes the numbers and vectors of TLS messages.

/// Reads fields from the front of a message.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn array<const BYTES: usize>(&mut self) -> Option<[u8; BYTES]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    /// A big-endian number of `BYTES` bytes.
    pub(crate) fn length<const BYTES: usize>(&mut self) -> Option<usize> {
        let bytes = self.array::<BYTES>()?.into_iter();
        Some(bytes.fold(0, |length, byte| length << 8 | usize::from(byte)))
    }

    /// A vector whose length has `BYTES` bytes.
    pub(crate) fn vector<const BYTES: usize>(&mut self) -> Option<&'a [u8]> {
        let length = self.length::<BYTES>()?;
        self.0.split_off(..length)
    }
}
