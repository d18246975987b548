//! Where a translated rule behaves differently in Skein than in the broker that it comes from.

use crate::acl::pattern::{Level, Pattern};
use crate::acl::rule::{AclRule, Condition, Effect};

const DENY_BY_NAME: &str = "this rule denies only authenticated users: a client that merely sends \
    the user name is not denied. Authenticate user names, for JWT with `verify_claims`";
pub(super) const ALLOW_BY_NAME: &str = "here and in all other rules, a user name counts only after \
    authentication: a client that merely sends one is anonymous. Authenticate user names, for JWT \
    with `verify_claims`, or use `${clientid}`";
const DENY_OVERLAP: &str = "a wildcard subscription that overlaps these topics (such as `#`) is \
    refused as a whole";
const DENY_PLACEHOLDER: &str = "for a client that has no usable value for the placeholder, this \
    rule denies every topic from that level on";
const ALLOW_WIDER: &str = "a subscription wider than this topic (such as `#`) is refused, where \
    Mosquitto accepts it and delivers the permitted messages";
const ALLOW_LAST_PLUS: &str = "a subscription with `#` in place of the last `+` is not covered by \
    this rule, although EMQX may accept it";

/// The warnings that do not apply to filtered subscriptions.
pub(super) const WIDE_SUBSCRIPTIONS: [&str; 2] = [DENY_OVERLAP, ALLOW_WIDER];
/// The warnings that do not apply if every user name is authenticated.
pub(super) const UNAUTHENTICATED_NAMES: [&str; 2] = [DENY_BY_NAME, ALLOW_BY_NAME];

/// The broker whose rules are translated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Emqx,
    Mosquitto,
}

/// The warnings about one rule.
pub(super) fn warnings(rule: &AclRule, origin: Origin) -> impl Iterator<Item = &'static str> {
    let is_by_name = |it: &Condition| matches!(it, Condition::User(_) | Condition::Anonymous);
    let by_name = rule.conditions.iter().any(is_by_name);
    let by_user = rule
        .conditions
        .iter()
        .any(|it| matches!(it, Condition::User(_)));
    let any_filter = |test: fn(&[Level]) -> bool| {
        let mut topics = rule.topics.iter();
        topics.any(|topic| matches!(topic, Pattern::Filter(levels) if test(levels)))
    };
    let has_placeholder =
        any_filter(|levels| levels.iter().any(|it| matches!(it, Level::Placeholder(..))));
    let has_wider_filter = rule.actions.subscribe && any_filter(|levels| !is_widest(levels));
    let ends_with_plus = rule.actions.subscribe
        && any_filter(|levels| levels.last() == Some(&Level::SingleWildcard));
    let denies = rule.effect == Effect::Deny;
    let differences = [
        (denies && by_user, DENY_BY_NAME),
        (denies && has_wider_filter, DENY_OVERLAP),
        (denies && has_placeholder, DENY_PLACEHOLDER),
        (by_name && !(denies && by_user), ALLOW_BY_NAME),
        (
            !denies && origin == Origin::Mosquitto && has_wider_filter,
            ALLOW_WIDER,
        ),
        (
            !denies && origin == Origin::Emqx && ends_with_plus,
            ALLOW_LAST_PLUS,
        ),
    ];
    let differences = differences.into_iter();
    differences.filter_map(|(applies, warning)| applies.then_some(warning))
}

/// Whether every filter that overlaps this one lies within it: `#` and `$SYS/#`.
fn is_widest(levels: &[Level]) -> bool {
    matches!(levels, [Level::MultiWildcard])
        || matches!(levels, [Level::Literal(first), Level::MultiWildcard] if first.starts_with('$'))
}
