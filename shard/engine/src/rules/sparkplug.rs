//! Birth certificates of a Sparkplug Aware MQTT Server (Sparkplug 3.0, section 10.1.4).
//!
//! A certificate is a republication like a rule's. Only the topic decides: what precedes `spBv1.0` is taken for a mount
//! point and stays in front, so a birth gets the same certificate whoever publishes it.

use std::sync::Arc;

use shard_topics::FilterSet;
use wire_message::{MessageRef, PublisherId, Qos, TopicFilter, TopicRef};

use super::effects::Republication;
use crate::limits::SPARKPLUG_MOUNT_LEVELS_MAX;

const NAMESPACE: &str = "spBv1.0";
const CERTIFICATES: &str = "$sparkplug/certificates/";

/// The publisher of certificates. The IDs of clients are odd.
pub(crate) const PUBLISHER: PublisherId = PublisherId(6);

/// Whether a topic is among those of certificates, under any mount point.
pub(crate) fn is_certificate(topic: &str) -> bool {
    topic.contains(CERTIFICATES)
}

/// Filters that cover all births and certificates, which the fast path must decline.
pub(crate) fn filters() -> Arc<FilterSet> {
    let mut filters = FilterSet::default();
    for levels in 0..=SPARKPLUG_MOUNT_LEVELS_MAX {
        // The first level is a wildcard because a mount point need not end with a slash.
        for end in ["+/+/NBIRTH/+", "+/+/DBIRTH/+/+", "+/certificates/#"] {
            let text = "+/".repeat(levels) + end;
            let filter = TopicFilter::try_from(text.as_str()).expect("the filters are valid");
            filters.insert(filter.as_ref(), 0);
        }
    }
    Arc::new(filters)
}

/// The retained copy of an NBIRTH or DBIRTH; `None` for any other message.
pub(crate) fn certificate_of(birth: &MessageRef<'_>) -> Option<Republication> {
    // An empty payload is no birth, and would delete the certificate.
    let topic = certificate_topic(birth.topic.as_str()).filter(|_| !birth.payload.is_empty())?;
    let certificate = MessageRef {
        topic: TopicRef::new(&topic).ok()?,
        qos: birth.qos.min(Qos::AtLeastOnce),
        retain: true,
        publisher: PUBLISHER,
        ..*birth
    };
    Some(Republication {
        message: Arc::new(certificate.to_message()),
        origin: None,
        pending: None,
    })
}

fn certificate_topic(topic: &str) -> Option<String> {
    // From the end, so that a mount point's own levels are never taken for the birth's.
    let mut splits = topic
        .rmatch_indices(NAMESPACE)
        .filter(|(at, _)| topic[at + NAMESPACE.len()..].starts_with('/'))
        .map(|(at, _)| topic.split_at(at));
    let (mount, birth) = splits.find(|(_, rest)| is_birth(rest))?;
    let is_ordinary = !topic.starts_with('$')
        && !is_certificate(topic)
        && mount.matches('/').count() <= SPARKPLUG_MOUNT_LEVELS_MAX;
    is_ordinary.then(|| [mount, CERTIFICATES, birth].concat())
}

fn is_birth(topic: &str) -> bool {
    let mut levels = topic.splitn(6, '/');
    matches!(
        (levels.nth(2), levels.count()),
        (Some("NBIRTH"), 1) | (Some("DBIRTH"), 2)
    ) && !topic.split('/').any(str::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_stays_under_the_mount_point_and_off_the_fast_path() {
        for mount in ["", "a/", "a-", "spBv1.0/", "1/2/3/4/5/6/7/8/"] {
            for birth in ["spBv1.0/g/NBIRTH/n", "spBv1.0/spBv1.0/DBIRTH/n/d"] {
                let topic = format!("{mount}{birth}");
                let certificate = format!("{mount}$sparkplug/certificates/{birth}");
                assert_eq!(certificate_topic(&topic).as_ref(), Some(&certificate));
                assert_eq!(certificate_topic(&certificate), None);
                for text in [topic, certificate] {
                    let topic = TopicRef::new(&text).expect("valid");
                    assert!(topic.is_dollar() || filters().matches(topic), "{text}");
                }
            }
        }
    }

    #[test]
    fn other_topics_have_no_certificate() {
        for topic in [
            "spBv1.0/g/NDATA/n",
            "spBv1.0/g/NBIRTH",
            "spBv1.0/g/NBIRTH/n/d",
            "spBv1.0/g/DBIRTH/n",
            "spBv1.0/g/DBIRTH/n/d/e",
            "spBv1.0//NBIRTH/n",
            "spBv1.01/g/NBIRTH/n",
            "$SYS/brokers/b/clients/spBv1.0/g/NBIRTH/connected",
        ] {
            assert_eq!(certificate_topic(topic), None, "{topic}");
        }
    }
}
