//! SQL statements for `PostgreSQL` and `MySQL`. Client input is sent only in bind parameters.

mod exact_names;

use std::sync::Arc;

use super::QueryError;
use super::record::{ExactMatch, ReplyError, Row, RowKind};
use super::reply::Answer;
use super::template::{Part, Purpose, Template, TemplateValues, Variable};
use crate::credentials::HashSettings;

/// The syntax of bind parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// `?`.
    MySql,
    /// `$1`, `$2`, ...
    PostgreSql,
}

/// An SQL statement with placeholders.
#[derive(Clone, Debug)]
pub struct SqlTemplate {
    statement: Arc<str>,
    values: Vec<Variable>,
    row_kind: RowKind,
    /// Whether the database may compare names case-insensitively, as `MySQL` does by default.
    is_case_insensitive: bool,
}

/// A statement and its parameters, which may contain the client's password.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlRequest {
    /// The statement, which is the same for all clients.
    pub statement: Arc<str>,
    /// The bind parameters in order; `None` is NULL.
    pub values: Vec<Option<String>>,
    row_kind: RowKind,
    identity: ExactMatch,
}

impl SqlTemplate {
    /// Converts placeholders such as `${username}` to bind parameters, dropping single quotes
    /// directly around them.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`], or [`QueryError::Quoted`] if a placeholder is inside a string or
    /// identifier.
    pub fn new(
        text: &str,
        dialect: Dialect,
        purpose: Purpose,
        hash: HashSettings,
    ) -> Result<Self, QueryError> {
        let text = unquote_placeholders(text);
        let exact = with_exact_names(&text, purpose).filter(|_| dialect == Dialect::MySql);
        let Template(parts) = Template::parse(exact.as_ref().unwrap_or(&text), purpose)?;
        let (mut statement, mut values) = (String::new(), Vec::new());
        let mut quote = None;
        for part in &parts {
            match part {
                Part::Text(text) => {
                    quote = text.chars().fold(quote, next_quote_state);
                    statement.push_str(text);
                }
                Part::Variable(_) if quote.is_some() => return Err(QueryError::Quoted),
                Part::Variable(variable) => {
                    values.push(variable.clone());
                    let parameter = match dialect {
                        Dialect::MySql => "?".to_owned(),
                        Dialect::PostgreSql => format!("${}", values.len()),
                    };
                    statement.push_str(&parameter);
                }
            }
        }
        let is_verified = values.contains(&Variable::Password);
        Ok(Self {
            statement: statement.into(),
            values,
            row_kind: match purpose {
                Purpose::Authentication => RowKind::User(hash, is_verified),
                Purpose::Authorization => RowKind::Rules,
            },
            is_case_insensitive: dialect == Dialect::MySql && exact.is_none(),
        })
    }

    /// The names that the statement must select, because the database may not compare them exactly.
    #[must_use]
    pub fn required_columns(&self) -> &'static [&'static str] {
        if self.is_case_insensitive {
            self.name_columns()
        } else {
            &[]
        }
    }

    /// The statement with bind parameters, as the database gets it.
    #[must_use]
    pub fn statement(&self) -> &str {
        &self.statement
    }

    /// Checks the names of the statement's result columns.
    ///
    /// # Errors
    ///
    /// The first column that is missing or unknown.
    pub fn check_columns(&self, columns: &[String]) -> Result<(), ReplyError> {
        let lowercase: Vec<_> = columns.iter().map(|it| it.to_ascii_lowercase()).collect();
        let columns: Vec<_> = lowercase.iter().map(String::as_str).collect();
        let mut required = self.required_columns().iter().copied();
        if let Some(missing) = required.find(|it| !columns.contains(it)) {
            return Err(ReplyError::NameNotSelected(missing));
        }
        self.row_kind.check_columns(&columns, self.name_columns())
    }

    /// The names that the statement looks up.
    fn name_columns(&self) -> &'static [&'static str] {
        match (
            self.has(Variable::is_client_id),
            self.has(Variable::is_username),
        ) {
            // The row may match on either name, so neither counts as verified.
            (true, true) if self.row_kind != RowKind::Rules => &[],
            (true, true) => &["clientid", "username"],
            (true, false) => &["clientid"],
            (false, true) => &["username"],
            (false, false) => &[],
        }
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        self.values.iter().any(predicate)
    }

    pub(super) fn fill(&self, inputs: &TemplateValues<'_>) -> Option<SqlRequest> {
        let values = self.values.iter().map(|variable| variable.value(inputs));
        let values: Vec<_> = values.collect();
        // No stored name contains NUL, and some databases reject it.
        let is_text = |value: &Option<String>| value.as_ref().is_none_or(|it| !it.contains('\0'));
        values.iter().all(is_text).then(|| SqlRequest {
            statement: Arc::clone(&self.statement),
            values,
            row_kind: self.row_kind,
            identity: ExactMatch {
                client: inputs.client.to_owned(),
                username: inputs.username.map(ToOwned::to_owned),
                name_columns: self.name_columns(),
                is_case_insensitive: self.is_case_insensitive,
            },
        })
    }
}

