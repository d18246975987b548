//! The set of configured backends.

use broker_access::BackendId;

use crate::backend::{Backend, BackendMetrics, BackendRequest, Permit};

/// All backends, indexed by [`BackendId`]. When it is dropped, their threads complete the queued requests and exit.
#[derive(Debug, Default)]
pub struct Backends(pub Vec<Backend>);

impl Backends {
    /// Calls [`Backend::submit`]. A request to an unknown backend completes without an answer.
    pub fn submit(&self, backend: BackendId, job: BackendRequest) {
        match self.0.get(backend.0) {
            Some(backend) => backend.submit(job),
            None => (job.callback)(None),
        }
    }

    /// Calls [`Backend::acquire_permit`]. Returns at once for an unknown backend.
    pub async fn acquire_permit(&self, backend: BackendId) -> Permit {
        match self.0.get(backend.0) {
            Some(backend) => backend.acquire_permit().await,
            None => Permit::default(),
        }
    }

    /// Copies JWKS keys from backend `other` of `previous`; see [`Backend::inherit_keys`].
    pub fn inherit_keys(&self, backend: BackendId, previous: &Self, other: BackendId) {
        if let (Some(backend), Some(other)) = (self.0.get(backend.0), previous.0.get(other.0)) {
            backend.inherit_keys(other);
        }
    }

    /// A backend's name in logs and metrics.
    #[must_use]
    pub fn name(&self, backend: BackendId) -> Option<&str> {
        self.0.get(backend.0).map(Backend::name)
    }

    /// The backend with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Backend> {
        self.0.iter().find(|backend| backend.name() == name)
    }

    /// The name and metrics of each backend.
    pub fn metrics(&self) -> impl Iterator<Item = (&str, BackendMetrics)> {
        let backends = self.0.iter();
        backends.map(|backend| (backend.name(), backend.metrics()))
    }
}
