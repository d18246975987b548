//! Interprets database rows as users or ACL rules.

use serde_json::{Map, Value};
use shard_engine::Grant;

use super::claims::client_rule_set;
use super::reply::{Answer, StoredUser};
use crate::acl::{
    AclRule, Condition, Effect, PATTERNS_BYTES_MAX, RULE_FIELDS, parse_bool, record_from_strings,
    rule_from_record,
};
use crate::credentials::{HashError, HashSettings};

/// The columns that [`user`] accepts.
const USER_COLUMNS: &[&str] = &[
    "password_hash",
    "password",
    "salt",
    "is_superuser",
    "clientid",
    "username",
];

/// Column names and values, without NULL columns.
pub type Row = Vec<(Box<str>, String)>;

/// The names that returned rows must match exactly. Many databases ignore case, but ACL rules do
/// not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExactMatch {
    pub(crate) client: String,
    pub(crate) username: Option<String>,
    /// The name columns that the query filters by.
    pub(crate) name_columns: &'static [&'static str],
    /// Whether the database may ignore case, so that rows must include those columns.
    pub(crate) is_case_insensitive: bool,
}

impl ExactMatch {
    /// Whether the names in a row equal the client's exactly.
    fn matches(&self, row: &Row) -> Result<bool, ReplyError> {
        let has_column = |name: &str| {
            row.iter()
                .any(|(column, _)| column.eq_ignore_ascii_case(name))
        };
        if let Some(missing) = self
            .name_columns
            .iter()
            .find(|name| self.is_case_insensitive && !has_column(name))
        {
            return Err(ReplyError::NameNotSelected(missing));
        }
        Ok(row.iter().all(|(column, text)| {
            if column.eq_ignore_ascii_case("clientid") {
                *text == self.client
            } else if column.eq_ignore_ascii_case("username") {
                Some(text) == self.username.as_ref()
            } else {
                true
            }
        }))
    }
}

/// What the rows of a query represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowKind {
    /// ACL rules.
    Rules,
    /// A user. The flag is set if the query itself checks the password.
    User(HashSettings, bool),
}

/// Why a backend's reply is unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplyError {
    /// An unknown column, which cannot be ignored because it might be a condition.
    #[error("unknown column `{0}`")]
    Column(String),
    /// A query does not return a column that every row needs.
    #[error("the statement must select `{0}`")]
    NotSelected(&'static str),
    /// A field is missing or invalid.
    #[error("`{0}` is missing or invalid")]
    Field(&'static str),
    /// See [`HashError`].
    #[error("a user's password hash: {0}")]
    Hash(#[from] HashError),
    /// The user has no password hash.
    #[error("there is no `password_hash`")]
    HashMissing,
    /// Several users matched, or there are too many rules or passwords.
    #[error("too many rows or rules")]
    TooMany,
    /// A case-insensitive query does not return the name that it filters by.
    #[error(
        "the statement must select `{0}`, because the database compares names case-insensitively"
    )]
    NameNotSelected(&'static str),
    /// An LDAP entry found by user name lacks the user name attribute.
    #[error("an entry has no user name; check `username_attribute`")]
    NameMissing,
    /// A rule is invalid.
    #[error("invalid rule: {0}")]
    Rule(String),
    /// The salt length differs from that of the decoys for unknown users.
    #[error(
        "`salt` has {0} bytes, but `password_hash_algorithm.salt_bytes` is {1}, which would allow user enumeration"
    )]
    Salt(usize, u8),
    /// A Boolean value is invalid.
    #[error("`{0}` is neither true nor false")]
    Boolean(String),
}

impl RowKind {
    /// Checks that rows with these lowercase `columns` can be read. The query filters by `names`.
    pub(crate) fn check_columns(self, columns: &[&str], names: &[&str]) -> Result<(), ReplyError> {
        let required: &[&'static str] = match self {
            Self::Rules => &["permission", "action", "topic"],
            Self::User(_, false) if !columns.contains(&"password") => &["password_hash"],
            Self::User(..) => &[],
        };
        if let Some(missing) = required.iter().copied().find(|it| !columns.contains(it)) {
            return Err(ReplyError::NotSelected(missing));
        }
        let known = match self {
            Self::Rules => RULE_FIELDS,
            Self::User(..) => USER_COLUMNS,
        };
        for column in columns {
            if !known.contains(column) && !names.contains(column) {
                return Err(ReplyError::Column((*column).to_owned()));
            }
        }
        Ok(())
    }

