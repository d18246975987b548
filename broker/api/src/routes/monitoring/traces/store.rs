//! All traces: their files in the data folder, and a task for each that is not over.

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

/// Traces that there may be. Full: the next is refused until one is deleted.
const TRACES_MAX: usize = 30;

/// Bytes of the packets of one. Full: the oldest go.
const LOG_BYTES_MAX: u64 = 32 << 20;

/// Time after which what was seen is written, so that it can be read soon.
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// Bytes that wait for that at the most. More: they are written at once.
const WAITING_BYTES_MAX: usize = 256 << 10;

/// Pause before a trace that finds no place among those who watch tries again.
const RETRY: Duration = Duration::from_secs(5);

/// All traces. Clones are the same.
#[derive(Clone)]
pub(crate) struct Traces(Arc<Inner>);

struct Inner {
    broker: BrokerHandle,
    /// None: there can't be any.
    folder: Option<PathBuf>,
    all: Mutex<BTreeMap<String, StoredTrace>>,
    /// Held while that changes, with what is on the disk.
    changing: tokio::sync::Mutex<()>,
}

struct StoredTrace {
    spec: TraceSpec,
    /// Ends its task.
    stop: Arc<Notify>,
    /// Writes packets down; none: its time is over.
    task: Option<JoinHandle<()>>,
}

impl StoredTrace {
    /// Ends it and gives its task, to be waited for.
    fn stopped(&mut self) -> Option<JoinHandle<()>> {
        self.spec.end(time::now());
        self.stop.notify_one();
        self.task.take()
    }
}

impl Traces {
    /// Those that an earlier process has left in this folder; they go on if their time is not over.
    pub(crate) fn open(broker: BrokerHandle, folder: Option<PathBuf>) -> Self {
        let specs = folder.as_deref().map(read_all).unwrap_or_default();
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

    /// Begins one.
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
        self.keep(spec.clone()).await?;
        self.start(spec.clone());
        self.view(spec)
    }

    /// Writes down what is wanted, so that it outlasts the process.
    async fn keep(&self, spec: TraceSpec) -> Result<(), Problem> {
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
            .filter(|_| time::now() < spec.span().1);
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

    /// All, by name.
    pub(crate) fn list(&self) -> Result<Vec<Trace>, Problem> {
        let specs: Vec<_> = locked(&self.0.all)
            .values()
            .map(|kept| kept.spec.clone())
            .collect();
        specs.into_iter().map(|spec| self.view(spec)).collect()
    }

    fn view(&self, spec: TraceSpec) -> Result<Trace, Problem> {
        let (now, (start, end)) = (time::now(), spec.span());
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

    /// Ends one; what it has stays.
    pub(crate) async fn stop(&self, name: &str) -> Result<Trace, Problem> {
        let _changing = self.0.changing.lock().await;
        let (spec, task) = {
            let mut all = locked(&self.0.all);
            let kept = all.get_mut(name).ok_or_else(missing)?;
            let task = kept.stopped();
            (kept.spec.clone(), task)
        };
        finished(task).await;
        self.keep(spec.clone()).await?;
        self.view(spec)
    }

    /// Ends one and removes what it has.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Problem> {
        let _changing = self.0.changing.lock().await;
        let task = locked(&self.0.all)
            .get_mut(name)
            .ok_or_else(missing)?
            .stopped();
        // It writes what it still has, which is to go, too.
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

    /// The names of all.
    pub(crate) fn names(&self) -> Vec<String> {
        locked(&self.0.all).keys().cloned().collect()
    }

    /// A part of what one has; empty at the end.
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

/// Waits until a task has written the last of what it has seen.
async fn finished(task: Option<JoinHandle<()>>) {
    if let Some(task) = task {
        // One that panicked has written nothing more.
        _ = task.await;
    }
}

fn missing() -> Problem {
    Problem::not_found("there is no trace of this name")
}

/// What is wanted of those in a folder. One that can't be read is passed over and named.
fn read_all(folder: &Path) -> Vec<TraceSpec> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.map(|entry| entry.path());
    let specs = files.filter(|path| path.extension().is_some_and(|it| it == "json"));
    let read = |path: PathBuf| {
        let told = |error: &String| {
            let file = path.display();
            warn!(code = "trace_unreadable", %file, error, "Skipped a trace that could not be read");
        };
        read(&path).inspect_err(told).ok()
    };
    specs.filter_map(read).take(TRACES_MAX).collect()
}

/// Reads one as strictly as if somebody had sent it: files are written and removed by its name.
fn read(path: &Path) -> Result<TraceSpec, String> {
    let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
    let spec: TraceSpec = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    spec.check().map_err(|problem| problem.message)?;
    if path.file_stem() != Some(spec.name.as_ref()) {
        return Err("its name differs from its file name".to_owned());
    }
    Ok(spec)
}

/// Writes down what is seen for one trace.
struct Recorder {
    broker: BrokerHandle,
    spec: TraceSpec,
    files: LogFiles,
}

impl Recorder {
    async fn run(self, stop: Arc<Notify>) {
        let (start, end) = self.spec.span();
        let left = |until: UnixMillis| Duration::from_millis(until.0.saturating_sub(time::now().0));
        let over = async {
            tokio::select! {
                () = stop.notified() => {}
                () = sleep(left(end)) => {}
            }
        };
        tokio::pin!(over);
        let begun = async {
            sleep(left(start)).await;
            self.events().await
        };
        let mut events = tokio::select! {
            events = begun => events,
            () = &mut over => return,
        };
        let mut is_over = false;
        while !is_over {
            let mut lines = Vec::new();
            is_over = tokio::select! {
                () = self.collect(&mut events, &mut lines) => events.is_closed(),
                () = &mut over => true,
            };
            // Always waited for: who waits for the end may remove the files then.
            self.write(lines).await;
        }
    }

    /// Waits for a place among those who watch.
    async fn events(&self) -> TraceEvents {
        loop {
            if let Ok(watched) = self.spec.watched()
                && let Some(events) = self.broker.watch(watched).await
            {
                return events;
            }
            sleep(RETRY).await;
        }
    }

    /// Puts what is seen into lines until it is time to write them.
    async fn collect(&self, events: &mut TraceEvents, lines: &mut Vec<u8>) {
        let Some(first) = events.recv().await else {
            return;
        };
        let until = Instant::now() + WRITE_EVERY;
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
            if lines.len() >= WAITING_BYTES_MAX {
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
    fn traces_of_an_earlier_process_are_found_and_damaged_ones_passed_over() {
        let folder = tempfile::tempdir().expect("there is a place");
        let spec = r#"{"name": "a", "type": "clientid", "clientid": "c", "end_at": "2099-01-01T00:00:00Z"}"#;
        let elsewhere = spec.replace(r#""a""#, r#""../a""#);
        for (file, text) in [
            ("a.json", spec),
            ("b.json", "{"),
            ("c.json", spec),
            ("d.json", &elsewhere),
            ("a.log", "x"),
        ] {
            fs::write(folder.path().join(file), text).expect("there is room");
        }
        let found = read_all(folder.path());
        let names: Vec<_> = found.iter().map(|spec| spec.name.as_str()).collect();
        assert_eq!(names, ["a"]);
        assert!(time::now() < found[0].span().1);
        assert!(read_all(&folder.path().join("none")).is_empty());
    }
}
