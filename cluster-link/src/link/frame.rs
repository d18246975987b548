//! Frames on the wire, in both directions.
//!
//! ```text
//! length of the rest 4 | kind 1 | body
//! ```
//!
//! The body of a control frame is a sequence of length-prefixed `rkyv` archives. Later versions append
//! archives; readers skip unknown archives and frame kinds.

use rkyv::api::high::{HighSerializer, HighValidator};
use rkyv::api::low::{LowSerializer, to_bytes_in_with_alloc};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Failure;
use rkyv::ser::allocator::{ArenaHandle, SubAllocator};
use rkyv::ser::writer::Buffer;
use rkyv::{Archive, Portable, Serialize};

use super::limits::CONTENT_BYTES_MAX;
use super::{Hello, LinkError};
use crate::NodeId;

/// Bytes before the body.
pub(super) const HEAD: usize = 5;

/// Bytes before the payload of a data frame: the header and the sequence number.
pub const FRAME_ROOM: usize = HEAD + 8;

/// Frame kinds from sender to receiver.
pub(super) const HELLO: u8 = 0;
pub(super) const CONTENT: u8 = 1;
/// Compressed data frames. See [`super::compression`].
pub(super) const COMPRESSED: u8 = 2;

/// Frame kinds from receiver to sender.
pub(super) const WELCOME: u8 = 0;
pub(super) const PROGRESS: u8 = 1;

/// Opens a link: see [`Hello`].
#[derive(Archive, Serialize)]
pub(super) struct HelloV1 {
    pub(super) node: [u8; 16],
    /// The sender's incarnation.
    pub(super) run: u64,
    pub(super) first: u64,
    pub(super) version_min: u16,
    pub(super) version_max: u16,
    pub(super) shards: u16,
    pub(super) shard: u8,
}

/// Answers a hello.
#[derive(Archive, Serialize)]
pub(super) struct WelcomeV1 {
    /// The sequence number at which to resume.
    pub(super) next: u64,
    pub(super) version: u16,
}

/// A cumulative acknowledgement and window update.
#[derive(Archive, Serialize)]
pub(super) struct ProgressV1 {
    /// All frames up to this one are fully processed.
    pub(super) settled: u64,
    /// Maximum bytes of unacknowledged frames.
    pub(super) window: u64,
}

/// Appends a frame with one archive.
pub(super) fn write<T: Archived>(kind: u8, value: &T, out: &mut Vec<u8>) {
    enclose(kind, out, |out| put(value, out));
}

/// Appends a frame with one fixed-size archive, without a temporary buffer.
pub(super) fn write_fixed<T: Fixed>(kind: u8, value: &T, out: &mut Vec<u8>) {
    enclose(kind, out, |out| {
        let archive = size_of::<T::Archived>();
        let length = u32::try_from(archive).expect("these archives are short");
        out.extend(length.to_le_bytes());
        let start = out.len();
        out.resize(start + archive, 0);
        put_into(value, &mut out[start..]);
    });
}

/// Appends a frame with the body that `write` appends.
pub(super) fn enclose(kind: u8, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([0, 0, 0, 0, kind]);
    write(out);
    let length = u32::try_from(out.len() - start - 4).expect("these frames are short");
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Appends a length-prefixed archive.
pub(super) fn put<T: Archived>(value: &T, out: &mut Vec<u8>) {
    let archive = rkyv::api::high::to_bytes_in::<_, Failure>(value, Vec::new())
        .expect("writing to a vector cannot fail");
    let length = u32::try_from(archive.len()).expect("an archive is shorter than 4 GiB");
    out.extend(length.to_le_bytes());
    out.extend(archive);
}

/// Writes an archive into `buffer`, which has its size.
pub(super) fn put_into<T: Fixed>(value: &T, buffer: &mut [u8]) {
    let (writer, allocator) = (Buffer::from(buffer), SubAllocator::empty());
    to_bytes_in_with_alloc::<_, _, Failure>(value, writer, allocator)
        .expect("there is room, and nothing to allocate");
}

/// A type whose archive has a fixed size.
pub(super) trait Fixed:
    for<'a> Serialize<LowSerializer<Buffer<'a>, SubAllocator<'a>, Failure>>
{
}

impl<T> Fixed for T where T: for<'a> Serialize<LowSerializer<Buffer<'a>, SubAllocator<'a>, Failure>> {}

/// A type that can be archived into a vector, using the serializer's arena.
pub(super) trait Archived:
    for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>>
{
}

impl<T> Archived for T where T: for<'a> Serialize<HighSerializer<Vec<u8>, ArenaHandle<'a>, Failure>> {}

/// The first archive of a body, checked.
pub(super) fn read<T>(body: &[u8]) -> Result<&T, LinkError>
where
    T: Portable + for<'a> CheckBytes<HighValidator<'a, Failure>>,
{
    let archive = body.split_first_chunk().and_then(|(length, rest)| {
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        rest.get(..length)
    });
    rkyv::api::high::access::<T, Failure>(archive.ok_or(LinkError::Malformed)?)
        .map_err(|_| LinkError::Malformed)
}

/// A frame's kind, body and whole length.
pub(super) type Frame<'a> = (u8, &'a [u8], usize);

/// The first frame of `bytes`; `None` if it is incomplete.
pub(super) fn split(bytes: &[u8]) -> Result<Option<Frame<'_>>, LinkError> {
    let Some((length, rest)) = bytes.split_first_chunk() else {
        return Ok(None);
    };
    let length = usize::try_from(u32::from_le_bytes(*length)).map_err(|_| LinkError::Malformed)?;
    if length == 0 || length > CONTENT_BYTES_MAX + 1 + 8 {
        return Err(LinkError::Malformed);
    }
    let Some((kind, body)) = rest.get(..length).and_then(<[u8]>::split_first) else {
        return Ok(None);
    };
    Ok(Some((*kind, body, 4 + length)))
}

impl Hello {
    /// Decodes the opening frame and returns it with its length; `None` if it is incomplete.
    ///
    /// # Errors
    ///
    /// [`LinkError::Malformed`] if it is not a valid hello.
    pub fn read(bytes: &[u8]) -> Result<Option<(Self, usize)>, LinkError> {
        let Some((kind, body, length)) = split(bytes)? else {
            return Ok(None);
        };
        if kind != HELLO {
            return Err(LinkError::Malformed);
        }
        let hello = read::<ArchivedHelloV1>(body)?;
        // The receiver counts on from this number, which must not overflow.
        if !(1..=u64::MAX / 2).contains(&hello.first.to_native()) {
            return Err(LinkError::Malformed);
        }
        let hello = Self {
            node: NodeId(hello.node),
            run: hello.run.to_native(),
            first: hello.first.to_native(),
            versions: (hello.version_min.to_native(), hello.version_max.to_native()),
            shard: hello.shard,
            shards: hello.shards.to_native(),
        };
        Ok(Some((hello, length)))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let hello = HelloV1 {
            node: self.node.0,
            run: self.run,
            first: self.first,
            version_min: self.versions.0,
            version_max: self.versions.1,
            shards: self.shards,
            shard: self.shard,
        };
        write(HELLO, &hello, out);
    }
}
