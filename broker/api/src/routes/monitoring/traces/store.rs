//! Trace storage: files in the data directory, and a recording task for each unfinished trace.

use core::time::Duration;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use broker_control::{BrokerHandle, TraceEvents, locked, write_private};
use store_model::UnixMillis;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

use super::spec::{Formatter, Trace, TraceSpec};
use crate::request::{ErrorCode, LogFiles, Problem, remove, time};
use crate::routes::monitoring::watch::{packet_line, packets};

/// Maximum number of traces. Full: the next is rejected until one is deleted.
const TRACES_MAX: usize = 30;

/// Size limit of a trace log. Full: the oldest packets are dropped.
const LOG_BYTES_MAX: u64 = 32 << 20;

/// The longest that packets are buffered before they become readable.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Size limit of the buffer. Full: it is flushed immediately.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// Retry interval while the broker's limit of concurrent watches is reached.
const RETRY: Duration = Duration::from_secs(5);

/// The traces of this node. Clones share their state.
#[derive(Clone)]
pub(crate) struct Traces(Arc<Inner>);

struct Inner {
    broker: BrokerHandle,
    /// `None` without a data directory, which disables traces.
    folder: Option<PathBuf>,
    all: Mutex<BTreeMap<String, StoredTrace>>,
    /// Serializes changes to `all` and to the files.
    changing: tokio::sync::Mutex<()>,
}

struct StoredTrace {
    spec: TraceSpec,
    /// Stops the recording task.
    stop: Arc<Notify>,
    /// The recording task; `None` once the trace has ended.
    task: Option<JoinHandle<()>>,
}

impl StoredTrace {
    /// Ends the trace, and returns its task for the caller to await.
    fn request_stop(&mut self) -> Option<JoinHandle<()>> {
        self.spec.end(time::now());
        self.stop.notify_one();
        self.task.take()
    }
}

impl Traces {
    /// Loads the traces in `folder`, and resumes those that have not ended.
    pub(crate) fn open(broker: BrokerHandle, folder: Option<PathBuf>) -> Self {
        let specs = folder.as_deref().map_or_default(read_all);
        let traces = Self(Arc::new(Inner {
            broker,
            folder,
            all: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        }));
        for spec in specs {
            traces.start(spec);
        }
        traces
    }

    fn folder(&self) -> Result<&Path, Problem> {
        let none = || Problem::unavailable("this broker has no data directory");
        self.0.folder.as_deref().ok_or_else(none)
    }

    fn files(&self, name: &str) -> Result<LogFiles, Problem> {
        self.folder()
            .map(|folder| LogFiles::new(folder, name, LOG_BYTES_MAX))
    }

    /// Creates and starts a trace.
    pub(crate) async fn add(&self, spec: TraceSpec) -> Result<Trace, Problem> {
        let spec = spec.checked(time::now())?;
        let _changing = self.0.changing.lock().await;
        {
            let all = locked(&self.0.all);
            if all.contains_key(&spec.name) {
                let message = "a trace with this name already exists";
                return Err(Problem::new(ErrorCode::AlreadyExists, message));
            }
            if all.len() >= TRACES_MAX {
                let message = format!("there are {TRACES_MAX} traces: delete one first");
                return Err(Problem::new(ErrorCode::ExceedLimit, message));
            }
        }
        self.persist(spec.clone()).await?;
        self.start(spec.clone());
        self.view(spec)
    }

    /// Writes a trace's definition to disk.
    async fn persist(&self, spec: TraceSpec) -> Result<(), Problem> {
        let folder = self.folder()?.to_owned();
        let written = tokio::task::spawn_blocking(move || {
            fs::create_dir_all(&folder)?;
            let text = serde_json::to_vec(&spec).unwrap_or_default();
            write_private(&folder.join(format!("{}.json", spec.name)), &text)
        });
        written
            .await
            .map_err(io::Error::other)?
            .map_err(Problem::from)
    }

