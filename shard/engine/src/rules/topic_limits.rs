//! The topics that a rule may republish to. The runner checks them while it still has the input for a dead letter.

use wire_message::TopicRef;

use super::sparkplug;

/// The broker's settings that decide whether a topic can be published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicLimits {
    /// The maximum length in bytes.
    pub bytes_max: u16,
    /// The maximum number of levels.
    pub levels_max: u16,
    /// Whether `$delayed/` is a prefix, and not an ordinary level.
    pub has_delayed: bool,
    /// Whether the topics of Sparkplug certificates are reserved.
    pub has_certificates: bool,
}

impl Default for TopicLimits {
    fn default() -> Self {
        Self {
            bytes_max: u16::MAX,
            levels_max: u16::MAX,
            has_delayed: false,
            has_certificates: false,
        }
    }
}

impl TopicLimits {
    /// Checks `topic` and what `rewrite` makes of it, and returns whether the message is delayed.
    ///
    /// # Errors
    ///
    /// Why a rule cannot publish to it.
    pub(super) fn check(
        self,
        topic: &str,
        rewrite: impl FnOnce(&str) -> Option<String>,
    ) -> Result<bool, &'static str> {
        if !is_within(topic, self.bytes_max, self.levels_max) {
            return Err("the topic exceeds `mqtt.max_topic_length` or `mqtt.max_topic_levels`");
        }
        let is_delayed = self.check_prefix(topic)?;
        let target = split_delayed(topic).map_or(topic, |it| it.1.as_str());
        let Some(rewritten) = rewrite(target) else {
            return Ok(is_delayed);
        };
        let effective = [&topic[..topic.len() - target.len()], &rewritten].concat();
        if TopicRef::new(&effective).is_err() {
            return Err("the rewritten topic is invalid");
        }
        self.check_prefix(&effective)
    }

    fn check_prefix(self, mut topic: &str) -> Result<bool, &'static str> {
        let is_delayed = self.has_delayed && topic.starts_with("$delayed/");
        if is_delayed {
            let parts = split_delayed(topic).filter(|it| !it.1.as_str().starts_with("$delayed/"));
            let (_, target) = parts.ok_or("the topic is not `$delayed/<seconds>/<topic>`")?;
            topic = target.as_str();
        }
        if topic.starts_with("$SYS/") {
            Err("only the broker publishes below `$SYS/`")
        } else if self.has_certificates && sparkplug::is_certificate(topic) {
            Err("only the broker publishes below `$sparkplug/certificates/`")
        } else {
            Ok(is_delayed)
        }
    }
}

/// Whether a topic or filter is within these limits.
pub(crate) fn is_within(text: &str, bytes_max: u16, levels_max: u16) -> bool {
    let levels_max = usize::from(levels_max);
    // Each level needs a byte, so short topics skip the count.
    let few_levels = text.len() < levels_max || text.split('/').count() <= levels_max;
    text.len() <= usize::from(bytes_max) && few_levels
}

/// The seconds and the topic in `$delayed/<seconds>/<topic>`.
pub(crate) fn split_delayed(text: &str) -> Option<(u64, TopicRef<'_>)> {
    let (delay, topic) = text.strip_prefix("$delayed/")?.split_once('/')?;
    Some((delay.parse().ok()?, TopicRef::new(topic).ok()?))
}
