//! The metrics of extensions.

use broker_control::metrics::{Family, Kind, Sample};

use crate::{Extensions, ServerStatus};

const FAMILIES: [(&str, &str); 6] = [
    (
        "skein_plugin_calls_total",
        "Calls of a plugin's hooks and functions",
    ),
    (
        "skein_plugin_failures_total",
        "Calls of a plugin that trapped, exceeded a limit or gave an invalid answer",
    ),
    (
        "skein_plugin_counter_total",
        "A counter that a plugin's manifest declares",
    ),
    (
        "skein_exhook_up",
        "1 while an enabled ExHook server is connected",
    ),
    (
        "skein_exhook_calls_succeeded_total",
        "Calls that an ExHook server has answered",
    ),
    (
        "skein_exhook_calls_failed_total",
        "Calls of an ExHook server that failed, timed out or were dropped",
    ),
];

pub(crate) fn families(extensions: &Extensions) -> Vec<Family> {
    let mut families = FAMILIES.map(|(name, help)| Family {
        name: name.to_owned(),
        kind: if name.ends_with("_total") {
            Kind::Counter
        } else {
            Kind::Gauge
        },
        help: help.to_owned(),
        samples: Vec::new(),
    });
    let [calls, failures, own, up, succeeded, failed] = &mut families;
    for plugin in extensions.running() {
        let (settings, counts) = (plugin.settings(), plugin.counts());
        let label = ("plugin", settings.name.as_str());
        add(calls, &[label], counts.calls);
        add(failures, &[label], counts.failures);
        for (name, value) in settings.counters.iter().zip(counts.own) {
            add(own, &[label, ("counter", name)], value);
        }
    }
    for server in extensions.enabled_servers() {
        let label = ("server", server.settings.name.as_str());
        add(
            up,
            &[label],
            (server.status() == ServerStatus::Connected).into(),
        );
        for (hook, _, counts) in server.hooks() {
            add(succeeded, &[label, ("hook", hook)], counts.succeed);
            add(failed, &[label, ("hook", hook)], counts.failed);
        }
    }
    families
        .into_iter()
        .filter(|it| !it.samples.is_empty())
        .collect()
}

fn add(family: &mut Family, labels: &[(&'static str, &str)], value: u64) {
    let labels = labels
        .iter()
        .map(|(name, text)| (*name, (*text).to_owned()));
    family.samples.push(Sample {
        labels: labels.collect(),
        value: value.into(),
    });
}
