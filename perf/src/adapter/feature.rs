//! Optional broker features that scenarios require.

use serde::Deserialize;

/// An optional feature.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Feature {
    /// Thousands of clients that connect at once, all of them within a minute.
    Crowds,
    /// MQTT 5.0.
    Mqtt5,
    /// QoS 2.
    Qos2,
    /// Retained messages.
    Retained,
    /// Sessions that outlive their connection.
    Sessions,
    /// `$share/` subscriptions.
    Shared,
}

/// A feature that a broker lacks.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Unsupported {
    pub(crate) feature: Feature,
    /// The first version that has it, if any does.
    pub(crate) before: Option<String>,
    /// What happens instead, in a few words.
    pub(crate) reason: String,
}

impl Unsupported {
    /// Whether this version lacks it. A version that is not known counts as old.
    pub(crate) fn applies_to(&self, version: &str) -> bool {
        match &self.before {
            None => true,
            Some(first) => numbers(version) < numbers(first),
        }
    }
}

/// The numbers of a version, for comparing.
fn numbers(version: &str) -> Vec<u64> {
    let parts = version.split(|c: char| !c.is_ascii_digit());
    parts.filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_unsupported_before_its_first_version() {
        let unsupported = |before: Option<&str>| Unsupported {
            feature: Feature::Qos2,
            before: before.map(str::to_owned),
            reason: String::new(),
        };
        let since = unsupported(Some("2.10.0"));
        assert!(since.applies_to("2.9.10"));
        assert!(!since.applies_to("2.10.0") && !since.applies_to("v2.11.1-rc"));
        assert!(since.applies_to("unknown"));
        assert!(unsupported(None).applies_to("99.0"));
    }
}
