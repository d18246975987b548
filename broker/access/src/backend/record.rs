//! What stands in a database about a client: rows of named values, and what they mean.

use serde_json::{Map, Value};
use shard_engine::Grant;

use super::claims::own_rules;
use super::reply::{Answer, StoredUser};
use crate::acl::{AclRule, Effect, record_of_texts, rule_of_record, truth};
use crate::credentials::{HashError, HashForm};

/// Names and values; what is not there is left out.
pub type Row = Vec<(Box<str>, String)>;

/// Who is asked about, to be compared with who was found: many databases take `ALICE` for `alice`, and rules don't.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExactMatch {
    pub(crate) client: String,
    pub(crate) username: Option<String>,
    /// The columns with the names that were asked for.
    pub(crate) named: &'static [&'static str],
    /// Whether other names may have been found, so that rows have to show them.
    pub(crate) is_lax: bool,
}

impl ExactMatch {
    /// Whether a row is about the client, and not about somebody with a similar name.
    fn is_meant(&self, row: &Row) -> Result<bool, ReplyError> {
        let shows = |name: &str| {
            row.iter()
                .any(|(column, _)| column.eq_ignore_ascii_case(name))
        };
        if let Some(hidden) = self.named.iter().find(|name| self.is_lax && !shows(name)) {
            return Err(ReplyError::NameHidden(hidden));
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

/// What rows are read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// What a client may do.
    Rules,
    /// Who a client is. Whoever finds anything may have proved that already.
    User(HashForm, bool),
}

/// Rows that say nothing that could be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplyError {
    /// It might be a condition, so it can't be passed over.
    #[error("unknown column `{0}`")]
    Column(String),
    /// It is not there, or is something else than it should be.
    #[error("`{0}` is missing or invalid")]
    Field(&'static str),
    /// See [`HashError`].
    #[error("a user's password hash: {0}")]
    Hash(#[from] HashError),
    /// There is nothing to compare a password with.
    #[error("there is no `password_hash`")]
    HashMissing,
    /// It is not clear who is meant, or there are more rules than a client may have.
    #[error("too many rows or rules")]
    Many,
    /// It is found by a name, and does not tell how that is written.
    #[error(
        "the statement must select `{0}`, because the database compares names case-insensitively"
    )]
    NameHidden(&'static str),
    /// It is found by the name of its user, and does not tell how that is written.
    #[error("an entry has no user name; check `username_attribute`")]
    NameMissing,
    /// It is no rule.
    #[error("invalid rule: {0}")]
    Rule(String),
    /// Users whom there is not seem to have salts of another length.
    #[error(
        "`salt` has {0} bytes, but `password_hash_algorithm.salt_bytes` is {1}, which would allow user enumeration"
    )]
    Salt(usize, u8),
    /// It is neither true nor false.
    #[error("`{0}` is neither true nor false")]
    Truth(String),
}

impl Reading {
    /// What the rows say.
    pub(crate) fn read(self, rows: &[Row], whom: &ExactMatch) -> Result<Answer, ReplyError> {
        let rows = rows.iter().filter(|row| !row.is_empty());
        match self {
            Self::Rules => {
                let mut all = Vec::new();
                for row in rows {
                    let rule = rule_of(row, whom)?;
                    all.extend(whom.is_meant(row)?.then_some(rule));
                }
                rules(all)
            }
            Self::User(form, is_proved) => {
                let rows: Vec<_> = rows.collect();
                match rows[..] {
                    [] => Ok(Answer::Ignore),
                    [row] => user(row, whom, form, is_proved),
                    _ => Err(ReplyError::Many),
                }
            }
        }
    }
}

fn user(
    row: &Row,
    whom: &ExactMatch,
    form: HashForm,
    is_proved: bool,
) -> Result<Answer, ReplyError> {
    if !whom.is_meant(row)? {
        return Ok(Answer::Ignore);
    }
    let (mut hash, mut salt, mut superuser) = (None, "", false);
    for (name, text) in row {
        match &*name.to_ascii_lowercase() {
            "password_hash" | "password" => hash = Some(text),
            "salt" => salt = text,
            "clientid" | "username" => {}
            "is_superuser" => {
                superuser = truth(text).ok_or_else(|| ReplyError::Truth(text.clone()))?;
            }
            _ => return Err(ReplyError::Column(name.to_string())),
        }
    }
    match hash {
        Some(hash) => {
            let password = form.password(hash, salt)?;
            Ok(Answer::User(StoredUser {
                password,
                alternatives: Vec::new(),
                superuser,
            }))
        }
        None if is_proved => Ok(Answer::Allow(Grant {
            superuser,
            ..Grant::default()
        })),
        None => Err(ReplyError::HashMissing),
    }
}

/// Several rules, in their order; none: others may know some.
fn rules(rules: Vec<AclRule>) -> Result<Answer, ReplyError> {
    if rules.is_empty() {
        return Ok(Answer::Ignore);
    }
    own_rules(rules).map(Answer::Rules).ok_or(ReplyError::Many)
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

/// A row as a rule. It may show the names that were asked for.
fn rule_of(row: &Row, whom: &ExactMatch) -> Result<AclRule, ReplyError> {
    let columns = row
        .iter()
        .map(|(name, text)| (name.to_ascii_lowercase(), text));
    let columns: Vec<_> = columns
        .filter(|(name, _)| !whom.named.contains(&&**name))
        .collect();
    let texts = columns.iter().map(|(name, text)| (&**name, text.as_str()));
    let record = record_of_texts(texts).map_err(ReplyError::Rule)?;
    rule_of_record(&Value::Object(record)).map_err(ReplyError::Rule)
}

/// What is allowed on a topic: an action, or a JSON object with one and with conditions.
pub(super) fn allowance(topic: &str, text: &str) -> Result<AclRule, ReplyError> {
    let mut fields = if text.starts_with('{') {
        serde_json::from_str(text).map_err(|error| ReplyError::Rule(error.to_string()))?
    } else {
        Map::from_iter([("action".to_owned(), Value::from(text))])
    };
    fields.insert("topic".to_owned(), Value::from(topic));
    let permission = fields.entry("permission");
    permission.or_insert_with(|| Value::from("allow"));
    rule_of_record(&Value::Object(fields)).map_err(ReplyError::Rule)
}

#[cfg(test)]
pub(crate) mod tests;
