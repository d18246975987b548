//! A backend: its workers, request queue, response cache and circuit breaker.

mod health;
mod worker;

use core::fmt;
use core::num::NonZeroUsize;
use core::time::Duration;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use broker_access::{Answer, Breaker, Request, SqlTemplate};
use ring::rand::{self, SystemRandom};
use shard_table::Recent;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tracing::{info, warn};
use wire_message::Seed;

use crate::failure::Failure;
use crate::jwks::Jwks;
use crate::metrics::Counters;
use crate::service::Service;

pub use self::health::BackendHealth;
pub use crate::metrics::BackendMetrics;

/// Capacity of the request queue. Full: further requests complete without an answer.
const QUEUED_MAX: usize = 16_384;

/// Permits for callers that can wait before they submit a request. Less than [`QUEUED_MAX`], so that a burst of such
/// callers does not overflow the queue.
const PERMITS_MAX: usize = 1024;

/// Minimum time between warnings about unusable responses, which clients may be able to trigger.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The settings of one backend.
#[derive(Clone, Debug)]
pub struct BackendSettings {
    /// Name in logs and metrics.
    pub name: Box<str>,
    /// Maximum number of concurrent requests.
    pub pool_size: NonZeroUsize,
    /// Request timeout.
    pub timeout: Duration,
    /// Maximum number of cached answers.
    pub cache_max: usize,
    /// Lifetime of a cached answer; zero disables the cache. Grants with an expiry time are never cached.
    pub cache_ttl: Duration,
    /// Whether `Deny` and `Ignore` answers are cached too.
    pub caches_denials: bool,
    /// The protocol and address of a backend.
    pub service: Service,
    /// The query of an SQL database, whose columns [`Backend::probe`] checks.
    pub sql_query: Option<SqlTemplate>,
}

/// Receives the answer to a request, or `None` if there is none.
///
/// It is called exactly once, possibly before [`Backend::submit`] returns, and must not block.
pub type Callback = Box<dyn FnOnce(Option<Answer>) + Send>;

/// A request with its deadline and completion callback.
pub struct BackendRequest {
    /// The request to send.
    pub request: Request,
    /// The time after which the caller has no use for the answer.
    pub deadline: Instant,
    /// Receives the result.
    pub callback: Callback,
}

/// A permit to submit one request; see [`Backend::acquire_permit`].
#[derive(Debug, Default)]
pub struct Permit {
    _permit: Option<OwnedSemaphorePermit>,
}

/// A client for one external authentication or authorization server.
pub struct Backend {
    queue: mpsc::Sender<Queued>,
    /// Per backend, so that a slow one does not hold up requests to the others.
    permits: Arc<Semaphore>,
    shared: Arc<Shared>,
}

/// A queued request and its cache key.
type Queued = (BackendRequest, [u8; 32]);

/// State shared by the workers.
struct Shared {
    settings: BackendSettings,
    receiver: tokio::sync::Mutex<mpsc::Receiver<Queued>>,
    /// Answers with their arrival times, by request digest.
    cache: Mutex<Recent<[u8; 32], (Instant, Answer)>>,
    /// Incremented when the cache is cleared, so that answers then in flight are not cached.
    cache_generation: AtomicU64,
    /// The last key set, if the backend is a JWKS endpoint.
    keys: Mutex<Jwks>,
    breaker: Mutex<Breaker>,
    health: Mutex<BackendHealth>,
    /// Held by the worker that runs a health check.
    health_check_lock: tokio::sync::Mutex<()>,
    /// When an unusable response was last logged.
    warned_at: Mutex<Option<Instant>>,
    /// The start of the breaker's clock.
    opened: Instant,
    counters: Counters,
}

impl Backend {
    /// Starts the workers, without connecting yet.
    ///
    /// # Errors
    ///
    /// If a thread cannot be started or the system's random number generator fails.
    pub fn open(settings: BackendSettings) -> io::Result<Self> {
        let (queue, receiver) = mpsc::channel(QUEUED_MAX);
        let secret = rand::generate::<[u8; 8]>(&SystemRandom::new());
        let secret =
            secret.map_err(|_| io::Error::other("the system's random number generator failed"))?;
        let seed = Seed(u64::from_ne_bytes(secret.expose()));
        let shared = Arc::new(Shared {
            receiver: receiver.into(),
            warned_at: Mutex::default(),
            keys: Mutex::default(),
            cache: Mutex::new(Recent::new(settings.cache_max, seed)),
            breaker: Mutex::default(),
            health: Mutex::default(),
            cache_generation: AtomicU64::default(),
            health_check_lock: tokio::sync::Mutex::default(),
            opened: Instant::now(),
            counters: Counters::default(),
            settings,
        });
        shared.start_workers()?;
        let permits = Arc::new(Semaphore::new(PERMITS_MAX));
        Ok(Self {
            queue,
            permits,
            shared,
        })
    }