    fn start(&self, spec: TraceSpec) {
        let stop = Arc::new(Notify::new());
        let name = spec.name.clone();
        let files = self
            .files(&name)
            .ok()
            .filter(|_| time::now() < spec.time_range().1);
        let task = files.map(|files| {
            let recorder = Recorder {
                broker: self.0.broker.clone(),
                spec: spec.clone(),
                files,
            };
            tokio::spawn(recorder.run(Arc::clone(&stop)))
        });
        locked(&self.0.all).insert(name, StoredTrace { spec, stop, task });
    }

    /// All traces, ordered by name.
    pub(crate) fn list(&self) -> Result<Vec<Trace>, Problem> {
        let specs: Vec<_> = locked(&self.0.all)
            .values()
            .map(|trace| trace.spec.clone())
            .collect();
        specs.into_iter().map(|spec| self.view(spec)).collect()
    }

    fn view(&self, spec: TraceSpec) -> Result<Trace, Problem> {
        let (now, (start, end)) = (time::now(), spec.time_range());
        let size = self.files(&spec.name)?.size();
        Ok(Trace {
            status: if end <= now {
                "stopped"
            } else if now < start {
                "waiting"
            } else {
                "running"
            },
            log_size: BTreeMap::from([(self.0.broker.node().name, size)]),
            spec,
        })
    }

    /// Stops a trace and keeps its log.
    pub(crate) async fn stop(&self, name: &str) -> Result<Trace, Problem> {
        let _changing = self.0.changing.lock().await;
        let (spec, task) = {
            let mut all = locked(&self.0.all);
            let trace = all.get_mut(name).ok_or_else(missing)?;
            let task = trace.request_stop();
            (trace.spec.clone(), task)
        };
        finished(task).await;
        self.persist(spec.clone()).await?;
        self.view(spec)
    }

    /// Stops a trace and deletes its files.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Problem> {
        let _changing = self.0.changing.lock().await;
        let task = locked(&self.0.all)
            .get_mut(name)
            .ok_or_else(missing)?
            .request_stop();
        // Wait for the final flush, which would otherwise recreate the log.
        finished(task).await;
        let (folder, files) = (self.folder()?.to_owned(), self.files(name)?);
        let spec = folder.join(format!("{name}.json"));
        let removed = tokio::task::spawn_blocking(move || {
            files.remove()?;
            remove(&spec)
        });
        removed.await.map_err(io::Error::other)??;
        locked(&self.0.all).remove(name);
        Ok(())
    }

    pub(crate) fn names(&self) -> Vec<String> {
        locked(&self.0.all).keys().cloned().collect()
    }

    /// Reads a chunk of a trace's log; empty at the end.
    pub(crate) async fn read(
        &self,
        name: &str,
        position: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Problem> {
        if !locked(&self.0.all).contains_key(name) {
            return Err(missing());
        }
        let files = self.files(name)?;
        let read = tokio::task::spawn_blocking(move || files.read(position, bytes_max));
        read.await.map_err(io::Error::other)?.map_err(Problem::from)
    }
}

/// Waits until a recording task has flushed and exited.
async fn finished(task: Option<JoinHandle<()>>) {
    if let Some(task) = task {
        // A task that panicked writes nothing more either.
        _ = task.await;
    }
}

fn missing() -> Problem {
    Problem::not_found("there is no trace of this name")
}

/// Reads the trace definitions in a folder. Unreadable ones are logged and skipped.
fn read_all(folder: &Path) -> Vec<TraceSpec> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.map(|entry| entry.path());
    let specs = files.filter(|path| path.extension().is_some_and(|it| it == "json"));
    let read = |path: PathBuf| {
        let log_error = |error: &String| {
            let file = path.display();
            warn!(code = "trace_unreadable", %file, error, "Skipped a trace that could not be read");
        };
        read(&path).inspect_err(log_error).ok()
    };
    specs.filter_map(read).take(TRACES_MAX).collect()
}

