//! A client's effective topics: topic rewrite, then the listener's mount point.

mod placeholders;

use std::borrow::Cow;

use wire_message::{ClientId, TopicName, TopicRef};
use wire_mqtt::Connect;

use self::placeholders::attributes_in;
use super::Clients;
use crate::access::Granted;
use crate::key::{ConnectionKey, SessionKey};
use crate::rules::topic_limits::is_within;
use crate::rules::{RewriteAction, RewriteRule, rewrite};
use crate::settings::MqttSettings;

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
        let mountpoint = granted.mountpoint(&self.listeners.of(connection.listener).mountpoint);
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
            && let Some(text) = self.catalog.canonical(text, session.mount())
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

/// Splits off what is not part of the topic: `$share/<group>/`, `$queue/`, `$exclusive/`,
/// `$delayed/<seconds>/`.
#[must_use]
pub fn split_prefix(text: &str) -> (&str, &str) {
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
    use super::*;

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
}
