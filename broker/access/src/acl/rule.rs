//! ACL rules and their matching semantics, which the index must reproduce.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use shard_engine::{AclAction, Principal};
use wire_message::Qos;

use super::names::Names;
use super::pattern::{Level, Pattern, Placeholder};

/// The result of a matching rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// The action is allowed.
    Allow,
    /// The action is denied.
    #[default]
    Deny,
}

/// A condition on the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its address is in one of the networks.
    Address(Vec<IpNet>),
    /// It is not authenticated as a user.
    Anonymous,
    /// The named attribute has one of these values or, as a list, contains one.
    Attribute(Box<str>, Names),
    /// Its client id is one of these.
    Client(Names),
    /// It connected to one of these listeners, such as `tcp:default`.
    Listener(Names),
    /// It is authenticated as one of these users.
    User(Names),
    /// Its listener is in one of these zones.
    Zone(Names),
}

/// The actions that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actions {
    /// Publishing.
    pub publish: bool,
    /// Subscribing.
    pub subscribe: bool,
    /// Bit mask of QoS levels, tested against a message's QoS or a subscription's maximum QoS.
    pub qos: u8,
    /// The required retain flag, if any.
    pub retain: Option<bool>,
}

/// The source location of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleOrigin {
    /// The file name; empty if unknown.
    pub file: Arc<str>,
    /// The line number, starting at 1.
    pub line: usize,
    /// The source text.
    pub text: Box<str>,
}

/// An ACL rule.
#[derive(Clone, Debug)]
pub struct AclRule {
    /// Allow or deny.
    pub effect: Effect,
    /// Client conditions, which must all match. If empty, every client matches.
    pub conditions: Vec<Condition>,
    /// The actions that it applies to.
    pub actions: Actions,
    /// Topic patterns, of which one must match. If empty, every topic matches.
    pub topics: Vec<Pattern>,
    /// The source location, if the rule was parsed from text.
    pub origin: Option<Box<RuleOrigin>>,
}

/// Wildcard subscriptions scan many rules, so each must fit in a cache line.
const _: () = assert!(size_of::<AclRule>() <= 64);

/// Parses an address or network into canonical form.
pub(crate) fn network(text: &str) -> Option<IpNet> {
    let address = |_| text.parse::<IpAddr>().map(IpNet::from);
    let network = text.parse::<IpNet>().or_else(address);
    network.ok().map(canonical)
}

/// Converts an IPv4-mapped IPv6 network to IPv4, the form that client addresses have.
pub(crate) fn canonical(network: IpNet) -> IpNet {
    let IpAddr::V4(address) = network.addr().to_canonical() else {
        return network;
    };
    let length = match network {
        IpNet::V4(_) => return network,
        IpNet::V6(network) => network.prefix_len().checked_sub(96),
    };
    // A prefix shorter than 96 bits also covers unmapped addresses, so it stays IPv6.
    let mapped = length.and_then(|length| Ipv4Net::new(address, length).ok());
    mapped.map_or(network, IpNet::V4)
}

impl Actions {
    /// Every action.
    pub const ALL: Self = Self {
        publish: true,
        subscribe: true,
        qos: 0b111,
        retain: None,
    };

    /// Whether the action's kind, QoS and retain flag match. The topic is not checked.
    #[must_use]
    pub fn matches(&self, action: &AclAction<'_>) -> bool {
        let has = |qos: Qos| self.qos >> qos.bits() & 1 == 1;
        match action {
            AclAction::Publish { qos, retain, .. } => {
                self.publish && has(*qos) && self.retain.is_none_or(|flag| flag == *retain)
            }
            // A rule with a retain condition never applies to subscriptions.
            AclAction::Subscribe { qos, .. } => {
                self.subscribe && has(*qos) && self.retain.is_none()
            }
        }
    }
}

impl Condition {
    /// The exact listener names, if this is a listener condition.
    pub const fn listeners_mut(&mut self) -> Option<&mut BTreeSet<Box<str>>> {
        if let Self::Listener(names) = self {
            Some(&mut names.exact)
        } else {
            None
        }
    }

    /// The exact zone names, if this is a zone condition.
    pub fn zones(&self) -> impl Iterator<Item = &str> {
        let names = if let Self::Zone(names) = self {
            Some(&names.exact)
        } else {
            None
        };
        names.into_iter().flatten().map(|name| &**name)
    }

    /// Memory used by the regular expressions.
    pub(crate) fn pattern_bytes(&self) -> usize {
        match self {
            Self::Address(_) | Self::Anonymous => 0,
            Self::Attribute(_, names)
            | Self::Client(names)
            | Self::Listener(names)
            | Self::User(names)
            | Self::Zone(names) => names.pattern_bytes(),
        }
    }

