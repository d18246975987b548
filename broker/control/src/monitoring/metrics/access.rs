//! Figures of clients that had to prove who they are, and of those who were asked about them.

use broker_access::Purpose;
use broker_backends::BackendFigures;
use shard_engine::Histogram;

use super::{Distribution, Families, Family, Kind, SampleValue};
use crate::access::Providers;
use crate::shards::Snapshot;

/// A figure of a backend: name, kind, meaning, and where it stands.
type BackendMetric = (&'static str, Kind, &'static str, fn(&BackendFigures) -> f64);

#[expect(
    clippy::cast_precision_loss,
    reason = "exact for a million questions a second in a hundred years"
)]
const BACKENDS: [BackendMetric; 6] = [
    (
        "skein_backend_up",
        Kind::Gauge,
        "1 if the backend is up, 0 while it is not responding",
        |figures| f64::from(u8::from(figures.is_up)),
    ),
    (
        "skein_backend_answered_total",
        Kind::Counter,
        "Requests that the backend answered",
        |figures| figures.answered as f64,
    ),
    (
        "skein_backend_failed_total",
        Kind::Counter,
        "Backend requests that timed out or got an invalid response",
        |figures| figures.failed as f64,
    ),
    (
        "skein_backend_remembered_total",
        Kind::Counter,
        "Backend requests served from the cache",
        |figures| figures.remembered as f64,
    ),
    (
        "skein_backend_unasked_total",
        Kind::Counter,
        "Backend requests skipped because the backend was down or too many were pending",
        |figures| figures.unasked as f64,
    ),
    (
        "skein_backend_seconds_total",
        Kind::Counter,
        "Total duration of backend requests",
        |figures| figures.time.as_secs_f64(),
    ),
];

pub(super) fn write(snapshot: &Snapshot, all: &mut Families) {
    let figures = &snapshot.auth_stats;
    let counters = [
        (
            "skein_authentication_allowed_total",
            "Clients that authenticated successfully",
            figures.allowed,
        ),
        (
            "skein_authentication_refused_total",
            "Clients refused for a wrong password or token, or as unknown",
            figures.refused,
        ),
        (
            "skein_authentication_delayed_total",
            "Clients refused without a check because of earlier failed logins",
            figures.delayed,
        ),
        (
            "skein_authentication_unanswered_total",
            "Clients whose credentials could not be checked in time",
            figures.unanswered,
        ),
    ];
    for (name, help, value) in counters {
        all.alone(name, Kind::Counter, help, value);
    }
    if snapshot.backends.is_empty() {
        return;
    }
    for (name, kind, help, figure) in BACKENDS {
        all.family(name, kind, help);
        for (backend, figures) in &snapshot.backends {
            all.sample(&[("backend", backend)], figure(figures));
        }
    }
    let help = "Duration of backend requests";
    all.family("skein_backend_question_seconds", Kind::Histogram, help);
    for (backend, figures) in &snapshot.backends {
        let count = figures.answered + figures.failed;
        let spread = Distribution::of(&figures.up_to(), count, figures.time, &Histogram::default());
        all.sample(&[("backend", backend)], SampleValue::Distribution(spread));
    }
}

/// What everybody has said who is asked about clients, but for rules that shards look into themselves.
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
        let asked = providers.of(purpose);
        let asked = asked.filter(|it| it.is_enabled && is_counted(&it.kind));
        let asked: Vec<_> = asked.collect();
        if asked.is_empty() {
            continue;
        }
        all.family(name, Kind::Counter, help);
        for provider in asked {
            let stats = provider.stats();
            for (answer, count) in [
                ("allow", stats.allowed),
                ("deny", stats.denied),
                ("nomatch", stats.unsure),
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
    fn whoever_is_asked_is_counted_by_his_name() {
        let mut providers = Providers::default();
        providers.add(Purpose::Authentication, "jwt", "authentication[0]", true);
        providers.add(
            Purpose::Authorization,
            "file",
            "authorization.sources[0]",
            true,
        );
        providers.note("authentication[0]", Some(false));
        let told = text(&of_providers(&providers));
        let line = "skein_authenticator_answers_total{id=\"jwt\",answer=\"deny\"} 1\n";
        assert!(told.contains(line), "{told}");
        assert!(!told.contains("source"), "{told}");
    }
}
