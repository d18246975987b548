//! Metrics of authentication, backends and ACL sources.

use broker_access::Purpose;
use broker_backends::BackendMetrics;
use shard_engine::Histogram;

use super::{Distribution, Families, Family, Kind, SampleValue};
use crate::access::Providers;
use crate::shards::Snapshot;

/// The name, kind, help text and accessor of a backend metric.
type BackendMetric = (&'static str, Kind, &'static str, fn(&BackendMetrics) -> f64);

#[expect(
    clippy::cast_precision_loss,
    reason = "exact for a century at a million requests per second"
)]
const BACKENDS: [BackendMetric; 6] = [
    (
        "skein_backend_up",
        Kind::Gauge,
        "1 if the backend is up, 0 while it is not responding",
        |metrics| f64::from(u8::from(metrics.is_up)),
    ),
    (
        "skein_backend_answered_total",
        Kind::Counter,
        "Requests that the backend answered",
        |metrics| metrics.answered as f64,
    ),
    (
        "skein_backend_failed_total",
        Kind::Counter,
        "Backend requests that timed out or got an invalid response",
        |metrics| metrics.failed as f64,
    ),
    (
        "skein_backend_remembered_total",
        Kind::Counter,
        "Backend requests served from the cache",
        |metrics| metrics.cache_hits as f64,
    ),
    (
        "skein_backend_unasked_total",
        Kind::Counter,
        "Backend requests skipped because the backend was down or too many were pending",
        |metrics| metrics.skipped as f64,
    ),
    (
        "skein_backend_seconds_total",
        Kind::Counter,
        "Total duration of backend requests",
        |metrics| metrics.time.as_secs_f64(),
    ),
];

pub(super) fn write(snapshot: &Snapshot, all: &mut Families) {
    let metrics = &snapshot.auth_stats;
    let counters = [
        (
            "skein_authentication_allowed_total",
            "Clients that authenticated successfully",
            metrics.allowed,
        ),
        (
            "skein_authentication_refused_total",
            "Clients refused for a wrong password or token, or as unknown",
            metrics.refused,
        ),
        (
            "skein_authentication_delayed_total",
            "Clients refused without a check because of earlier failed logins",
            metrics.delayed,
        ),
        (
            "skein_authentication_unanswered_total",
            "Clients whose credentials could not be checked in time",
            metrics.unanswered,
        ),
        (
            "skein_authentication_hashes_total",
            "Password checks that computed a slow hash, because the result was not cached",
            metrics.hashed,
        ),
    ];
    for (name, help, value) in counters {
        all.single(name, Kind::Counter, help, value);
    }
    if snapshot.backends.is_empty() {
        return;
    }
    for (name, kind, help, value) in BACKENDS {
        all.family(name, kind, help);
        for (backend, metrics) in &snapshot.backends {
            all.sample(&[("backend", backend)], value(metrics));
        }
    }
    let help = "Duration of backend requests";
    all.family("skein_backend_question_seconds", Kind::Histogram, help);
    for (backend, metrics) in &snapshot.backends {
        let count = metrics.answered + metrics.failed;
        let distribution =
            Distribution::of(&metrics.up_to(), count, metrics.time, &Histogram::default());
        all.sample(
            &[("backend", backend)],
            SampleValue::Distribution(distribution),
        );
    }
}

/// The result counters of each provider, except the ACL sources that shards evaluate locally.
#[must_use]
pub fn of_providers(providers: &Providers) -> Vec<Family> {
    let mut all = Families::default();
    for (purpose, name, help) in [
        (
            Purpose::Authentication,
            "skein_authenticator_answers_total",
            "Results of each authenticator",
        ),
        (
            Purpose::Authorization,
            "skein_authorization_source_answers_total",
            "Results of each ACL source",
        ),
    ] {
        let is_counted = |kind: &str| {
            purpose == Purpose::Authentication || !["built_in_database", "file"].contains(&kind)
        };
        let counted = providers.of(purpose);
        let counted = counted.filter(|it| it.is_enabled && is_counted(&it.kind));
        let counted: Vec<_> = counted.collect();
        if counted.is_empty() {
            continue;
        }
        all.family(name, Kind::Counter, help);
        for provider in counted {
            let stats = provider.stats();
            for (answer, count) in [
                ("allow", stats.allowed),
                ("deny", stats.denied),
                ("nomatch", stats.no_match),
            ] {
                all.sample(&[("id", &provider.id), ("answer", answer)], count);
            }
        }
    }
    all.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::metrics::text;

    #[test]
    fn provider_results_are_labelled_by_id() {
        let mut providers = Providers::default();
        providers.add(Purpose::Authentication, "jwt", "authentication[0]", true);
        providers.add(
            Purpose::Authorization,
            "file",
            "authorization.sources[0]",
            true,
        );
        providers.record("authentication[0]", Some(false));
        let page = text(&of_providers(&providers));
        let line = "skein_authenticator_answers_total{id=\"jwt\",answer=\"deny\"} 1\n";
        assert!(page.contains(line), "{page}");
        assert!(!page.contains("source"), "{page}");
    }
}
