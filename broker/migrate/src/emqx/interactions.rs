//! Settings that both brokers have, but apply in another order or to other values.
//!
//! Where Skein could allow more than EMQX, the result is an error. Where it allows less, it is a note.

use broker_access::{AclRule, Condition, Effect};
use serde_json::{Value, json};

use super::acl::{Acl, is_by_user};
use super::authenticators::Authenticators;
use super::backend::Entry;
use crate::draft::Draft;
use crate::section::{Section, text};

const TOKEN_AS_NAME: &str = "with `from = username`, the token's claim `sub` becomes the user name, where EMQX keeps the \
    token. Events show `sub`, and EMQX's ACL rule for the user `dashboard` is left out, because it would match `sub`";

const UNAUTHENTICATED_DENY: &str = "denies a user name, but some listener does not authenticate names, and Skein \
    would not apply the rule there. Authenticate names (for JWT, with `verify_claims`), or deny by client ID or address";

const UNAUTHENTICATED_ATTRIBUTE: &str = "denies by an attribute, but `mqtt.client_attrs_init` gets no user name where names \
    are not authenticated. Authenticate names (for JWT, with `verify_claims`), or deny by client ID or address";

const UNAUTHENTICATED_LOOKUP: &str = "some listener does not authenticate user names, and Skein gives an ACL source no \
    unauthenticated name";

const BACKEND_FAILURE: &str = "if it is down or its answer is invalid, EMQX tries the next source and `no_match`, and Skein \
    refuses the request as unavailable. For outages, see `questions.no_answer`";

const REWRITE: &str =
    "if the `re` of the last matching rule fails, Skein tries earlier rules, and EMQX does not";

const MOUNT_VALUES: &str = "a client is refused if it lacks an attribute, or if a value contains `/`, `+` or `#`. Only a mount \
    point that is one attribute from a backend or token, and nothing else, may have several levels or be empty";

const ATTRIBUTE_LIMITS: &str = "it uses attributes, of which a client can have 16 with up to 256 bytes each. A client is \
    refused if its backend or token gives it more";

const FORWARDED_RULES: &str = "ACL rules name addresses, and Skein trusts `X-Forwarded-For` only from listed proxies, so the \
    clients of another proxy would get the rules of its address. Add `trusted_proxies = [...]` with your proxies to this \
    listener, or `trusted_proxies = [\"127.0.0.1\"]` if there is none, or disable the listener";

const FORWARDED: &str = "backends use the client's address, and Skein takes it from `X-Forwarded-For` only for a \
    proxy on this machine. Add other proxies to `trusted_proxies`, or their clients get what the proxy's address is allowed";

/// The translated settings that bear on a client's identity and topics.
pub(super) struct Interactions<'a> {
    authenticators: &'a Authenticators,
    acl: &'a Acl,
    tree: Value,
    /// The mount points that are not empty, with their keys.
    mounts: Vec<(String, String)>,
}

impl<'a> Interactions<'a> {
    /// Call it once all settings are in `draft`.
    pub(super) fn check(authenticators: &'a Authenticators, acl: &'a Acl, draft: &mut Draft) {
        let tree = draft.tree();
        let root = Section::new("", tree.as_object().cloned().unwrap_or_default());
        let mounts = root.leaves().into_iter().filter_map(|(path, value)| {
            let is_mount = ["gateway", "listeners"].contains(&path.first()?.as_str())
                && path.last()? == "mountpoint";
            (is_mount && value != "").then(|| (path.join("."), text(value)))
        });
        let all = Self {
            authenticators,
            acl,
            mounts: mounts.collect(),
            tree,
        };
        all.token_as_name(draft);
        if !authenticators.verify_names {
            all.unverified_names(draft);
        }
        all.backend_failures(draft);
        all.attribute_limits(draft);
        all.mount_points(draft);
        all.rewrite(draft);
        all.default_zone(draft);
        all.shared_users(draft);
        all.forwarded_addresses(draft);
    }

