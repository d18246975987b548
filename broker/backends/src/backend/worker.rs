//! The workers of a backend: one task per connection.
//!
//! The tasks share a thread, so that one wake-up serves all requests and responses that are ready, and a burst of logins
//! does not fill the run queues with threads that compete with the shards.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use broker_access::{Answer, Request};
use shard_uring::{Slice, allow_preemption, run_at_low_priority};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Shared, health, locked};
use crate::client::{self, BackendClient};
use crate::failure::Failure;
use crate::runtime;

/// Workers on one thread. Full: a larger pool gets another thread.
const WORKERS_PER_THREAD_MAX: usize = 32;

impl Shared {
    /// Starts the workers, without connecting yet.
    pub(super) fn start_workers(self: &Arc<Self>) -> io::Result<()> {
        let (settings, pool_size) = (&self.settings, self.settings.pool_size.get());
        for (number, started) in (0..pool_size).step_by(WORKERS_PER_THREAD_MAX).enumerate() {
            let count = (pool_size - started).min(WORKERS_PER_THREAD_MAX);
            let clients = client::pool(settings, count)?;
            let (runtime, mut workers) = (runtime::build()?, JoinSet::new());
            for client in clients {
                workers.spawn_on(Arc::clone(self).run_worker(client), runtime.handle());
            }
            // Only authorization backends cache denials. Publishes wait for those backends, so their threads keep
            // the normal scheduling policy.
            let is_for_logins = !settings.caches_denials;
            std::thread::Builder::new()
                .name(format!("backend-{number}"))
                .spawn(move || {
                    if is_for_logins {
                        // If this is not permitted, the thread may preempt a shard.
                        _ = run_at_low_priority(Slice::Long);
                    }
                    runtime.block_on(workers.join_all());
                })?;
        }
        Ok(())
    }

    /// Serves the queue until the backend is dropped, and runs health checks while idle.
    async fn run_worker(self: Arc<Self>, mut client: Box<dyn BackendClient>) {
        loop {
            // The caller has its answer by now. Waiting here keeps the server's sessions within the pool size.
            client.cancel().await;
            allow_preemption();
            // One idle worker waits on the queue; the others wait for its lock.
            let next = {
                let mut receiver = self.receiver.lock().await;
                let idle_timeout = self.breaker().check_after(self.now());
                timeout(idle_timeout, receiver.recv()).await
            };
            let (job, key) = match next {
                Ok(Some(next)) => next,
                Err(_) => {
                    self.check_health(&mut *client).await;
                    continue;
                }
                Ok(None) => return,
            };
            // An identical request may have completed while this one was queued.
            if let Some(answer) = self.cached(&job.request, key) {
                self.counters.record_cache_hit();
                (job.callback)(Some(answer));
                continue;
            }
            let cache_generation = self.cache_generation.load(Ordering::Relaxed);
            let mut answer = self.execute(&job.request, job.deadline, &mut *client).await;
            if let (Request::Keys(_, is_refetch), Some(Answer::Keys(keys))) =
                (&job.request, &mut answer)
            {
                let (name, fetched) = (&self.settings.name, Arc::clone(keys));
                *keys = locked(&self.keys).update(name, key, fetched, *is_refetch);
            }
            if let Some(answer) = &answer {
                self.cache_answer(key, answer, cache_generation);
            }
            (job.callback)(answer.or_else(|| self.stale_keys(&job.request, key)));
        }
    }

    async fn execute(
        &self,
        request: &Request,
        deadline: Instant,
        client: &mut dyn BackendClient,
    ) -> Option<Answer> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() || !self.breaker().permits(self.now()) {
            self.counters.record_skipped();
            return None;
        }
        let started = Instant::now();
        let answer = client
            .send(Some(request), remaining.min(self.settings.timeout))
            .await;
        self.counters.record_sent(started.elapsed(), answer.is_ok());
        match answer {
            Ok(answer) => {
                self.record_outcome(None);
                locked(&self.health).request_error = None;
                Some(answer)
            }
            Err(failure) if failure.is_request_error() => {
                self.record_outcome(None);
                locked(&self.health).request_error = Some(health::message(&failure));
                self.warn_unusable(&failure);
                Some(Answer::Unusable(health::denial_cause(&failure)))
            }
            // The caller's deadline cut the timeout short, so this does not count against the server.
            Err(Failure::Timeout) if remaining < self.settings.timeout => None,
            Err(failure) => {
                self.record_outcome(Some(&failure));
                None
            }
        }
    }
}