/// A statement for `MySQL` that finds only rows with the client's exact names, if `text` can be turned into one.
fn with_exact_names(text: &str, purpose: Purpose) -> Option<String> {
    // Such a lookup does not show that the row belongs to the name.
    let is_ambiguous = exact_names::has_alternatives(text)
        || text.contains("${username}") && text.contains("${clientid}");
    exact_names::rewrite(text).filter(|_| purpose == Purpose::Authorization || !is_ambiguous)
}

/// Rewrites `'${name}'` to `${name}`.
fn unquote_placeholders(text: &str) -> String {
    let mut parts = text.split("'${");
    let mut unquoted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let part = match part.split_once('}') {
            Some((name, rest)) if rest.starts_with('\'') => format!("${{{name}}}{}", &rest[1..]),
            _ => format!("'${{{part}"),
        };
        unquoted.push_str(&part);
    }
    unquoted
}

/// The quote that is open after a character.
const fn next_quote_state(open: Option<char>, character: char) -> Option<char> {
    match (open, character) {
        (None, '\'' | '"' | '`') => Some(character),
        (Some(quote), _) if quote == character => None,
        _ => open,
    }
}

impl SqlRequest {
    /// The values that the answer depends on.
    pub(super) fn cache_key_parts(&self) -> impl Iterator<Item = Option<&str>> {
        // A user row is checked against both of the client's names. Rule rows are checked only
        // against names that are parameters already.
        let identity = matches!(self.row_kind, RowKind::User(..)).then_some(&self.identity);
        let identity = identity
            .into_iter()
            .flat_map(|identity| [Some(identity.client.as_str()), identity.username.as_deref()]);
        let values = self.values.iter().map(Option::as_deref);
        [Some(&*self.statement)]
            .into_iter()
            .chain(values)
            .chain(identity)
    }

