//! A loaded plugin: its instances, and how a call is counted and reported.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shard_rules::{HookContext, HookInterest};
use thiserror::Error;

use crate::abi::{Host, Input};
use crate::counts::Counters;
use crate::instance::{Export, Instance};
use crate::limits::LOG_LINES_MAX;
use crate::suspensions::Requester;
use crate::{Counts, LogLine};

/// What a plugin's manifest and the operator say about it.
#[derive(Clone, Debug, Default)]
pub struct PluginSettings {
    /// Its name.
    pub name: String,
    /// The hooks that shards call.
    pub interest: HookInterest,
    /// Whether it has `on_authenticate`.
    pub authenticates: bool,
    /// Whether it has `on_authorize`.
    pub authorizes: bool,
    /// The names of its SQL functions.
    pub functions: Vec<String>,
    /// The names of its counters.
    pub counters: Vec<String>,
    /// The configuration that the module reads through the `setting` host function.
    pub config: BTreeMap<String, String>,
    /// The fuel of one call: roughly, WebAssembly instructions.
    pub fuel: u64,
    /// The memory limit of one instance.
    pub memory_bytes: usize,
    /// Whether a message goes on when `on_publish` fails.
    pub passes_on_failure: bool,
}

/// Why a module is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    /// It is not valid WebAssembly, or uses a proposal that is not enabled.
    #[error("the module is invalid: {0}")]
    Invalid(String),
    /// It needs something that the host does not have.
    #[error("the module imports `{0}`, which is not part of the ABI")]
    Import(String),
    /// It lacks something that its manifest declares.
    #[error("the module does not export `{0}`")]
    Export(String),
    /// Its instantiation or its `on_start` failed.
    #[error("the module does not start: {0}")]
    Start(String),
}

/// A running plugin.
#[derive(Debug)]
pub struct Plugin {
    pub(crate) settings: Arc<PluginSettings>,
    /// One per shard, whose lock is uncontended. All other threads share the last one.
    slots: Box<[Slot]>,
    log: Mutex<Receiver<LogLine>>,
    failure: (SyncSender<String>, Mutex<Receiver<String>>),
}

#[derive(Debug)]
#[repr(align(128))]
struct Slot {
    instance: Mutex<Instance>,
    counters: Arc<Counters>,
}

impl Plugin {
    /// Compiles and starts `wasm` for a node with `shards` shards, which takes milliseconds per
    /// shard.
    ///
    /// # Errors
    ///
    /// [`LoadError`].
    pub fn start(wasm: &[u8], settings: PluginSettings, shards: usize) -> Result<Self, LoadError> {
        let (settings, (lines, log)) = (Arc::new(settings), sync_channel(LOG_LINES_MAX));
        let slot = |_| {
            let counters = Arc::new(Counters::new(settings.counters.len()));
            let shared = (Arc::clone(&settings), Arc::clone(&counters));
            let mut instance = Instance::compile(wasm, shared.0, shared.1, lines.clone())?;
            instance.start()?;
            let instance = Mutex::new(instance);
            Ok(Slot { instance, counters })
        };
        let slots = (0..=shards).map(slot).collect::<Result<_, LoadError>>()?;
        let (failed, failure) = sync_channel(1);
        Ok(Self {
            settings,
            slots,
            log: Mutex::new(log),
            failure: (failed, Mutex::new(failure)),
        })
    }

    /// Checks the module's code, imports and exports without running it.
    ///
    /// # Errors
    ///
    /// Any [`LoadError`] but `Start`.
    pub fn check(wasm: &[u8], settings: PluginSettings) -> Result<(), LoadError> {
        let (counters, log) = (Arc::new(Counters::new(0)), sync_channel(0).0);
        Instance::compile(wasm, Arc::new(settings), counters, log).map(drop)
    }

    /// What it was started with.
    #[must_use]
    pub fn settings(&self) -> &PluginSettings {
        &self.settings
    }

    /// Its metrics over all instances.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for slot in &self.slots {
            slot.counters.add_to(&mut counts);
        }
        counts
    }

    /// What it has logged since the last call.
    #[must_use]
    pub fn take_log(&self) -> Vec<LogLine> {
        lock(&self.log).try_iter().take(LOG_LINES_MAX).collect()
    }

    /// The first failure since the last call.
    #[must_use]
    pub fn take_failure(&self) -> Option<String> {
        lock(&self.failure.1).try_recv().ok()
    }

    /// Calls `export`, and has `finish` interpret its result. Only a call that succeeds publishes.
    pub(crate) fn invoke<T>(
        &self,
        cx: &mut HookContext,
        call @ (export, _): (Export, Option<Requester<'_>>),
        fill: impl FnOnce(&mut Input),
        finish: impl FnOnce(i32, &mut Host) -> Result<T, String>,
    ) -> Result<T, String> {
        let slot = &self.slots[cx.thread.min(self.slots.len() - 1)];
        let mut instance = lock(&slot.instance);
        slot.counters.calls.add(1);
        let called = instance.call(call, cx.now_ms, fill);
        let result = called.and_then(|(code, host)| {
            let result = finish(code, host)?;
            if !host.publications.is_empty() {
                cx.publications.append(&mut host.publications);
            }
            Ok(result)
        });
        result.map_err(|why| {
            slot.counters.failures.add(1);
            self.report(export, &why)
        })
    }

    fn report(&self, export: Export, why: &str) -> String {
        let why = format!("{}: {why}", export.name(&self.settings));
        // If the channel is full, the unread failure in it already raises the alarm.
        _ = self.failure.0.try_send(why.clone());
        why
    }
}

/// A call that panics ends the process, so a poisoned lock is never seen half changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
