//! Which entries of a buffer are in memory, and which of them are finished.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::lock;
use crate::limits::WINDOW_BYTES;
use crate::{Buffer, Depth, Entry};

/// How long [`Window::probe_ahead`] waits for the buffer.
const PROBE_AHEAD_WAIT: Duration = Duration::from_secs(1);

/// The part of a buffer that has been read and not released.
///
/// Entries finish out of order, and the buffer releases only from its start. The window outlives a
/// change of the action, so that finished entries are not sent again.
pub(super) struct Window {
    buffer: Arc<dyn Buffer>,
    state: Mutex<State>,
    freed: Notify,
    /// Where [`Window::probe_ahead`] continues, and when it last read.
    probe_cursor: tokio::sync::Mutex<(u64, Option<Instant>)>,
}

#[derive(Default)]
struct State {
    /// Positions in order, and whether each is finished. The first is never finished.
    entries: VecDeque<(u64, bool)>,
    finished: u64,
    /// Bytes of the unfinished entries that the current reader has admitted.
    bytes: usize,
    released: u64,
    /// Whether the reader waits for room.
    is_full: bool,
}

/// Reads the unfinished entries of a window once, in order.
pub(super) struct Reader<'a> {
    window: &'a Window,
    next: u64,
    entries_max: usize,
    bytes_max: usize,
}

impl Window {
    pub(super) fn new(buffer: Arc<dyn Buffer>) -> Self {
        Self {
            buffer,
            state: Mutex::default(),
            freed: Notify::new(),
            probe_cursor: tokio::sync::Mutex::default(),
        }
    }

    /// Starts at the oldest unfinished entry. What a former reader returned must have been dropped.
    pub(super) fn reader(&self, entries_max: usize, bytes_max: usize) -> Reader<'_> {
        let mut state = lock(&self.state);
        state.bytes = 0;
        state.entries.retain(|it| !self.buffer.is_revoked(it.0));
        state.finished = state.entries.iter().filter(|it| it.1).count() as u64;
        self.release_finished(&mut state);
        Reader {
            window: self,
            next: state.released,
            entries_max,
            bytes_max,
        }
    }

    /// Marks `entries` finished, and releases as much of the buffer as possible.
    pub(super) fn finish(&self, entries: &[Entry]) {
        let mut state = lock(&self.state);
        for entry in entries {
            if let Ok(at) = state.find(entry.position) {
                state.entries[at].1 = true;
                state.finished += 1;
                state.bytes = state.bytes.saturating_sub(entry.output.len());
            }
        }
        self.release_finished(&mut state);
        self.freed.notify_one();
    }

    /// Completes when entries pass to another node after this call. The reader must then be replaced.
    pub(super) fn revoked(&self) -> impl Future<Output = ()> + use<> {
        let revocations = self.buffer.revocations();
        async move {
            if let Some(mut revocations) = revocations
                && revocations.changed().await.is_ok()
            {
                return;
            }
            core::future::pending::<()>().await;
        }
    }

    fn release_finished(&self, state: &mut State) {
        let before = state.released;
        while let Some(&(position, true)) = state.entries.front() {
            state.entries.pop_front();
            state.finished -= 1;
            state.released = position + 1;
        }
        if state.released != before {
            self.buffer.release(state.released);
        }
    }

    /// An entry beyond the end of a full window, a later one each time, and at most one per `interval`.
    ///
    /// It stays in the buffer. Without it, a window of rejected entries would hide all good ones.
    pub(super) async fn probe_ahead(&self, interval: Duration) -> Option<Entry> {
        let mut probe_cursor = self.probe_cursor.try_lock().ok()?;
        let end = {
            let state = lock(&self.state);
            state.entries.back().filter(|_| state.is_full)?.0 + 1
        };
        if probe_cursor.1.is_some_and(|at| at.elapsed() < interval) {
            return None;
        }
        let read = self
            .buffer
            .read(probe_cursor.0.max(end), 4096, WINDOW_BYTES);
        // At the end of the buffer the read would wait, and the next one starts over.
        let read = timeout(PROBE_AHEAD_WAIT, read)
            .await
            .ok()
            .and_then(Result::ok);
        let entry = read.and_then(|mut entries| entries.pop());
        *probe_cursor = (
            entry.as_ref().map_or(0, |it| it.position + 1),
            Some(Instant::now()),
        );
        entry
    }

    /// The depth of the buffer, without the entries that are finished.
    pub(super) fn depth(&self) -> Depth {
        let state = lock(&self.state);
        let mut depth = self.buffer.depth();
        depth.entries = depth.entries.saturating_sub(state.finished);
        depth
    }
}

impl State {
    fn find(&self, position: u64) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&position, |it| it.0)
    }
}

impl Reader<'_> {
    /// Waits for room in the window and for entries in the buffer. The result may be empty.
    pub(super) async fn read(&mut self) -> Result<Vec<Entry>, String> {
        let Window {
            buffer,
            state,
            freed,
            ..
        } = self.window;
        let (count, bytes) = loop {
            if let Some(room) = self.room() {
                break room;
            }
            freed.notified().await;
        };
        let mut entries = buffer.read(self.next, count, bytes).await?;
        let mut state = lock(state);
        entries.retain(|entry| {
            self.next = entry.position + 1;
            match state.find(entry.position) {
                Ok(at) if state.entries[at].1 => return false,
                Ok(_) => {}
                Err(_) if entry.position < state.released => return false,
                Err(at) => state.entries.insert(at, (entry.position, false)),
            }
            state.bytes += entry.output.len();
            true
        });
        Ok(entries)
    }

    /// How many entries and bytes to read. A backlog is not read in smaller parts than these.
    fn room(&self) -> Option<(usize, usize)> {
        let mut state = lock(&self.window.state);
        let (Ok(read) | Err(read)) = state.find(self.next);
        let count = self.entries_max.saturating_sub(read).min(4096);
        let bytes = self.bytes_max.saturating_sub(state.bytes).min(1 << 20);
        state.is_full = count < 1024 || bytes < 1 << 18;
        (!state.is_full).then_some((count, bytes))
    }
}