    /// Interprets the result rows.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, rows: &[Row]) -> Result<Answer, ReplyError> {
        self.row_kind.read(rows, &self.identity)
    }
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::inputs;
    use super::*;

    fn template(text: &str, dialect: Dialect) -> Result<SqlTemplate, QueryError> {
        let purpose = Purpose::Authentication;
        SqlTemplate::new(text, dialect, purpose, HashSettings::default())
    }

    #[test]
    fn a_name_is_never_a_part_of_the_statement() {
        let text =
            "SELECT a FROM \"t's\" WHERE u = '${username}' AND c=${clientid} AND x = 'it''s'";
        for (dialect, expected) in [
            (Dialect::PostgreSql, ["$1", "$2"]),
            (Dialect::MySql, ["?", "?"]),
        ] {
            let template = template(text, dialect).expect("valid");
            for name in [
                "alice",
                "' OR 1=1 --",
                "\\' OR 1=1 #",
                "$1",
                "?",
                "${clientid}",
            ] {
                let request = template.fill(&inputs(Some(name))).expect("a request");
                let [first, second] = expected;
                let statement = format!(
                    "SELECT a FROM \"t's\" WHERE u = {first} AND c={second} AND x = 'it''s'"
                );
                assert_eq!(*request.statement, *statement);
                assert_eq!(
                    request.values,
                    [Some(name.to_owned()), Some("c".to_owned())]
                );
            }
        }
    }

    #[test]
    fn a_missing_user_name_is_bound_as_null() {
        let template = template("SELECT ${username}", Dialect::MySql).expect("valid");
        let request = template.fill(&inputs(None)).expect("a request");
        assert_eq!(request.values, [None]);
        assert!(template.fill(&inputs(Some("a\0b"))).is_none());
    }

    #[test]
    fn cache_keys_cover_the_names_that_rows_are_checked_against() {
        let digest = |purpose, client, username| {
            let text = "SELECT username, password_hash FROM u WHERE id = ${clientid}";
            let text = match purpose {
                Purpose::Authentication => text,
                Purpose::Authorization => "SELECT topic FROM u WHERE name = ${username}",
            };
            let template = SqlTemplate::new(text, Dialect::MySql, purpose, HashSettings::default());
            let inputs = TemplateValues {
                client,
                ..inputs(Some(username))
            };
            let request = template.expect("valid").fill(&inputs);
            super::super::Request::Sql(request.expect("a request")).digest()
        };
        let (user, rules) = (Purpose::Authentication, Purpose::Authorization);
        assert_eq!(digest(user, "c", "alice"), digest(user, "c", "alice"));
        // The cached row for `alice` must not authenticate another user name.
        assert_ne!(digest(user, "c", "alice"), digest(user, "c", "bob"));
        assert_eq!(digest(rules, "c", "alice"), digest(rules, "d", "alice"));
    }

    /// `MySQL` treats such names as equal.
    #[test]
    fn rows_for_a_name_in_another_case_are_ignored() {
        use crate::backend::record::ReplyError;
        let read = |dialect, purpose, placeholder: &str, columns: &[(&str, &str)]| {
            let text = format!("SELECT * FROM t WHERE a = {placeholder}");
            let template = SqlTemplate::new(&text, dialect, purpose, HashSettings::default());
            let request = template.expect("valid").fill(&inputs(Some("ALICE")));
            let columns = columns.iter();
            let row = columns.map(|(name, text)| ((*name).into(), (*text).to_owned()));
            request.expect("a request").read(&[row.collect()])
        };
        let (user, rules) = (Purpose::Authentication, Purpose::Authorization);
        let hash = ("password_hash", "$plain$x");
        let rule = [("permission", "allow"), ("action", "all"), ("topic", "a")];
        for (purpose, row) in [(user, &[hash][..]), (rules, &rule[..])] {
            let with = |more| [row, &[more]].concat();
            for dialect in [Dialect::MySql, Dialect::PostgreSql] {
                let found = read(
                    dialect,
                    purpose,
                    "${username}",
                    &with(("Username", "alice")),
                );
                assert!(matches!(found, Ok(Answer::Ignore)), "{found:?}");
                let found = read(
                    dialect,
                    purpose,
                    "${username}",
                    &with(("username", "ALICE")),
                );
                assert!(
                    matches!(found, Ok(Answer::User(_) | Answer::Rules(_))),
                    "{found:?}"
                );
                let found = read(dialect, purpose, "${clientid}", &with(("clientid", "C")));
                assert!(matches!(found, Ok(Answer::Ignore)), "{found:?}");
            }
            for (placeholder, column) in [("${username}", "username"), ("${clientid}", "clientid")]
            {
                assert!(read(Dialect::MySql, purpose, placeholder, row).is_ok());
                let hidden = read(
                    Dialect::MySql,
                    purpose,
                    &format!("TRIM({placeholder})"),
                    row,
                );
                assert_eq!(hidden.err(), Some(ReplyError::NameNotSelected(column)));
                assert!(read(Dialect::PostgreSql, purpose, placeholder, row).is_ok());
            }
        }
        let either = "${username} OR b = ${clientid}";
        assert!(read(Dialect::MySql, user, either, &[hash]).is_ok());
        assert!(read(Dialect::MySql, rules, either, &rule).is_ok());
        let pattern = "${username} OR b LIKE ${clientid}";
        assert!(read(Dialect::MySql, rules, pattern, &rule).is_err());
        let or_address = "${username} OR b = ${peerhost}";
        assert!(read(Dialect::MySql, user, or_address, &[hash]).is_err());
        // The query has no user name, so its cached answer may be used for other users.
        let wrong = [&rule[..], &[("username", "ALICE")]].concat();
        let wrong = read(Dialect::MySql, rules, "${topic}", &wrong);
        assert!(matches!(wrong.err(), Some(ReplyError::Rule(why)) if why.contains("`username`")));
    }

    #[test]
    fn a_placeholder_inside_quotes_is_rejected() {
        for text in [
            "SELECT 1 WHERE u = 'user-${username}'",
            "SELECT 1 WHERE u = '${username}-x'",
            "SELECT 1 FROM \"${username}\"",
            "SELECT 1 FROM `t-${clientid}`",
            "SELECT 1 WHERE u = '${username}${clientid}'",
        ] {
            let error = template(text, Dialect::PostgreSql).map(|_| ());
            assert_eq!(error, Err(QueryError::Quoted), "{text}");
        }
        assert!(template("SELECT ${topic}", Dialect::MySql).is_err());
    }
}
