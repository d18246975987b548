//! Topic rewrite rules.

use regex::{Captures, Regex};
use wire_message::{TopicFilter, TopicRef};

/// What a rewrite rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteAction {
    /// PUBLISH, SUBSCRIBE and UNSUBSCRIBE.
    All,
    /// PUBLISH.
    Publish,
    /// SUBSCRIBE and UNSUBSCRIBE.
    Subscribe,
}

/// A topic rewrite rule.
#[derive(Clone, Debug)]
pub struct RewriteRule {
    /// What it applies to.
    pub action: RewriteAction,
    /// Topics (or filters, read as text) that it applies to.
    pub source: TopicFilter,
    /// Must match the topic; its groups are `$1` and on in `destination`.
    pub pattern: Regex,
    /// The new topic, with `$1` and on, `${clientid}` and `${username}`.
    pub destination: Box<str>,
}

/// The tenant that a topic, filter or mount point lies below, if tenants are isolated.
pub(crate) fn tenant_of(topic: &str) -> Option<&str> {
    Some(topic.strip_prefix("tenants/")?.split_once('/')?.0)
}

/// Rewrites the topic of a message without a client. As for a tenant's own clients, rules apply below the tenant's prefix.
pub(crate) fn rewrite_mounted(
    (rules, has_tenants): (&[RewriteRule], bool),
    topic: &str,
    client: &str,
) -> Option<String> {
    let tenant = has_tenants.then(|| tenant_of(topic)).flatten();
    let (mount, rest) = topic.split_at(tenant.map_or(0, |it| "tenants//".len() + it.len()));
    let rewritten = rewrite(rules, rest, RewriteAction::Publish, (client, ""))?;
    Some([mount, &rewritten].concat())
}

/// Applies the last matching rule.
pub(crate) fn rewrite(
    rules: &[RewriteRule],
    topic: &str,
    action: RewriteAction,
    (client, username): (&str, &str),
) -> Option<String> {
    let applies = |rule: &&RewriteRule| {
        (rule.action == RewriteAction::All || rule.action == action) && covers(rule, topic)
    };
    rules.iter().rev().filter(applies).find_map(|rule| {
        let groups = rule.pattern.captures(topic)?;
        Some(expand(&rule.destination, &groups, client, username))
    })
}

/// Whether a rule's source covers a topic; a filter is read as if its wildcards were levels.
fn covers(rule: &RewriteRule, topic: &str) -> bool {
    if let Ok(topic) = TopicRef::new(topic) {
        return rule.source.as_ref().matches(topic);
    }
    let mut levels = topic.split('/');
    for level in rule.source.as_ref().levels() {
        match levels.next() {
            _ if level == "#" => return true,
            Some(name) if level == "+" || level == name => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// Puts `$1` and on, `${clientid}` and `${username}` into a destination.
fn expand(template: &str, groups: &Captures<'_>, client: &str, username: &str) -> String {
    let mut text = String::with_capacity(template.len());
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('$') {
        text.push_str(before);
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let (value, left) = if digits > 0 {
            let group = after[..digits].parse().ok();
            let group = group.and_then(|number| groups.get(number));
            (group.map_or("", |group| group.as_str()), &after[digits..])
        } else if let Some(left) = after.strip_prefix("{clientid}") {
            (client, left)
        } else if let Some(left) = after.strip_prefix("{username}") {
            (username, left)
        } else {
            ("$", after)
        };
        text.push_str(value);
        rest = left;
    }
    text.push_str(rest);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(action: RewriteAction, source: &str, pattern: &str, destination: &str) -> RewriteRule {
        RewriteRule {
            action,
            source: TopicFilter::try_from(source).expect("valid"),
            pattern: Regex::new(pattern).expect("valid"),
            destination: destination.into(),
        }
    }

    #[test]
    fn the_last_matching_rule_wins() {
        let rules = [
            rule(RewriteAction::All, "y/+/z/#", "^y/(.+)/z/(.+)$", "y/z/$2"),
            rule(
                RewriteAction::Publish,
                "y/#",
                "^y/(.+)/z/(.+)$",
                "x/$1/${clientid}",
            ),
            rule(RewriteAction::Subscribe, "y/#", "^nothing$", "never"),
        ];
        let publish = rewrite(&rules, "y/a/z/b", RewriteAction::Publish, ("c", "u"));
        assert_eq!(publish.as_deref(), Some("x/a/c"));
        let subscribe = rewrite(&rules, "y/a/z/b", RewriteAction::Subscribe, ("c", "u"));
        assert_eq!(subscribe.as_deref(), Some("y/z/b"));
        assert_eq!(
            rewrite(&rules, "n", RewriteAction::Publish, ("c", "u")),
            None
        );
    }

    #[test]
    fn a_message_without_a_client_stays_in_its_tenant() {
        let rules = [rule(RewriteAction::All, "#", "^(.+)$", "new/$1")];
        let topic = |has_tenants| rewrite_mounted((&rules, has_tenants), "tenants/a/t", "");
        assert_eq!(topic(true).as_deref(), Some("tenants/a/new/t"));
        assert_eq!(topic(false).as_deref(), Some("new/tenants/a/t"));
    }

    #[test]
    fn filters_are_rewritten_as_text() {
        let rules = [rule(RewriteAction::All, "a/#", "^a/(.*)$", "b/$1")];
        let rewritten = rewrite(&rules, "a/+/c", RewriteAction::Subscribe, ("", ""));
        assert_eq!(rewritten.as_deref(), Some("b/+/c"));
    }

    #[test]
    fn names_in_rewritten_topics_stand_for_themselves() {
        let rules = [rule(
            RewriteAction::All,
            "a/#",
            "^a/(.*)$",
            "${clientid}/$1/$9$",
        )];
        let names = ("${username}$1", "+");
        let rewritten = rewrite(&rules, "a/b", RewriteAction::All, names);
        assert_eq!(rewritten.as_deref(), Some("${username}$1/b/$"));
    }
}
