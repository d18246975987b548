//! The receiving end of a link.

use std::collections::VecDeque;

use super::frame::{self, COMPRESSED, CONTENT, ProgressV1, WelcomeV1};
use super::{Hello, LinkError, compression};
use crate::NodeId;

/// Receives the frames from one shard of one incarnation of a remote node.
///
/// Keep it while the sender may reconnect, because it holds the resume position. A restart of either node needs a new
/// receiver. After a restart of this node, unacknowledged frames are delivered again.
#[derive(Debug)]
pub struct Receiver {
    node: NodeId,
    incarnation: u64,
    /// The number of the next frame.
    next: u64,
    /// All frames up to this one are fully processed.
    settled: u64,
    /// The acknowledgement and window last sent.
    last_progress: Option<(u64, u64)>,
    window: u64,
    /// Completion flag of each frame after `settled`, since frames complete out of order.
    done: VecDeque<bool>,
    input: Vec<u8>,
    /// Decompression buffer.
    decompression_buffer: Vec<u8>,
}

impl Receiver {
    /// Creates the receiver for the sender of `hello`, which may have `window` bytes unacknowledged, or one larger
    /// frame. A window of 0 pauses it.
    #[must_use]
    pub const fn new(hello: &Hello, window: u64) -> Self {
        Self {
            node: hello.node,
            incarnation: hello.run,
            next: hello.first,
            settled: hello.first - 1,
            last_progress: None,
            window,
            done: VecDeque::new(),
            input: Vec::new(),
            decompression_buffer: Vec::new(),
        }
    }

    /// Whether `hello` comes from the node and incarnation that this receiver serves.
    #[must_use]
    pub fn is_for(&self, hello: &Hello) -> bool {
        (self.node, self.incarnation) == (hello.node, hello.run)
    }

    /// Accepts a new connection that began with `hello`, and appends the reply.
    ///
    /// # Errors
    ///
    /// [`LinkError::Version`], or [`LinkError::OutOfSequence`] if the sender has discarded frames that never arrived. Close
    /// the connection.
    pub fn connect(&mut self, hello: &Hello, out: &mut Vec<u8>) -> Result<(), LinkError> {
        let version = hello.version()?;
        if hello.first > self.next {
            return Err(LinkError::OutOfSequence { next: hello.first });
        }
        self.input.clear();
        self.last_progress = None;
        let welcome = WelcomeV1 {
            next: self.next,
            version,
        };
        frame::write(frame::WELCOME, &welcome, out);
        self.write(out);
        Ok(())
    }

    /// Processes bytes after the hello, calling `take` with each frame's number and payload. Call [`Self::settle`] when
    /// a frame is fully processed, and [`Self::write`] at the end of the turn.
    ///
    /// # Errors
    ///
    /// [`LinkError`]; close the connection. Frames already passed to `take` count as received.
    pub fn handle_bytes(
        &mut self,
        bytes: &[u8],
        mut take: impl FnMut(u64, &[u8]),
    ) -> Result<(), LinkError> {
        if self.input.is_empty() {
            // Frames usually arrive complete, and need no copy.
            let taken = self.take_frames(bytes, false, &mut take)?;
            self.input.extend(&bytes[taken..]);
            return Ok(());
        }
        let mut input = core::mem::take(&mut self.input);
        input.extend(bytes);
        let taken = self.take_frames(&input, false, &mut take)?;
        input.drain(..taken);
        self.input = input;
        Ok(())
    }

    /// Processes all complete frames and returns the bytes consumed. `is_compressed` is true inside a compressed frame.
    fn take_frames(
        &mut self,
        bytes: &[u8],
        is_compressed: bool,
        take: &mut impl FnMut(u64, &[u8]),
    ) -> Result<usize, LinkError> {
        let mut at = 0;
        while let Some((kind, body, length)) = frame::split(&bytes[at..])? {
            at += length;
            if kind == COMPRESSED && !is_compressed {
                self.take_compressed(body, take)?;
                continue;
            }
            if kind != CONTENT {
                // Skip frame kinds from later versions.
                continue;
            }
            let (number, content) = body.split_first_chunk().ok_or(LinkError::Malformed)?;
            let number = u64::from_le_bytes(*number);
            if number != self.next {
                return Err(LinkError::OutOfSequence { next: number });
            }
            self.next += 1;
            self.done.push_back(false);
            take(number, content);
        }
        Ok(at)
    }

    fn take_compressed(
        &mut self,
        body: &[u8],
        take: &mut impl FnMut(u64, &[u8]),
    ) -> Result<(), LinkError> {
        let mut buffer = core::mem::take(&mut self.decompression_buffer);
        let frames = compression::decompress(body, &mut buffer)?;
        let taken = self.take_frames(frames, true, take)?;
        let are_whole = taken == frames.len();
        self.decompression_buffer = buffer;
        are_whole.then_some(()).ok_or(LinkError::Malformed)
    }

    /// Marks a frame as delivered, or durable where required. Frames may complete in any order.
    ///
    /// # Panics
    ///
    /// If the frame has not been received.
    pub fn settle(&mut self, number: u64) {
        assert!(number < self.next, "frame {number} was not received");
        let Some(index) = number.checked_sub(self.settled + 1) else {
            return;
        };
        let index = usize::try_from(index).expect("the index of a pending frame fits usize");
        self.done[index] = true;
        while self.done.front() == Some(&true) {
            self.done.pop_front();
            self.settled += 1;
        }
    }

    /// Appends the acknowledgement and window, if either has changed.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        let now = (self.settled, self.window);
        if self.last_progress == Some(now) {
            return;
        }
        self.last_progress = Some(now);
        let progress = ProgressV1 {
            settled: self.settled,
            window: self.window,
        };
        frame::write_fixed(frame::PROGRESS, &progress, out);
    }
}
