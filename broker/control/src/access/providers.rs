//! The configured authenticators and ACL sources, with their counters.

mod rate_meter;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use broker_access::Purpose;

use crate::sync::locked;
use rate_meter::RateMeter;

pub use rate_meter::Rates;

/// The results of one provider since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProviderStats {
    /// Requests allowed.
    pub allowed: u64,
    /// Requests denied.
    pub denied: u64,
    /// Requests passed on to the next provider.
    pub no_match: u64,
}

#[derive(Debug)]
struct ProviderCounters {
    allowed: AtomicU64,
    denied: AtomicU64,
    no_match: AtomicU64,
    /// The origin of the rate meter's clock.
    started: Instant,
    meter: Mutex<RateMeter>,
}

impl Default for ProviderCounters {
    fn default() -> Self {
        Self {
            allowed: AtomicU64::default(),
            denied: AtomicU64::default(),
            no_match: AtomicU64::default(),
            started: Instant::now(),
            meter: Mutex::default(),
        }
    }
}

/// A configured authenticator or ACL source.
#[derive(Clone, Debug)]
pub struct Provider {
    /// Whether it authenticates or authorizes.
    pub purpose: Purpose,
    /// Its ID in the API, such as `password_based:http`. Unique among providers with the same purpose.
    pub id: Box<str>,
    /// Its type: the ID without a numeric suffix.
    pub kind: Box<str>,
    /// Its configuration key, such as `authentication[0]`.
    pub key: Box<str>,
    /// Whether it is enabled.
    pub is_enabled: bool,
    counters: Arc<ProviderCounters>,
}

/// All providers, in configuration order.
#[derive(Clone, Debug, Default)]
pub struct Providers(Vec<Provider>);

impl Provider {
    /// The result counters. Rules that shards evaluate locally are not counted.
    #[must_use]
    pub fn stats(&self) -> ProviderStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ProviderStats {
            allowed: read(&self.counters.allowed),
            denied: read(&self.counters.denied),
            no_match: read(&self.counters.no_match),
        }
    }

    /// The request rates. Rules that shards evaluate locally are not counted.
    #[must_use]
    pub fn rates(&self) -> Rates {
        let second = self.counters.started.elapsed().as_secs();
        locked(&self.counters.meter).rates(second)
    }
}

impl Providers {
    /// Appends a provider.
    pub fn add(&mut self, purpose: Purpose, kind: &str, key: &str, is_enabled: bool) {
        let same = |other: &&Provider| other.purpose == purpose && *other.kind == *kind;
        let id = match self.0.iter().filter(same).count() {
            0 => kind.to_owned(),
            before => format!("{kind}:{}", before + 1),
        };
        self.0.push(Provider {
            purpose,
            id: id.into(),
            kind: kind.into(),
            key: key.into(),
            is_enabled,
            counters: Arc::default(),
        });
    }

    /// The providers with this purpose.
    pub fn of(&self, purpose: Purpose) -> impl Iterator<Item = &Provider> {
        let all = self.0.iter();
        all.filter(move |provider| provider.purpose == purpose)
    }

    /// Takes over the counters of the previous providers with the same purpose and ID.
    pub(crate) fn inherit(&mut self, previous: &Self) {
        for provider in &mut self.0 {
            let mut old = previous.of(provider.purpose);
            if let Some(old) = old.find(|old| old.id == provider.id) {
                provider.counters = Arc::clone(&old.counters);
            }
        }
    }

    /// Counts a result of the provider at the configuration key `key`; `None` means no match.
    pub(crate) fn record(&self, key: &str, is_allowed: Option<bool>) {
        let Some(provider) = self.0.iter().find(|provider| *provider.key == *key) else {
            return;
        };
        let counter = match is_allowed {
            Some(true) => &provider.counters.allowed,
            Some(false) => &provider.counters.denied,
            None => &provider.counters.no_match,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        let second = provider.counters.started.elapsed().as_secs();
        locked(&provider.counters.meter).record(second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_survive_a_reordering_of_providers() {
        let providers = |kinds: [&str; 3]| {
            let mut providers = Providers::default();
            for (index, kind) in kinds.into_iter().enumerate() {
                let key = format!("authentication[{index}]");
                providers.add(Purpose::Authentication, kind, &key, true);
            }
            providers
        };
        let stats = |providers: &Providers| {
            let all = providers.of(Purpose::Authentication);
            all.map(|one| format!("{} {}", one.id, one.stats().allowed))
                .collect::<Vec<_>>()
        };
        let before = providers(["jwt", "http", "http"]);
        before.record("authentication[0]", Some(true));
        before.record("authentication[2]", Some(true));
        before.record("authentication[3]", Some(true));
        let mut after = providers(["http", "http", "jwt"]);
        assert_eq!(stats(&after), ["http 0", "http:2 0", "jwt 0"]);
        after.inherit(&before);
        assert_eq!(stats(&after), ["http 0", "http:2 1", "jwt 1"]);
        let rates = after.of(Purpose::Authentication).map(Provider::rates);
        let highest: Vec<_> = rates.map(|rates| rates.highest).collect();
        assert_eq!(highest, [0, 1, 1]);
        assert_eq!(after.of(Purpose::Authorization).count(), 0);
    }
}
