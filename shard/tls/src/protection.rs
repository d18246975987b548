//! What an established connection needs from the cipher of one direction.

use crate::direction::{ContentType, Direction};
use crate::fatal::FatalError;
use crate::provider::aead::LessSafeKey;

/// Seals and opens the records of one direction. Connections are generic over it, so that the SM
/// ciphers add neither a branch nor a byte to other connections.
pub(crate) trait Protection {
    /// The key in the form that is prepared once for all records of a call.
    type Key;

    /// Prepares the key.
    fn expand(&self) -> Self::Key;

    /// The first byte of the version in a record header.
    fn major_version(&self) -> u8;

    /// Bytes of a record before its plaintext.
    fn head_bytes(&self) -> usize;

    /// Bytes of a record after a plaintext of `text_bytes`.
    fn tail_bytes(&self, text_bytes: usize) -> usize;

    /// Encrypts `record` in place: `text_bytes` of plaintext between room for head and tail.
    fn seal(&mut self, key: &Self::Key, content: ContentType, record: &mut [u8], text_bytes: usize);

    /// Decrypts the record in `bytes[begin..]` to the front of `bytes`. Returns the content type
    /// and the length of the plaintext.
    fn open(
        &mut self,
        key: &Self::Key,
        bytes: &mut [u8],
        begin: usize,
    ) -> Result<(u8, usize), FatalError>;

    /// Whether the protocol has key updates.
    fn has_key_updates(&self) -> bool;

    /// Moves to the next key, if [`has_key_updates`](Self::has_key_updates).
    fn update(&mut self);

    /// Whether the key has reached its usage limit.
    fn is_exhausted(&self) -> bool;
}

impl Protection for Direction {
    type Key = LessSafeKey;

    fn expand(&self) -> LessSafeKey {
        self.expand()
    }

    fn major_version(&self) -> u8 {
        3
    }

    fn head_bytes(&self) -> usize {
        self.head_bytes()
    }

    fn tail_bytes(&self, _: usize) -> usize {
        self.tail_bytes()
    }

    fn seal(&mut self, key: &LessSafeKey, content: ContentType, record: &mut [u8], _: usize) {
        self.seal(key, content, record);
    }

    fn open(
        &mut self,
        key: &LessSafeKey,
        bytes: &mut [u8],
        begin: usize,
    ) -> Result<(u8, usize), FatalError> {
        self.open(key, bytes, begin)
    }

    fn has_key_updates(&self) -> bool {
        self.has_key_updates()
    }

    fn update(&mut self) {
        self.update();
    }

    fn is_exhausted(&self) -> bool {
        self.is_exhausted()
    }
}