    fn attributes_use_username(&self) -> bool {
        let attributes = self.tree["mqtt"]["client_attrs_init"].as_array();
        let mut attributes = attributes.into_iter().flatten();
        attributes.any(|it| text(&it["expression"]).contains("username"))
    }

    /// The keys of the topic templates that have `${username}`.
    fn templates_with_username(&self) -> Vec<&str> {
        let mounts = self
            .mounts
            .iter()
            .map(|(key, it)| (key.as_str(), it.clone()));
        let others = ["auto_subscribe", "rewrite"].map(|key| (key, text(&self.tree[key])));
        let templates = mounts.chain(others);
        let templates = templates.filter(|(_, it)| it.contains("${username}"));
        templates.map(|(key, _)| key).collect()
    }

    fn token_as_name(&self, draft: &mut Draft) {
        let sources = self.acl.sources.iter().filter(|it| it.uses_username());
        let mut users: Vec<_> = sources.map(|it| it.entry.name.as_str()).collect();
        users.extend(self.templates_with_username());
        users.extend(
            self.attributes_use_username()
                .then_some("mqtt.client_attrs_init"),
        );
        let entries = self.authenticators.entries.iter();
        for entry in entries.filter(|it| it.settings["from"] == "username") {
            let key = format!("{}.from", entry.name);
            if users.is_empty() {
                draft.differs(&key, TOKEN_AS_NAME);
                continue;
            }
            let why = format!(
                "with `from = username`, the user name is the token in EMQX, and its claim `sub` or nothing in Skein, \
                 which changes the result of `{}`. Adapt that to `sub`, migrate with `from = password` and \
                 `verify_claims {{ sub = \"${{username}}\" }}`, and replace both with `from = username` in the result",
                users.join("`, `")
            );
            draft.error(&key, &why);
        }
    }

    /// Skein ignores a user name that is not authenticated, and so would skip the denials for it.
    fn unverified_names(&self, draft: &mut Draft) {
        let denies_attribute = |rule: &AclRule| {
            let mut conditions = rule.conditions.iter();
            rule.effect == Effect::Deny
                && conditions.any(|it| matches!(it, Condition::Attribute(..)))
        };
        let has_attributes = self.attributes_use_username();
        for (index, source) in self.acl.sources.iter().enumerate() {
            let name = &source.entry.name;
            if source.has_rule(|rule| rule.effect == Effect::Deny && is_by_user(rule)) {
                draft.error(name, UNAUTHENTICATED_DENY);
            }
            if has_attributes && source.has_rule(denies_attribute) {
                draft.error(name, UNAUTHENTICATED_ATTRIBUTE);
            }
            let by_attribute = has_attributes && source.entry.uses("${client_attrs.");
            if source.rules.is_some() || !(source.uses_username() || by_attribute) {
                continue;
            }
            if source.entry.is_http() {
                let why = format!(
                    "{UNAUTHENTICATED_LOOKUP}, so this service would get an empty name, and could allow what it denies a user. \
                     Authenticate names (for JWT, with `verify_claims`), or leave the name out of the request"
                );
                draft.error(name, &why);
            } else if self.acl.can_decide(index + 1, Effect::Allow) {
                let why = format!(
                    "{UNAUTHENTICATED_LOOKUP}, so a later source or `no_match` could allow what this one denies a user. \
                     Authenticate names (for JWT, with `verify_claims`), or make it the last source, with `no_match = deny`"
                );
                draft.error(name, &why);
            } else {
                let how = format!(
                    "{UNAUTHENTICATED_LOOKUP}: rules for users neither allow nor deny there"
                );
                draft.differs(name, &how);
            }
        }
        if has_attributes {
            let how = "`username` has no value for clients whose name is not authenticated";
            draft.differs("mqtt.client_attrs_init", how);
        }
        if !self.authenticators.entries.is_empty() {
            for key in self.templates_with_username() {
                let how = "it has `${username}`, so a client whose user name is not authenticated is refused";
                draft.differs(key, how);
            }
        }
    }

