//! A client's values for the placeholders in topic templates.

use core::net::SocketAddr;
use std::borrow::Cow;

use super::split_prefix;
use crate::access::Grant;

/// A client's values for the placeholders in mount points and other topic templates.
#[derive(Clone, Copy, Debug)]
pub struct Placeholders<'a> {
    /// The client ID.
    pub client: &'a str,
    /// The user name, or an empty string.
    pub username: &'a str,
    /// The client's address and port.
    pub peer: SocketAddr,
    /// The result of authentication.
    pub grant: Option<&'a Grant>,
}

/// The prefix of attribute placeholders.
const ATTRIBUTE: &str = "client_attrs.";

impl Placeholders<'_> {
    /// Replaces `${clientid}`, `${username}`, `${host}`, `${port}` and `${client_attrs.<name>}`.
    #[must_use]
    pub fn fill(&self, template: &str) -> String {
        let mut text = String::with_capacity(template.len());
        let mut rest = template;
        // A single pass, so that placeholders inside values are not expanded.
        while !rest.is_empty()
            && let Some((before, after)) = rest.split_once("${")
        {
            text.push_str(before);
            let place = after.split_once('}');
            let known = place.and_then(|(name, left)| Some((self.value(name)?, left)));
            let (value, left) = known.unwrap_or((Cow::Borrowed("${"), after));
            text.push_str(&value);
            rest = left;
        }
        text.push_str(rest);
        text
    }

    /// The mount point that authentication has assigned, if `template` is one trusted attribute and
    /// nothing else. Within a longer template, an attribute remains one level.
    pub(super) fn assigned_mount(&self, template: &str) -> Option<&str> {
        let place = template.strip_prefix("${")?.strip_suffix('}')?;
        let (name, grant) = (place.strip_prefix(ATTRIBUTE)?, self.grant?);
        let is_assigned = grant.trusts_attribute(name) && !grant.attributes.is_list(name);
        is_assigned.then(|| grant.attributes.find(name).unwrap_or_default())
    }

    /// Whether a leading placeholder expands to a reserved `$` topic.
    pub(super) fn expands_to_reserved(&self, template: &str) -> bool {
        let (_, topic) = split_prefix(template);
        let place = topic.strip_prefix("${").and_then(|it| it.split_once('}'));
        let is_name = place.is_some_and(|(name, _)| self.value(name).is_some());
        is_name && self.fill(topic).starts_with('$')
    }

    /// The value of a placeholder, or `None` if it is unknown and stays literal.
    fn value(&self, name: &str) -> Option<Cow<'_, str>> {
        Some(match name {
            "clientid" => Cow::Borrowed(self.client),
            "username" => Cow::Borrowed(self.username),
            "host" => Cow::Owned(self.peer.ip().to_string()),
            "port" => Cow::Owned(self.peer.port().to_string()),
            _ => {
                let name = name.strip_prefix(ATTRIBUTE)?;
                let grant = self.grant;
                let value = grant.and_then(|grant| grant.attributes.find(name));
                Cow::Borrowed(value.unwrap_or(""))
            }
        })
    }
}

/// The attribute names that a template refers to.
pub(super) fn attributes_in(template: &str) -> impl Iterator<Item = &str> {
    let places = template.split("${").skip(1);
    places.filter_map(|place| place.split_once('}')?.0.strip_prefix(ATTRIBUTE))
}