    /// Converts the rows to an answer.
    pub(crate) fn read(self, rows: &[Row], identity: &ExactMatch) -> Result<Answer, ReplyError> {
        let rows = rows.iter().filter(|row| !row.is_empty());
        match self {
            Self::Rules => {
                let mut size = PatternSize::default();
                let mut all = Vec::new();
                for row in rows {
                    let rule = rule_from_row(row, identity)?;
                    if identity.matches(row)? {
                        size.add(&rule)?;
                        all.push(rule);
                    }
                }
                rules(all)
            }
            Self::User(settings, is_verified) => {
                let rows: Vec<_> = rows.collect();
                match rows[..] {
                    [] => Ok(Answer::Ignore),
                    [row] => user(row, identity, settings, is_verified),
                    _ => Err(ReplyError::TooMany),
                }
            }
        }
    }
}

/// Interprets a user's row. `is_verified` means that the query has checked the password.
fn user(
    row: &Row,
    identity: &ExactMatch,
    settings: HashSettings,
    is_verified: bool,
) -> Result<Answer, ReplyError> {
    if !identity.matches(row)? {
        return Ok(Answer::Ignore);
    }
    let (mut hash, mut salt, mut superuser) = (None, "", false);
    for (name, text) in row {
        match &*name.to_ascii_lowercase() {
            "password_hash" | "password" => hash = Some(text),
            "salt" => salt = text,
            "clientid" | "username" => {}
            "is_superuser" => {
                superuser = parse_bool(text).ok_or_else(|| ReplyError::Boolean(text.clone()))?;
            }
            _ => return Err(ReplyError::Column(name.to_string())),
        }
    }
    match hash {
        Some(hash) => {
            let password = settings.password(hash, salt)?;
            Ok(Answer::User(StoredUser {
                password,
                alternatives: Vec::new(),
                superuser,
            }))
        }
        None if is_verified => Ok(Answer::Allow(Grant {
            superuser,
            ..Grant::default()
        })),
        None => Err(ReplyError::HashMissing),
    }
}

/// Wraps ordered rules in an answer. An empty list defers to the next source.
fn rules(rules: Vec<AclRule>) -> Result<Answer, ReplyError> {
    if rules.is_empty() {
        return Ok(Answer::Ignore);
    }
    client_rule_set(rules)
        .map(Answer::Rules)
        .ok_or(ReplyError::TooMany)
}

/// Rules from a source without an order: a Redis hash or LDAP attributes. Each group is one stored value and keeps its inner
/// order. Groups that only deny come first and those that only allow last, so the result does not depend on the server's order
/// as long as the caller sorts the groups that do both.
pub(super) fn deny_first(mut groups: Vec<Vec<AclRule>>) -> Result<Answer, ReplyError> {
    groups.sort_by_key(|group| {
        let has = |effect| group.iter().any(|rule| rule.effect == effect);
        (has(Effect::Allow), !has(Effect::Deny))
    });
    rules(groups.into_iter().flatten().collect())
}

/// The bytes of the regular expressions in a reply so far.
#[derive(Default)]
pub(super) struct PatternSize(usize);

impl PatternSize {
    /// Counts a rule. Fails at the limit of one client, before further rules are compiled.
    pub(super) fn add(&mut self, rule: &AclRule) -> Result<(), ReplyError> {
        self.0 += rule
            .conditions
            .iter()
            .map(Condition::pattern_bytes)
            .sum::<usize>();
        if self.0 > PATTERNS_BYTES_MAX {
            return Err(ReplyError::TooMany);
        }
        Ok(())
    }
}

/// Parses a row as a rule, skipping the name columns that the query filters by.
fn rule_from_row(row: &Row, identity: &ExactMatch) -> Result<AclRule, ReplyError> {
    let columns = row
        .iter()
        .map(|(name, text)| (name.to_ascii_lowercase(), text));
    let columns: Vec<_> = columns
        .filter(|(name, _)| !identity.name_columns.contains(&&**name))
        .collect();
    let texts = columns.iter().map(|(name, text)| (&**name, text.as_str()));
    let record = record_from_strings(texts).map_err(ReplyError::Rule)?;
    rule_from_record(&Value::Object(record)).map_err(ReplyError::Rule)
}

/// Parses the rule for `topic` from an action, or a JSON object with an action and conditions. It
/// allows by default.
pub(super) fn topic_rule(topic: &str, text: &str) -> Result<AclRule, ReplyError> {
    let mut fields = if text.starts_with('{') {
        serde_json::from_str(text).map_err(|error| ReplyError::Rule(error.to_string()))?
    } else {
        Map::from_iter([("action".to_owned(), Value::from(text))])
    };
    fields.insert("topic".to_owned(), Value::from(topic));
    let permission = fields.entry("permission");
    permission.or_insert_with(|| Value::from("allow"));
    rule_from_record(&Value::Object(fields)).map_err(ReplyError::Rule)
}

#[cfg(test)]
pub(crate) mod tests;
