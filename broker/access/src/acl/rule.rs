//! One rule, and whether it fits: the meaning that the index has to keep.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use shard_engine::{AclAction, Principal};
use wire_message::Qos;

use super::names::Names;
use super::pattern::{Level, Pattern};

/// What a rule that fits says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// Yes.
    Allow,
    /// No.
    #[default]
    Deny,
}

/// Something that has to be true of the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its address is in one of the networks.
    Address(Vec<IpNet>),
    /// It has not proved to be any user.
    Anonymous,
    /// It has an attribute of that name, whose text is one of these.
    Attribute(Box<str>, Names),
    /// Its client id is one of these.
    Client(Names),
    /// It came through one of these listeners: `tcp:default`.
    Listener(Names),
    /// It has proved to be one of these users.
    User(Names),
    /// Its listener is in one of these zones.
    Zone(Names),
}

/// What a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actions {
    /// Publishing.
    pub publish: bool,
    /// Subscribing.
    pub subscribe: bool,
    /// Qualities of service, one bit for each: that of the message, or the highest that a subscription
    /// wants.
    pub qos: u8,
    /// Only messages that are to be retained, or only others.
    pub retain: Option<bool>,
}

/// Where a rule was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleOrigin {
    /// The file; empty: nobody has said.
    pub file: Arc<str>,
    /// Counted from 1.
    pub line: usize,
    /// As it was written.
    pub text: Box<str>,
}

/// One rule.
#[derive(Clone, Debug)]
pub struct AclRule {
    /// What it says.
    pub effect: Effect,
    /// For whom: all of these have to hold. None: for everybody.
    pub who: Vec<Condition>,
    /// For what.
    pub actions: Actions,
    /// On which topics: one has to fit. None: on all.
    pub topics: Vec<Pattern>,
    /// Where it was written, if it was.
    pub origin: Option<Box<RuleOrigin>>,
}

/// A cache line for each, of which many are looked at for subscriptions.
const _: () = assert!(size_of::<AclRule>() <= 64);

/// An address or a network, as clients' addresses are written.
pub(crate) fn network(text: &str) -> Option<IpNet> {
    let address = |_| text.parse::<IpAddr>().map(IpNet::from);
    let network = text.parse::<IpNet>().or_else(address);
    network.ok().map(canonical)
}

/// The network as clients' addresses are written: IPv4 as such, and not within IPv6.
pub(crate) fn canonical(network: IpNet) -> IpNet {
    let IpAddr::V4(address) = network.addr().to_canonical() else {
        return network;
    };
    let length = match network {
        IpNet::V4(_) => return network,
        IpNet::V6(network) => network.prefix_len().checked_sub(96),
    };
    // One that is wider has more than addresses of IPv4.
    let within = length.and_then(|length| Ipv4Net::new(address, length).ok());
    within.map_or(network, IpNet::V4)
}

impl Actions {
    /// Everything.
    pub const ALL: Self = Self {
        publish: true,
        subscribe: true,
        qos: 0b111,
        retain: None,
    };

    /// Whether they are about what the client wants, whatever the topic.
    #[must_use]
    pub fn include(&self, intent: &AclAction<'_>) -> bool {
        let has = |qos: Qos| self.qos >> qos.bits() & 1 == 1;
        match intent {
            AclAction::Publish { qos, retain, .. } => {
                self.publish && has(*qos) && self.retain.is_none_or(|wanted| wanted == *retain)
            }
            // Who subscribes retains nothing: a rule for retained messages is none for him.
            AclAction::Subscribe { qos, .. } => {
                self.subscribe && has(*qos) && self.retain.is_none()
            }
        }
    }
}

impl Condition {
    /// The names of listeners, if it is about them.
    pub const fn listeners_mut(&mut self) -> Option<&mut BTreeSet<Box<str>>> {
        if let Self::Listener(names) = self {
            Some(&mut names.exact)
        } else {
            None
        }
    }

    /// The zones that it names.
    pub fn zones(&self) -> impl Iterator<Item = &str> {
        let names = if let Self::Zone(names) = self {
            Some(&names.exact)
        } else {
            None
        };
        names.into_iter().flatten().map(|name| &**name)
    }

    /// Bytes that its regular expressions take.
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

