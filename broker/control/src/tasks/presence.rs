//! Samples the shards' connections and disconnects, and stores those of enrolled devices.
//!
//! A broker that has never had a device does none of this.

use core::time::Duration;
use std::io;
use std::sync::Arc;

use shard_engine::limits::{ADMIN_ROWS_MAX, UNREAD_DISCONNECTS_MAX};
use shard_engine::{Activity, ActivityQuery};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use wire_message::ShardId;

use crate::admin::Shared;

/// The pause between two steps, each of which writes at most once.
const STEP_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum time between two scans of a shard's connections.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);

/// Pages of connections that the shards share in one step, about 5,000 rows. Full: the scan continues in the next step.
const PAGES_PER_STEP: usize = 20;

/// Time for the last scan at shutdown. The devices that it does not reach keep their previous sample.
const LAST_SCAN_TIME: Duration = Duration::from_secs(5);

/// The handle of the task. It is empty before the first device, and after [`Self::stop`].
#[derive(Default)]
pub(crate) struct PresenceRecorder(Arc<Mutex<Option<Recorder>>>);

struct Recorder {
    shared: Arc<Shared>,
    cursors: Vec<Cursor>,
    has_failed: bool,
}

/// How far a shard has been read.
struct Cursor {
    shard: ShardId,
    disconnected: u64,
    /// `None` between scans.
    connected: Option<u64>,
    scan_started: Instant,
}

impl PresenceRecorder {
    pub(crate) fn start(shared: &Arc<Shared>) -> Self {
        let handle = Self::default();
        let (shared, state) = (Arc::clone(shared), Arc::clone(&handle.0));
        tokio::spawn(async move {
            if !shared.presence.exists() {
                shared.access.dynamic.users.until_device_found().await;
            }
            *state.lock().await = Some(Recorder::new(shared));
            loop {
                match &mut *state.lock().await {
                    Some(recorder) => recorder.step(None).await,
                    None => return,
                }
                sleep(STEP_INTERVAL).await;
            }
        });
        handle
    }

    /// Records that the connected devices leave because of a shutdown. Call it before the shards stop.
    pub(crate) async fn stop(&self) {
        let last_scan = async {
            let Some(mut recorder) = self.0.lock().await.take() else {
                return;
            };
            recorder.cursors.iter_mut().for_each(Cursor::start_scan);
            while recorder.cursors.iter().any(|it| it.connected.is_some()) {
                recorder.step(Some("server_shutting_down")).await;
            }
        };
        _ = timeout(LAST_SCAN_TIME, last_scan).await;
    }
}

impl Recorder {
    fn new(shared: Arc<Shared>) -> Self {
        let cursors = shared.shard_ids().map(|shard| Cursor {
            shard,
            disconnected: 0,
            connected: Some(0),
            scan_started: Instant::now(),
        });
        Self {
            cursors: cursors.collect(),
            shared,
            has_failed: false,
        }
    }

    /// Continues the scans and reads all disconnects. With a `reason`, open connections are recorded as ended.
    async fn step(&mut self, reason: Option<&'static str>) {
        let (shared, mut samples) = (Arc::clone(&self.shared), Vec::new());
        let _sampling = self.shared.presence.sampling.lock().await;
        for cursor in &mut self.cursors {
            // In this order, no connection is recorded before the end of the client's previous one.
            cursor.read_connected(&shared, &mut samples).await;
            cursor.read_disconnected(&shared, &mut samples).await;
        }
        for (_, sample) in &mut samples {
            sample.reason = sample.reason.or(reason);
        }
        let record = move || {
            shared
                .presence
                .record(samples, &shared.access.dynamic.users)
        };
        let recorded = tokio::task::spawn_blocking(record).await;
        if let Err(error) = recorded.map_err(io::Error::other).flatten()
            && !core::mem::replace(&mut self.has_failed, true)
        {
            warn!(code = "presence_not_stored", %error, "Could not store when devices were last seen");
        }
    }
}

impl Cursor {
    fn start_scan(&mut self) {
        (self.connected, self.scan_started) = (Some(0), Instant::now());
    }

    async fn read_connected(&mut self, shared: &Shared, samples: &mut Vec<(Box<str>, Activity)>) {
        if self.connected.is_none() && self.scan_started.elapsed() >= SCAN_INTERVAL {
            self.start_scan();
        }
        for _ in 0..PAGES_PER_STEP.div_ceil(shared.shards) {
            let Some(query) = self.connected.map(ActivityQuery::Connected) else {
                return;
            };
            let Some(page) = shared.activity(self.shard, query).await else {
                return;
            };
            samples.extend(page.rows);
            self.connected = page.has_more.then_some(page.next);
        }
    }

    async fn read_disconnected(
        &mut self,
        shared: &Shared,
        samples: &mut Vec<(Box<str>, Activity)>,
    ) {
        for _ in 0..UNREAD_DISCONNECTS_MAX / ADMIN_ROWS_MAX {
            let query = ActivityQuery::Disconnected(self.disconnected);
            let Some(page) = shared.activity(self.shard, query).await else {
                return;
            };
            samples.extend(page.rows);
            self.disconnected = page.next;
            if !page.has_more {
                return;
            }
        }
    }
}
