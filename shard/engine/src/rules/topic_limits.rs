//! The topics that a rule may republish to. The runner checks them while it still has the input for a dead letter.

use wire_message::TopicRef;

/// The broker's settings that decide whether a topic can be published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicLimits {
    /// The maximum length in bytes.
    pub bytes_max: u16,
    /// The maximum number of levels.
    pub levels_max: u16,
    /// Whether `$delayed/` is a prefix, and not an ordinary level.
    pub has_delayed: bool,
}

impl Default for TopicLimits {
    fn default() -> Self {
        Self {
            bytes_max: u16::MAX,
            levels_max: u16::MAX,
            has_delayed: false,
        }
    }
}

impl TopicLimits {
    /// Why a rule cannot publish to `topic`, or to what `rewrite` makes of it.
    #[inline]
    pub(super) fn refusal(
        self,
        topic: &str,
        rewrite: impl FnOnce(&str) -> Option<String>,
    ) -> Option<&'static str> {
        if !is_within(topic, self.bytes_max, self.levels_max) {
            return Some("the topic exceeds `mqtt.max_topic_length` or `mqtt.max_topic_levels`");
        }
        self.refusal_of_prefix(topic).or_else(|| {
            let target = split_delayed(topic).map_or(topic, |it| it.1.as_str());
            let rewritten = rewrite(target)?;
            let effective = [&topic[..topic.len() - target.len()], &rewritten].concat();
            if TopicRef::new(&effective).is_err() {
                return Some("the rewritten topic is invalid");
            }
            self.refusal_of_prefix(&effective)
        })
    }

    fn refusal_of_prefix(self, mut topic: &str) -> Option<&'static str> {
        if self.has_delayed && topic.starts_with("$delayed/") {
            let parts = split_delayed(topic).filter(|it| !it.1.as_str().starts_with("$delayed/"));
            let Some((_, target)) = parts else {
                return Some("the topic is not `$delayed/<seconds>/<topic>`");
            };
            topic = target.as_str();
        }
        topic
            .starts_with("$SYS/")
            .then_some("only the broker publishes below `$SYS/`")
    }
}

/// Whether a topic or filter is within these limits.
#[inline]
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
