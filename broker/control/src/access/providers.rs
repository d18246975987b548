//! Who is asked about clients, in this order, and what they have said.

mod rate_meter;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use broker_access::Purpose;

use crate::sync::locked;
use rate_meter::RateMeter;

pub use rate_meter::Rates;

/// What somebody has said about clients, or their wishes, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProviderStats {
    /// Yes.
    pub allowed: u64,
    /// No.
    pub denied: u64,
    /// Nothing: others were asked.
    pub unsure: u64,
}

#[derive(Debug)]
struct ProviderCounters {
    allowed: AtomicU64,
    denied: AtomicU64,
    unsure: AtomicU64,
    /// The start of the clock of the next.
    opened: Instant,
    meter: Mutex<RateMeter>,
}

impl Default for ProviderCounters {
    fn default() -> Self {
        Self {
            allowed: AtomicU64::default(),
            denied: AtomicU64::default(),
            unsure: AtomicU64::default(),
            opened: Instant::now(),
            meter: Mutex::default(),
        }
    }
}

/// Somebody who is asked, as the configuration has him.
#[derive(Clone, Debug)]
pub struct Provider {
    /// What he is asked for.
    pub purpose: Purpose,
    /// What scripts call him, such as `password_based:http`: of those who are asked for the same no other has it.
    pub id: Box<str>,
    /// The same for all of his kind.
    pub kind: Box<str>,
    /// Where he stands in the configuration: `authentication[0]`.
    pub key: Box<str>,
    /// Whether he is asked at all.
    pub is_enabled: bool,
    counters: Arc<ProviderCounters>,
}

/// All of them, in the order of the configuration.
#[derive(Clone, Debug, Default)]
pub struct Providers(Vec<Provider>);

impl Provider {
    /// What he has said. Rules that shards look into are not counted.
    #[must_use]
    pub fn stats(&self) -> ProviderStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ProviderStats {
            allowed: read(&self.counters.allowed),
            denied: read(&self.counters.denied),
            unsure: read(&self.counters.unsure),
        }
    }

    /// How often he has been asked in a second, with the same exception.
    #[must_use]
    pub fn rates(&self) -> Rates {
        let second = self.counters.opened.elapsed().as_secs();
        locked(&self.counters.meter).rates(second)
    }
}

impl Providers {
    /// Adds one who stands behind all others.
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

    /// Those who are asked for something.
    pub fn of(&self, purpose: Purpose) -> impl Iterator<Item = &Provider> {
        let all = self.0.iter();
        all.filter(move |provider| provider.purpose == purpose)
    }

    /// Has those go on counting who were there before.
    pub(crate) fn inherit(&mut self, former: &Self) {
        for provider in &mut self.0 {
            let mut known = former.of(provider.purpose);
            if let Some(known) = known.find(|known| known.id == provider.id) {
                provider.counters = Arc::clone(&known.counters);
            }
        }
    }

    /// Counts what somebody has said; `None`: nothing.
    pub(crate) fn note(&self, key: &str, is_allowed: Option<bool>) {
        let Some(provider) = self.0.iter().find(|provider| *provider.key == *key) else {
            return;
        };
        let counter = match is_allowed {
            Some(true) => &provider.counters.allowed,
            Some(false) => &provider.counters.denied,
            None => &provider.counters.unsure,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        let second = provider.counters.opened.elapsed().as_secs();
        locked(&provider.counters.meter).note(second);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_stays_goes_on_counting_wherever_he_stands() {
        let providers = |kinds: [&str; 3]| {
            let mut providers = Providers::default();
            for (place, kind) in kinds.into_iter().enumerate() {
                let key = format!("authentication[{place}]");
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
        before.note("authentication[0]", Some(true));
        before.note("authentication[2]", Some(true));
        before.note("authentication[3]", Some(true));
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