    fn backend_failures(&self, draft: &mut Draft) {
        for (index, source) in self.acl.sources.iter().enumerate() {
            if source.entry.is_external() && self.acl.can_decide(index + 1, Effect::Allow) {
                draft.differs(&source.entry.name, BACKEND_FAILURE);
            }
        }
    }

    fn attribute_limits(&self, draft: &mut Draft) {
        let sources = self.acl.sources.iter().map(|it| &it.entry);
        for source in sources.filter(|it| it.uses("${client_attrs.")) {
            draft.differs(&source.name, ATTRIBUTE_LIMITS);
        }
    }

    fn mount_points(&self, draft: &mut Draft) {
        let is_computed = |name: &str| {
            let attributes = self.tree["mqtt"]["client_attrs_init"].as_array();
            attributes
                .into_iter()
                .flatten()
                .any(|it| it["set_as_attr"] == name)
        };
        for (key, mount) in &self.mounts {
            let whole = mount.strip_prefix("${client_attrs.");
            let whole = whole.and_then(|it| it.strip_suffix('}'));
            let is_assigned = whole.is_some_and(|name| !name.contains('}') && !is_computed(name));
            if mount.contains("${host}") || mount.contains("${port}") {
                let why = "`${host}` and `${port}` are text in EMQX, and placeholders in Skein: remove them";
                draft.error(key, why);
            } else if mount.contains("${") && !is_assigned {
                draft.differs(key, MOUNT_VALUES);
            }
        }
    }