    /// Whether the client satisfies the condition.
    #[must_use]
    pub fn matches(&self, principal: &Principal<'_>) -> bool {
        match self {
            Self::Address(networks) => {
                let mut networks = networks.iter();
                networks.any(|network| network.contains(&principal.address))
            }
            Self::Anonymous => !(principal.is_user && principal.username.is_some()),
            Self::Attribute(name, values) => has_attribute(principal, name, values),
            Self::Client(names) => names.contains(principal.client),
            Self::Listener(names) => names.contains(principal.listener),
            Self::User(names) => {
                principal.is_user && principal.username.is_some_and(|name| names.contains(name))
            }
            // An empty name means that the listener has no zone.
            Self::Zone(names) => !principal.zone.is_empty() && names.contains(principal.zone),
        }
    }
}

fn has_attribute(principal: &Principal<'_>, name: &str, wanted: &Names) -> bool {
    principal
        .grant
        .is_some_and(|grant| grant.attributes.values(name).any(|it| wanted.contains(it)))
}

impl AclRule {
    /// Whether the rule matches this client and action.
    ///
    /// An allow rule matches a subscription only if one of its patterns covers every topic that the
    /// subscription can receive. A deny rule matches if the two overlap at all.
    #[must_use]
    pub fn matches(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.actions.matches(action) && self.applies_to(principal) && self.covers(principal, action)
    }

    /// Whether the client satisfies all conditions.
    pub(crate) fn applies_to(&self, principal: &Principal<'_>) -> bool {
        self.conditions
            .iter()
            .all(|condition| condition.matches(principal))
    }

    /// Whether a pattern matches the action's topic or filter.
    pub(crate) fn covers(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        let mut topics = self.topics.iter();
        self.topics.is_empty() || topics.any(|topic| topic.matches(self.effect, principal, action))
    }

    /// Whether a pattern matches all topics of a subscription.
    pub(crate) fn covers_whole(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        let mut topics = self.topics.iter();
        self.topics.is_empty() || topics.any(|topic| topic.covers_whole(principal, action))
    }
}

impl Pattern {
    /// Whether the pattern matches all topics of a subscription, as that of an allow rule must.
    pub(crate) fn covers_whole(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.matches(Effect::Allow, principal, action)
    }

    /// Whether the pattern matches the action's topic or filter, in a rule with this effect.
    pub(crate) fn matches(
        &self,
        effect: Effect,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        let (AclAction::Publish { topic: text, .. } | AclAction::Subscribe { filter: text, .. }) =
            *action;
        let levels = match self {
            Self::Exactly(exact) => return **exact == *text,
            Self::Filter(levels) => levels,
        };
        let coverage = match effect {
            Effect::Allow => Coverage::Subset,
            Effect::Deny => Coverage::Overlap,
        };
        coverage.matches(levels, text, principal)
    }
}

/// The required relation between a subscription and a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Coverage {
    /// At least one topic matches both.
    Overlap,
    /// The pattern matches every topic that the subscription does.
    Subset,
}

impl Coverage {
    /// Compares level by level. For a topic without wildcards, overlap and subset coincide.
    fn matches(self, levels: &[Level], text: &str, principal: &Principal<'_>) -> bool {
        if text == "#" && matches!(levels, [Level::SingleWildcard, Level::MultiWildcard]) {
            return true;
        }
        // [v5 4.7.2-1]: a wildcard in the first level does not match topics that start with `$`.
        let mut is_system = text.starts_with('$');
        let mut requested = text.split('/');
        for (at, level) in levels.iter().enumerate() {
            let name = requested.next();
            let is_match = match (level, name) {
                (Level::MultiWildcard, _) => return !is_system,
                // Fail closed: a deny rule matches everything from this level on, an allow rule
                // nothing but the safe members of a list.
                (Level::Placeholder(_, placeholder, _), _)
                    if !placeholder.has_value(principal)
                        && (self == Self::Overlap
                            || !matches!(placeholder, Placeholder::Attribute(_))) =>
                {
                    return self == Self::Overlap && !is_system;
                }
                // The topic is too short. Only `#`, handled above, also matches its parent.
                (Level::Placeholder(..) | Level::Literal(_) | Level::SingleWildcard, None) => false,
                (Level::Placeholder(before, placeholder, after), Some(name)) => {
                    placeholder.matches_level(name.as_bytes(), before, after, principal)
                        || self.overlaps_by_wildcard(name, is_system_level(at, before))
                }
                (Level::Literal(text), Some(name)) => {
                    **text == *name || self.overlaps_by_wildcard(name, is_system_level(at, text))
                }
                (Level::SingleWildcard, Some(name)) => {
                    !is_system && (name != "#" || self == Self::Overlap)
                }
            };
            if !is_match {
                return false;
            }
            if name == Some("#") {
                // Overlap is enough here, and the client's `#` covers the rest of the pattern.
                return true;
            }
            is_system = false;
        }
        match requested.next() {
            None => true,
            Some(name) => name == "#" && self == Self::Overlap,
        }
    }

    /// Whether `name` is a wildcard whose overlap with a literal level counts as a match.
    fn overlaps_by_wildcard(self, name: &str, is_system: bool) -> bool {
        self == Self::Overlap && matches!(name, "+" | "#") && !is_system
    }
}

/// Whether this is a first level that starts with `$`, which wildcards do not match.
fn is_system_level(at: usize, text: &str) -> bool {
    at == 0 && text.starts_with('$')
}
