//! Statements for `PostgreSQL` and `MySQL`. What a client calls itself is sent apart from them, and so never a part of them.

use std::sync::Arc;

use super::QueryError;
use super::record::{ExactMatch, Reading, ReplyError, Row};
use super::reply::Answer;
use super::template::{Fact, Facts, Part, Purpose, Template};
use crate::credentials::HashForm;

/// How a statement says that a value belongs there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// `?`.
    MySql,
    /// `$1`, `$2`, ...
    PostgreSql,
}

/// A statement with places for what is known of a client.
#[derive(Clone, Debug)]
pub struct SqlTemplate {
    statement: Arc<str>,
    values: Vec<Fact>,
    reading: Reading,
    /// Whether it compares names as people do, who don't mind capitals: `MySQL` does, if nobody tells it otherwise.
    is_lax: bool,
}

/// A statement and its values. They may hold the client's password.
#[derive(Clone, PartialEq, Eq)]
pub struct SqlRequest {
    /// What to ask, the same for all clients.
    pub statement: Arc<str>,
    /// For its places, in order; `None` is NULL.
    pub values: Vec<Option<String>>,
    reading: Reading,
    whom: ExactMatch,
}

impl SqlTemplate {
    /// Understands a statement in which `${username}` and the like stand for values. Quotes around a place are left out.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`], and [`QueryError::Quoted`] if a place is a part of a text.
    pub fn new(
        text: &str,
        dialect: Dialect,
        purpose: Purpose,
        hash: HashForm,
    ) -> Result<Self, QueryError> {
        let Template(parts) = Template::parse(&bare(text), purpose)?;
        let (mut statement, mut values) = (String::new(), Vec::new());
        let mut quote = None;
        for part in &parts {
            match part {
                Part::Text(text) => {
                    quote = text.chars().fold(quote, after);
                    statement.push_str(text);
                }
                Part::Fact(_) if quote.is_some() => return Err(QueryError::Quoted),
                Part::Fact(fact) => {
                    values.push(fact.clone());
                    let place = match dialect {
                        Dialect::MySql => "?".to_owned(),
                        Dialect::PostgreSql => format!("${}", values.len()),
                    };
                    statement.push_str(&place);
                }
            }
        }
        let is_proved = values.contains(&Fact::Password);
        Ok(Self {
            statement: statement.into(),
            values,
            reading: match purpose {
                Purpose::Authentication => Reading::User(hash, is_proved),
                Purpose::Authorization => Reading::Rules,
            },
            is_lax: dialect == Dialect::MySql,
        })
    }

    pub(super) fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        self.values.iter().any(is_wanted)
    }

    pub(super) fn fill(&self, facts: &Facts<'_>) -> Option<SqlRequest> {
        let values = self.values.iter().map(|fact| fact.value(facts));
        let values: Vec<_> = values.collect();
        // No database has a text with such a character, and some complain.
        let is_text = |value: &Option<String>| value.as_ref().is_none_or(|it| !it.contains('\0'));
        values.iter().all(is_text).then(|| SqlRequest {
            statement: Arc::clone(&self.statement),
            values,
            reading: self.reading,
            whom: ExactMatch {
                client: facts.client.to_owned(),
                username: facts.username.map(ToOwned::to_owned),
                named: match (self.has(Fact::is_client_id), self.has(Fact::is_username)) {
                    // Whoever may be found by either has proved to be neither.
                    (true, true) if self.reading != Reading::Rules => &[],
                    (true, true) => &["clientid", "username"],
                    (true, false) => &["clientid"],
                    (false, true) => &["username"],
                    (false, false) => &[],
                },
                is_lax: self.is_lax,
            },
        })
    }
}

/// The text with places instead of quotes with nothing but a place between them: `'${username}'`.
fn bare(text: &str) -> String {
    let mut parts = text.split("'${");
    let mut bare = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let part = match part.split_once('}') {
            Some((name, rest)) if rest.starts_with('\'') => format!("${{{name}}}{}", &rest[1..]),
            _ => format!("'${{{part}"),
        };
        bare.push_str(&part);
    }
    bare
}

/// The quote that is open after a character.
const fn after(open: Option<char>, character: char) -> Option<char> {
    match (open, character) {
        (None, '\'' | '"' | '`') => Some(character),
        (Some(quote), _) if quote == character => None,
        _ => open,
    }
}