    /// EMQX authorizes a topic before it rewrites it, mounts a published one first, and never rewrites an automatic subscription.
    fn rewrite(&self, draft: &mut Draft) {
        let rules = self.tree["rewrite"].as_array();
        let Some(rules) = rules.filter(|rules| !rules.is_empty()) else {
            return;
        };
        let sources = |action: &'static str| {
            let applies = move |it: &&Value| {
                it["action"] == action || it["action"] == "all" || it["action"].is_null()
            };
            rules
                .iter()
                .filter(applies)
                .map(|it| text(&it["source_topic"]))
        };
        let first_level = |filter: &str| filter.split('/').next().unwrap_or_default().to_owned();
        // Such a rule could rewrite a subscription that EMQX's own rules deny.
        let is_wide = |filter: &str| ["#", "+", "$SYS"].contains(&first_level(filter).as_str());
        let mut entries = self.authenticators.entries.iter();
        let has_client_rules = entries.any(|it| it.kind == "jwt" || it.is_http());
        let rewrites_denied =
            sources("subscribe").any(|it| is_wide(&it)) && self.acl.can_decide(0, Effect::Deny);
        let mut stop = |difference: &str| {
            let why = format!(
                "{difference}. Migrate without `rewrite`, and add it to the result after that change"
            );
            draft.error("rewrite", &why);
        };
        if self.acl.is_restrictive() || has_client_rules || rewrites_denied {
            stop(
                "EMQX authorizes a topic before rewriting it, and Skein afterwards, so the ACL, including any rules from \
                  tokens and HTTP authenticators, must name the rewritten topics",
            );
        }
        let is_mounted = !self.mounts.is_empty() || self.tree["gateway"]["lwm2m"].is_object();
        if is_mounted && sources("publish").next().is_some() {
            stop(
                "EMQX rewrites a published topic with its mount point, and Skein without, so the rules must leave it out",
            );
        }
        let automatic = self.tree["auto_subscribe"]["topics"].as_array();
        let mut automatic = automatic
            .into_iter()
            .flatten()
            .map(|it| first_level(&text(&it["topic"])));
        let may_match = |level: String| {
            level.contains('$')
                || sources("subscribe").any(|it| is_wide(&it) || first_level(&it) == level)
        };
        if sources("subscribe").next().is_some() && automatic.any(may_match) {
            stop(
                "Skein also rewrites `auto_subscribe`, and EMQX does not, so no rule must match its topics",
            );
        }
        draft.differs("rewrite", REWRITE);
    }

    /// Each of EMQX's chains has its own built-in users, and Skein has one set.
    fn shared_users(&self, draft: &mut Draft) {
        let entries = self.authenticators.entries.iter();
        let mut entries = entries.filter(|it| it.kind.ends_with("built_in_database"));
        let Some(Entry { name: first, .. }) = entries.next() else {
            return;
        };
        let chain = |name: &str| name.split('[').next().map(str::to_owned);
        for entry in entries.filter(|it| chain(&it.name) != chain(first)) {
            let why = format!(
                "Skein has one built-in database, so this would also admit the users of `{first}`. Write `backend = file` \
                 and `file = PATH`, with a file of this chain's users"
            );
            draft.error(&entry.name, &why);
        }
    }

    /// EMQX trusts every `X-Forwarded-For`. Without it, all clients of a local proxy would match rules for 127.0.0.1.
    fn forwarded_addresses(&self, draft: &mut Draft) {
        let sources = &self.acl.sources;
        let has_address = |is_wanted: fn(bool) -> bool| {
            let rules = sources.iter().flat_map(|it| it.rules.iter().flatten());
            rules.flat_map(|rule| &rule.conditions).any(|it| {
                matches!(it, Condition::Address(networks)
                    if is_wanted(networks.iter().all(|it| it.addr().is_loopback())))
            })
        };
        let mut entries = sources
            .iter()
            .map(|it| &it.entry)
            .chain(&self.authenticators.entries);
        let is_sent = entries.any(|it| text(&it.settings).contains("peerhost"));
        if !is_sent && !has_address(|_| true) {
            return;
        }
        for kind in ["ws", "wss"] {
            let named = self.tree["listeners"][kind]
                .as_object()
                .into_iter()
                .flatten();
            for (name, _) in named.filter(|(_, it)| it["trusted_proxies"].is_null()) {
                let key = format!("listeners.{kind}.{name}");
                draft.set(
                    &format!("{key}.trusted_proxies"),
                    ["127.0.0.0/8", "::1"],
                    &key,
                );
                if has_address(|is_local| !is_local) {
                    draft.error(&key, FORWARDED_RULES);
                } else if is_sent {
                    draft.differs(&key, FORWARDED);
                }
            }
        }
    }

    /// In EMQX, a listener without a zone is in `default`. In Skein it has none, which matters once something asks for it.
    fn default_zone(&self, draft: &mut Draft) {
        let is_by_zone = |rule: &AclRule| {
            rule.conditions.iter().any(|it| {
                matches!(it, Condition::Zone(_))
                    || matches!(it, Condition::Listener(names) if names.contains("zone:default"))
            })
        };
        let mut sources = self.acl.sources.iter();
        let mut entries = self.authenticators.entries.iter();
        if !sources.any(|it| it.entry.uses("${zone}") || it.has_rule(is_by_zone))
            && !entries.any(|it| it.uses("${zone}"))
        {
            return;
        }
        if !draft.has("zones.default") {
            draft.set("zones.default", json!({}), "zones.default");
        }
        let gateways = self.tree["gateway"].as_object().into_iter().flatten();
        let scopes =
            gateways.map(|(name, it)| (format!("gateway.{name}.listeners"), &it["listeners"]));
        for (scope, kinds) in scopes.chain([("listeners".to_owned(), &self.tree["listeners"])]) {
            for (kind, named) in kinds.as_object().into_iter().flatten() {
                let named = named.as_object().into_iter().flatten();
                for (name, _) in named.filter(|(_, it)| it["zone"].is_null()) {
                    let key = format!("{scope}.{kind}.{name}.zone");
                    draft.set(&key, "default", &key);
                }
            }
        }
    }
}
