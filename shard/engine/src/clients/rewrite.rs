//! A client's effective topics: topic rewrite, then the listener's mount point.

mod placeholders;

use std::borrow::Cow;

use regex::Captures;
use wire_message::{ClientId, TopicName, TopicRef};
use wire_mqtt::{Connect, ReasonCode};

use self::placeholders::attributes_in;
use super::Clients;
use super::session::Session;
use crate::access::Granted;
use crate::key::{ConnectionKey, SessionKey};
use crate::rules::topic_limits::is_within;
use crate::settings::{MqttSettings, RewriteAction, RewriteRule};

pub use self::placeholders::Placeholders;

/// A topic that may be the packet's own or a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EffectiveTopic<'a> {
    Borrowed(TopicRef<'a>),
    Owned(TopicName),
}

impl EffectiveTopic<'_> {
    pub(crate) fn as_ref(&self) -> TopicRef<'_> {
        match self {
            Self::Borrowed(topic) => *topic,
            Self::Owned(topic) => topic.as_ref(),
        }
    }
}

impl Clients {
    /// Whether a connecting client's ID, username and attributes are safe to substitute into the
    /// configured topic templates.
    ///
    /// A wildcard would match other clients' topics. A slash in a mount point, or an
    /// unauthenticated username, would reach into another client's namespace. All clients that lack
    /// an attribute would share one namespace. Only authentication can assign a whole mount point,
    /// with any number of levels.
    pub(crate) fn has_safe_placeholders(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        (client, granted): (&ClientId, &Granted),
    ) -> bool {
        let Some(connection) = self.connections.get(key) else {
            return true;
        };
        let mountpoint = &*self.listeners.of(connection.listener).mountpoint;
        let settings = self.generations.of(connection.generation);
        let (subscribed, rewrite) = (&settings.auto_subscribe, &settings.rewrite);
        if mountpoint.is_empty() && subscribed.is_empty() && rewrite.is_empty() {
            return true;
        }
        let names = [
            ("${clientid}", client.as_str()),
            ("${username}", connect.username.unwrap_or("")),
        ];
        let fits = |template: &str, forbidden: &[char]| {
            let mut names = names.iter();
            names.all(|(placeholder, name)| {
                !template.contains(placeholder) || !name.contains(forbidden)
            })
        };
        let is_filled = |template: &str, forbidden: &[char]| {
            let text = |name| granted.attribute(name);
            attributes_in(template).all(|it| text(it).is_some_and(|text| !text.contains(forbidden)))
        };
        let values = Placeholders {
            client: client.as_str(),
            username: connect.username.unwrap_or(""),
            peer: connection.peer.into(),
            grant: granted.full.as_deref(),
        };
        let is_unverified = connect.username.is_some_and(|name| !name.is_empty());
        let is_unverified = is_unverified && !granted.is_user && {
            let (policy, listener) = (self.authorizer.policy(), connection.listener);
            policy.authenticates_usernames()
                || policy.has_own_chain(&self.listeners.of(listener).name)
        };
        let is_spoofable = |template: &str| is_unverified && template.contains("${username}");
        let assigned = values.assigned_mount(mountpoint);
        let is_unmounted = assigned.unwrap_or(mountpoint).is_empty();
        // Topics that start with `$` are reserved for the broker.
        let is_reserved =
            || mountpoint.starts_with("${") && values.fill(mountpoint).starts_with('$');
        let (levels, wildcards) = (&['/', '+', '#'], &['+', '#']);
        let filters = subscribed.iter().map(|automatic| &*automatic.filter);
        let destinations = rewrite.iter().map(|rule| &*rule.destination);
        let mut others = filters.clone().chain(destinations);
        fits(mountpoint, levels)
            && assigned.map_or_else(
                || is_filled(mountpoint, levels),
                |it| !it.contains(wildcards),
            )
            && !is_reserved()
            && !is_spoofable(mountpoint)
            && others.all(|template| {
                fits(template, wildcards)
                    && !is_spoofable(template)
                    && !(is_unmounted && values.expands_to_reserved(template))
            })
            && filters
                .clone()
                .all(|template| is_filled(template, wildcards))
    }