impl SqlRequest {
    /// Everything on which the answer depends.
    pub(super) fn texts(&self) -> impl Iterator<Item = Option<&str>> {
        // A user who is found has to be this client, whatever was asked for. Rules are compared with names in question only.
        let whom = matches!(self.reading, Reading::User(..)).then_some(&self.whom);
        let whom = whom
            .into_iter()
            .flat_map(|whom| [Some(whom.client.as_str()), whom.username.as_deref()]);
        let values = self.values.iter().map(Option::as_deref);
        [Some(&*self.statement)]
            .into_iter()
            .chain(values)
            .chain(whom)
    }

    /// What the rows that were found say.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, rows: &[Row]) -> Result<Answer, ReplyError> {
        self.reading.read(rows, &self.whom)
    }
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::facts;
    use super::*;

    fn template(text: &str, dialect: Dialect) -> Result<SqlTemplate, QueryError> {
        let purpose = Purpose::Authentication;
        SqlTemplate::new(text, dialect, purpose, HashForm::default())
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
                let request = template.fill(&facts(Some(name))).expect("it can be asked");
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
    fn who_has_no_name_is_null_and_not_empty() {
        let template = template("SELECT ${username}", Dialect::MySql).expect("valid");
        let request = template.fill(&facts(None)).expect("it can be asked");
        assert_eq!(request.values, [None]);
        assert!(template.fill(&facts(Some("a\0b"))).is_none());
    }

    #[test]
    fn what_is_known_of_one_client_is_not_said_of_another() {
        let digest = |purpose, client, username| {
            let text = "SELECT username, password_hash FROM u WHERE id = ${clientid}";
            let text = match purpose {
                Purpose::Authentication => text,
                Purpose::Authorization => "SELECT topic FROM u WHERE name = ${username}",
            };
            let template = SqlTemplate::new(text, Dialect::MySql, purpose, HashForm::default());
            let facts = Facts {
                client,
                ..facts(Some(username))
            };
            let request = template.expect("valid").fill(&facts);
            super::super::Request::Sql(request.expect("it can be asked")).digest()
        };
        let (user, rules) = (Purpose::Authentication, Purpose::Authorization);
        assert_eq!(digest(user, "c", "alice"), digest(user, "c", "alice"));
        // The row says `alice`: whoever calls himself otherwise is not let in by what was said of her.
        assert_ne!(digest(user, "c", "alice"), digest(user, "c", "bob"));
        assert_eq!(digest(rules, "c", "alice"), digest(rules, "d", "alice"));
    }

    /// To `MySQL` they are the same.
    #[test]
    fn nobody_gets_what_belongs_to_a_similar_name() {
        use crate::backend::record::ReplyError;
        let read = |dialect, purpose, named, columns: &[(&str, &str)]| {
            let text = format!("SELECT * FROM t WHERE a = {named}");
            let template = SqlTemplate::new(&text, dialect, purpose, HashForm::default());
            let request = template.expect("valid").fill(&facts(Some("ALICE")));
            let columns = columns.iter();
            let row = columns.map(|(name, text)| ((*name).into(), (*text).to_owned()));
            request.expect("it can be asked").read(&[row.collect()])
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
            for (named, column) in [("${username}", "username"), ("${clientid}", "clientid")] {
                let hidden = read(Dialect::MySql, purpose, named, row);
                assert_eq!(hidden.err(), Some(ReplyError::NameHidden(column)));
                assert!(read(Dialect::PostgreSql, purpose, named, row).is_ok());
            }
        }
        let either = "${username} OR b = ${clientid}";
        assert!(read(Dialect::MySql, user, either, &[hash]).is_ok());
        assert!(read(Dialect::MySql, rules, either, &rule).is_err());
        // Who is meant was not asked for, so the answer may be remembered for others.
        let wrong = [&rule[..], &[("username", "ALICE")]].concat();
        let wrong = read(Dialect::MySql, rules, "${topic}", &wrong);
        assert!(matches!(wrong.err(), Some(ReplyError::Rule(why)) if why.contains("`username`")));
    }

    #[test]
    fn a_place_within_a_text_is_refused() {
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
