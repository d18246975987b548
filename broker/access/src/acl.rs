//! ACL rules and bans: their meaning, syntax and index.

mod bans;
mod dynamic;
#[cfg(test)]
pub(crate) mod fixtures;
mod import;
mod index;
mod names;
mod pattern;
mod pattern_guard;
mod record;
pub(crate) mod rule;
mod rule_set;
mod shadowing;
mod syntax;
mod trie;

pub use self::bans::{BanFilter, BanIndex, BannedBy, Bans};
pub use self::dynamic::{
    ClientRules, DynamicAcl, DynamicRule, ListChange, ParsedRules, RuleList, RuleScope,
};
pub use self::import::{Translation, rules_of_emqx, rules_of_mosquitto};
pub(crate) use self::names::last_line;
pub use self::names::{Names, NamesError};
pub use self::pattern::{Level, Pattern, PatternError, Placeholder};
pub(crate) use self::pattern_guard::admit_pattern;
pub use self::pattern_guard::with_pattern_guard;
pub(crate) use self::record::{
    PATTERNS_BYTES_MAX, RULE_FIELDS, RULES_MAX, parse_bool, pattern, record_from_strings,
    rule_from_record, rules_from_records,
};
pub use self::rule::{AclRule, Actions, Condition, Effect, RuleOrigin};
pub use self::rule_set::RuleSet;
pub use self::shadowing::{Shadowed, shadowed_rules};
pub use self::syntax::{RuleError, parse_rules, rules_of_file};
