//! `rewrite`: topic rewrite rules.

use crate::field::section;
use crate::value::RewriteAction;

section! {
    /// One rule.
    pub struct RewriteConfig {
        /// Operations that the rewrite rule applies to. `subscribe` includes unsubscribing.
        action: RewriteAction = "all",
        /// Topic filter that a topic must match. Required.
        source_topic: String = "",
        /// Regular expression that the topic must match; its capture groups are `$1`, `$2` and so on. Required.
        re: String = "",
        /// Rewritten topic; may contain capture groups, `${clientid}` and `${username}`. Required.
        dest_topic: String = "",
    }
}