    /// Completes a request from the cache or queues it. Never blocks.
    pub fn submit(&self, job: BackendRequest) {
        let key = job.request.digest();
        if let Some(answer) = self.shared.cached(&job.request, key) {
            self.shared.counters.record_cache_hit();
            return (job.callback)(Some(answer));
        }
        if self.shared.breaker().is_blocking(self.shared.now()) {
            return self.shared.skip(job, key);
        }
        if let Err(error) = self.queue.try_send((job, key)) {
            self.shared.skip(error.into_inner().0, key);
        }
    }

    /// Copies the JWKS keys of `previous`, as a fallback while the endpoint is down. Does nothing if the TLS settings
    /// differ.
    pub fn inherit_keys(&self, previous: &Self) {
        let services = (
            &self.shared.settings.service,
            &previous.shared.settings.service,
        );
        if let (Service::Http(server), Service::Http(before)) = services
            && server.trust == before.trust
        {
            let known = locked(&previous.shared.keys).clone();
            *locked(&self.shared.keys) = known;
        }
    }

    /// Clears the cache if this is an authorization backend.
    pub fn clear_acl_cache(&self) {
        // Only authorization backends cache denials.
        if self.shared.settings.caches_denials {
            let mut cache = locked(&self.shared.cache);
            self.shared.cache_generation.fetch_add(1, Ordering::Relaxed);
            cache.clear();
        }
    }

    /// Waits for a permit. The caller holds it until its request completes.
    pub async fn acquire_permit(&self) -> Permit {
        // The semaphore is never closed.
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
        Permit { _permit: permit }
    }

    /// The name in logs and metrics.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.settings.name
    }

    /// A snapshot of the request counters and the health state.
    #[must_use]
    pub fn metrics(&self) -> BackendMetrics {
        self.shared
            .counters
            .metrics(!self.shared.breaker().is_open())
    }
}

impl Shared {
    /// Completes a request without sending it. A JWKS request gets the last known keys.
    fn skip(&self, job: BackendRequest, key: [u8; 32]) {
        self.counters.record_skipped();
        (job.callback)(self.stale_keys(&job.request, key));
    }

    /// Reports an outcome to the circuit breaker, and logs when it opens or closes.
    fn record_outcome(&self, failure: Option<&Failure>) {
        self.update_breaker(failure, Breaker::record);
    }

    fn update_breaker(
        &self,
        failure: Option<&Failure>,
        update: fn(&mut Breaker, bool, wire_message::Instant),
    ) {
        let (before, after) = {
            let mut breaker = self.breaker();
            let before = breaker.is_open();
            update(&mut breaker, failure.is_none(), self.now());
            locked(&self.health).record(failure, breaker.is_open());
            (before, breaker.is_open())
        };
        let backend = &*self.settings.name;
        match failure {
            Some(reason) if after && !before => {
                warn!(code = "backend_down", backend, %reason, "A backend does not answer; requests to it are reduced");
            }
            None if before && !after => {
                info!(code = "backend_up", backend, "A backend has recovered");
            }
            Some(_) | None => {}
        }
    }

    /// Logs an unusable response, at most once per [`WARNING_INTERVAL`].
    fn warn_unusable(&self, reason: &Failure) {
        let mut warned_at = locked(&self.warned_at);
        if warned_at.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            let backend = &*self.settings.name;
            warn!(code = "backend_unusable", backend, %reason, "A backend's response is unusable, so a client is refused");
        }
    }

    fn cached(&self, request: &Request, key: [u8; 32]) -> Option<Answer> {
        if matches!(request, Request::Keys(_, true)) && locked(&self.keys).may_refetch() {
            return None;
        }
        let mut cache = locked(&self.cache);
        let (cached_at, answer) = cache.find(key)?;
        (cached_at.elapsed() < self.settings.cache_ttl).then(|| answer.clone())
    }

    /// The fallback for a JWKS request: stale keys are better than none.
    fn stale_keys(&self, request: &Request, key: [u8; 32]) -> Option<Answer> {
        if !matches!(request, Request::Keys(..)) {
            return None;
        }
        locked(&self.keys).known(key).map(Answer::Keys)
    }

    /// Caches an answer if it is cacheable. `cache_generation` is the value from before the request was sent.
    fn cache_answer(&self, key: [u8; 32], answer: &Answer, cache_generation: u64) {
        let is_cacheable = match answer {
            Answer::Allow(grant) | Answer::ScramVerifier(_, grant) => grant.expires_at.is_none(),
            Answer::Keys(_) | Answer::Rules(_) | Answer::User(_) => true,
            Answer::Deny | Answer::Ignore => self.settings.caches_denials,
            Answer::ClientError(_) | Answer::Unusable(_) => false,
        };
        if is_cacheable && !self.settings.cache_ttl.is_zero() {
            let mut cache = locked(&self.cache);
            if self.cache_generation.load(Ordering::Relaxed) == cache_generation {
                cache.insert(key, (Instant::now(), answer.clone()));
            }
        }
    }

    fn breaker(&self) -> MutexGuard<'_, Breaker> {
        locked(&self.breaker)
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.opened.elapsed()
    }
}

/// Locks `mutex` and ignores poisoning: the guarded values are always consistent.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut backend = f.debug_struct("Backend");
        backend.field("settings", &self.shared.settings);
        backend.finish_non_exhaustive()
    }
}