/// Reads a definition and validates it like a request, because its name is used to write and delete files.
fn read(path: &Path) -> Result<TraceSpec, String> {
    let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
    let spec: TraceSpec = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    spec.check().map_err(|problem| problem.message)?;
    if path.file_stem() != Some(spec.name.as_ref()) {
        return Err("its name differs from its file name".to_owned());
    }
    Ok(spec)
}

/// Records the packets of one trace.
struct Recorder {
    broker: BrokerHandle,
    spec: TraceSpec,
    files: LogFiles,
}

impl Recorder {
    async fn run(self, stop: Arc<Notify>) {
        let (start, end) = self.spec.time_range();
        let left = |until: UnixMillis| Duration::from_millis(until.0.saturating_sub(time::now().0));
        let ended = async {
            tokio::select! {
                () = stop.notified() => {}
                () = sleep(left(end)) => {}
            }
        };
        tokio::pin!(ended);
        let started = async {
            sleep(left(start)).await;
            self.events().await
        };
        let mut events = tokio::select! {
            events = started => events,
            () = &mut ended => return,
        };
        let mut has_ended = false;
        while !has_ended {
            let mut lines = Vec::new();
            has_ended = tokio::select! {
                () = self.collect(&mut events, &mut lines) => events.is_closed(),
                () = &mut ended => true,
            };
            // Never cancelled, so the files can be deleted as soon as this task ends.
            self.write(lines).await;
        }
    }

    /// Subscribes to trace events, retrying while the limit of concurrent watches is reached.
    async fn events(&self) -> TraceEvents {
        loop {
            if let Ok(target) = self.spec.target()
                && let Some(events) = self.broker.trace(target).await
            {
                return events;
            }
            sleep(RETRY).await;
        }
    }

    /// Formats events into `lines` until a flush is due.
    async fn collect(&self, events: &mut TraceEvents, lines: &mut Vec<u8>) {
        let Some(first) = events.recv().await else {
            return;
        };
        let until = Instant::now() + FLUSH_INTERVAL;
        let mut next = Some(first);
        while let Some(event) = next {
            for packet in packets(&event, self.spec.payload_encode, self.spec.payload_limit) {
                let json = serde_json::to_value(&packet).unwrap_or_default();
                let line = match self.spec.formatter {
                    Formatter::Json => json.to_string(),
                    Formatter::Text => packet_line(&json),
                };
                lines.extend_from_slice(line.as_bytes());
                lines.push(b'\n');
            }
            if lines.len() >= BUFFER_BYTES_MAX {
                return;
            }
            next = timeout_at(until, events.recv()).await.ok().flatten();
        }
    }

    async fn write(&self, lines: Vec<u8>) {
        if lines.is_empty() {
            return;
        }
        let files = self.files.clone();
        let written = tokio::task::spawn_blocking(move || files.append(&lines));
        if let Ok(Err(error)) = written.await {
            let name = &self.spec.name;
            warn!(code = "trace_not_written", name, %error, "Could not write a trace; packets are missing from it");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_traces_are_loaded_and_damaged_ones_skipped() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let spec = r#"{"name": "a", "type": "clientid", "clientid": "c", "end_at": "2099-01-01T00:00:00Z"}"#;
        let elsewhere = spec.replace(r#""a""#, r#""../a""#);
        for (file, text) in [
            ("a.json", spec),
            ("b.json", "{"),
            ("c.json", spec),
            ("d.json", &elsewhere),
            ("a.log", "x"),
        ] {
            fs::write(folder.path().join(file), text).expect("writable");
        }
        let found = read_all(folder.path());
        let names: Vec<_> = found.iter().map(|spec| spec.name.as_str()).collect();
        assert_eq!(names, ["a"]);
        assert!(time::now() < found[0].time_range().1);
        assert!(read_all(&folder.path().join("none")).is_empty());
    }
}