    /// Whether it holds.
    #[must_use]
    pub fn holds(&self, who: &Principal<'_>) -> bool {
        match self {
            Self::Address(networks) => {
                let mut networks = networks.iter();
                networks.any(|network| network.contains(&who.address))
            }
            Self::Anonymous => !(who.is_user && who.username.is_some()),
            Self::Attribute(name, texts) => {
                who.attribute(name).is_some_and(|text| texts.contain(text))
            }
            Self::Client(names) => names.contain(who.client),
            Self::Listener(names) => names.contain(who.listener),
            Self::User(names) => {
                who.is_user && who.username.is_some_and(|name| names.contain(name))
            }
            // An empty name is that of no zone.
            Self::Zone(names) => !who.zone.is_empty() && names.contain(who.zone),
        }
    }
}

impl AclRule {
    /// Whether the rule decides about what the client wants.
    ///
    /// A subscription stands for every topic that it matches. So an allowing rule fits one that lies
    /// wholly within the rule's topics, a denying rule one that would receive any of them.
    #[must_use]
    pub fn fits(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.actions.include(intent) && self.is_for(who) && self.covers(who, intent)
    }

    /// Whether it is for the client.
    pub(crate) fn is_for(&self, who: &Principal<'_>) -> bool {
        self.who.iter().all(|condition| condition.holds(who))
    }

    /// Whether it is about the topics of the intent.
    pub(crate) fn covers(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        let mut topics = self.topics.iter();
        self.topics.is_empty() || topics.any(|topic| topic.fits(self.effect, who, intent))
    }
}

impl Pattern {
    /// Whether a rule with this effect is about the topics of the intent.
    pub(crate) fn fits(&self, effect: Effect, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        let (AclAction::Publish { topic: text, .. } | AclAction::Subscribe { filter: text, .. }) =
            *intent;
        let levels = match self {
            Self::Exactly(exactly) => return **exactly == *text,
            Self::Filter(levels) => levels,
        };
        let reach = match effect {
            Effect::Allow => Reach::Whole,
            Effect::Deny => Reach::Part,
        };
        reach.fits(levels, text, who)
    }
}

/// How much of a subscription has to lie within a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// One topic is enough.
    Part,
    /// All of it.
    Whole,
}

impl Reach {
    /// Compares level by level; a topic without wildcards reaches the same either way.
    fn fits(self, levels: &[Level], text: &str, who: &Principal<'_>) -> bool {
        if text == "#" && matches!(levels, [Level::One, Level::Rest]) {
            return true;
        }
        // [v5 4.7.2-1]: wildcards in the first level pass such topics by.
        let mut hidden = text.starts_with('$');
        let mut wanted = text.split('/');
        for (at, level) in levels.iter().enumerate() {
            let name = wanted.next();
            let fits = match (level, name) {
                (Level::Rest, _) => return !hidden,
                // It could mean anything from here on.
                (Level::Filled(_, placeholder, _), _) if !placeholder.has_value(who) => {
                    return self == Self::Part && !hidden;
                }
                // `a/#` is for `a` too.
                (Level::Filled(..) | Level::Literal(_) | Level::One, None) => false,
                (Level::Filled(before, placeholder, after), Some(name)) => {
                    placeholder.fills(name.as_bytes(), before, after, who)
                        || self.widens(name, hides(at, before))
                }
                (Level::Literal(text), Some(name)) => {
                    **text == *name || self.widens(name, hides(at, text))
                }
                (Level::One, Some(name)) => !hidden && (name != "#" || self == Self::Part),
            };
            if !fits {
                return false;
            }
            if name == Some("#") {
                // Only a part is asked for, and what is left of the pattern is below it.
                return true;
            }
            hidden = false;
        }
        match wanted.next() {
            None => true,
            Some(name) => name == "#" && self == Self::Part,
        }
    }

    /// Whether a wildcard of the client's reaches a level of the rule that has one name.
    fn widens(self, name: &str, hidden: bool) -> bool {
        self == Self::Part && matches!(name, "+" | "#") && !hidden
    }
}

/// Whether wildcards of the client's pass a level by, the first that is.
fn hides(at: usize, text: &str) -> bool {
    at == 0 && text.starts_with('$')
}