    /// The effective topic after rewriting and mounting.
    ///
    /// # Errors
    ///
    /// [`ReasonCode::TopicNameInvalid`] if the result is not a valid topic, and
    /// [`ReasonCode::NotAuthorized`] if only the broker may publish there.
    pub(crate) fn effective_topic<'t>(
        &self,
        key: SessionKey,
        topic: TopicRef<'t>,
        action: RewriteAction,
    ) -> Result<EffectiveTopic<'t>, ReasonCode> {
        let mounted = |session: &Session| !session.mount().is_empty();
        if !self.generations.has_rewrites() && !self.sessions.get(key).is_some_and(mounted) {
            return Ok(EffectiveTopic::Borrowed(topic));
        }
        match self.name(key, topic.as_str(), action) {
            Cow::Borrowed(_) => Ok(EffectiveTopic::Borrowed(topic)),
            Cow::Owned(text) if text.starts_with("$SYS/") || self.rules.is_reserved(&text) => {
                Err(ReasonCode::NotAuthorized)
            }
            Cow::Owned(text) => {
                let named = TopicName::try_from(text.as_str());
                named
                    .map(EffectiveTopic::Owned)
                    .map_err(|_| ReasonCode::TopicNameInvalid)
            }
        }
    }

    /// Rewrites and mounts a session's topic or filter.
    pub(crate) fn name<'t>(
        &self,
        key: SessionKey,
        text: &'t str,
        action: RewriteAction,
    ) -> Cow<'t, str> {
        let Some(session) = self.sessions.get(key) else {
            return Cow::Borrowed(text);
        };
        let client = (session.own_id(), session.username().unwrap_or(""));
        let settings = session.connection.map(|it| self.settings_at(it));
        let rules = &settings.unwrap_or(&self.settings).rewrite;
        if action == RewriteAction::Subscribe
            && let Some(text) = self.streams.catalog.canonical(text, session.mount())
        {
            return Cow::Owned(
                rewrite_and_mount(rules, session.mount(), &text, action, client).into_owned(),
            );
        }
        rewrite_and_mount(rules, session.mount(), text, action, client)
    }
}

/// Rewrites a topic or filter and mounts it under `mount`.
pub(crate) fn rewrite_and_mount<'t>(
    rules: &[RewriteRule],
    mount: &str,
    text: &'t str,
    action: RewriteAction,
    names: (&str, &str),
) -> Cow<'t, str> {
    if rules.is_empty() && mount.is_empty() {
        return Cow::Borrowed(text);
    }
    let (prefix, topic) = split_prefix(text);
    let rewritten = rewrite(rules, topic, action, names);
    if rewritten.is_none() && mount.is_empty() {
        return Cow::Borrowed(text);
    }
    let topic = rewritten.as_deref().unwrap_or(topic);
    Cow::Owned([prefix, mount, topic].concat())
}

/// The rewritten topic, or the original if no rule matches.
pub(crate) fn rewritten<'t>(
    rules: &[RewriteRule],
    topic: &'t str,
    action: RewriteAction,
    names: (&str, &str),
) -> Cow<'t, str> {
    rewrite(rules, topic, action, names).map_or(Cow::Borrowed(topic), Cow::Owned)
}

/// Applies the last matching rule.
fn rewrite(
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

/// Splits off what is not part of the topic: `$share/<group>/`, `$queue/`, `$exclusive/`,
/// `$delayed/<seconds>/`.
pub(crate) fn split_prefix(text: &str) -> (&str, &str) {
    let levels = match text.split('/').next() {
        Some("$share" | "$delayed") => 2,
        Some("$queue" | "$exclusive") => 1,
        _ => return ("", text),
    };
    match text.match_indices('/').nth(levels - 1) {
        Some((at, _)) => text.split_at(at + 1),
        None => ("", text),
    }
}

/// Whether a topic or filter is within the length and level limits.
pub(crate) fn is_within_limits(text: &str, mqtt: &MqttSettings) -> bool {
    is_within(text, mqtt.topic_bytes_max, mqtt.topic_levels_max)
}

#[cfg(test)]
mod tests {
    use regex::Regex;
    use wire_message::TopicFilter;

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
    fn filters_are_rewritten_as_text() {
        let rules = [rule(RewriteAction::All, "a/#", "^a/(.*)$", "b/$1")];
        let rewritten = rewrite(&rules, "a/+/c", RewriteAction::Subscribe, ("", ""));
        assert_eq!(rewritten.as_deref(), Some("b/+/c"));
    }

    #[test]
    fn prefixes_stay_in_front() {
        assert_eq!(split_prefix("$share/g/a/b"), ("$share/g/", "a/b"));
        assert_eq!(split_prefix("$delayed/5/a"), ("$delayed/5/", "a"));
        assert_eq!(split_prefix("$queue/a"), ("$queue/", "a"));
        assert_eq!(split_prefix("$SYS/a"), ("", "$SYS/a"));
        assert_eq!(split_prefix("$share/g"), ("", "$share/g"));
    }

    #[test]
    fn placeholders_are_filled() {
        let peer = "10.0.0.1:7".parse().expect("valid");
        let values = Placeholders {
            client: "c",
            username: "u",
            peer,
            grant: None,
        };
        assert_eq!(
            values.fill("t/${clientid}/${username}/${host}/${port}"),
            "t/c/u/10.0.0.1/7"
        );
        let nested = Placeholders {
            client: "${username}",
            ..values
        };
        assert_eq!(
            nested.fill("${clientid}-${other}-$"),
            "${username}-${other}-$"
        );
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
