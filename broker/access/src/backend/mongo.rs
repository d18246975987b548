//! Searches in `MongoDB`. What a client calls itself is a text in them, and never an operator.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::QueryError;
use super::claims::text;
use super::record::{ExactMatch, Reading, ReplyError, Row};
use super::reply::Answer;
use super::template::{Fact, Facts, Purpose, Template};
use crate::acl::RULES_MAX;
use crate::credentials::HashForm;

/// Operators below which a text is a value. Others take it for code, an expression or the name of a field.
const COMPARISONS: [&str; 14] = [
    "$all",
    "$and",
    "$elemMatch",
    "$eq",
    "$gt",
    "$gte",
    "$in",
    "$lt",
    "$lte",
    "$ne",
    "$nin",
    "$nor",
    "$not",
    "$or",
];

/// What a user consists of.
const USER: [&str; 3] = ["password_hash", "salt", "is_superuser"];

/// A search with places for what is known of a client.
#[derive(Clone, Debug)]
pub struct MongoTemplate {
    collection: Arc<str>,
    filter: Vec<(String, Term)>,
    reading: Reading,
}

/// A part of a filter.
#[derive(Clone, Debug)]
enum Term {
    Fields(Vec<(String, Self)>),
    List(Vec<Self>),
    /// There are no places in it.
    Same(Value),
    Text(Template),
}

/// A search for what concerns one client.
#[derive(Clone, PartialEq, Eq)]
pub struct MongoRequest {
    /// Where.
    pub collection: Arc<str>,
    /// For which documents.
    pub filter: Map<String, Value>,
    reading: Reading,
    whom: ExactMatch,
}

impl MongoTemplate {
    /// Understands a filter in whose values `${username}` and the like stand for the client's: `{"username": "${username}"}`.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`]; [`QueryError::Operator`] if a place would be more than a value;
    /// [`QueryError::Everybody`] if a search for a user has no place for who he is.
    pub fn new(
        collection: &str,
        filter: &Map<String, Value>,
        purpose: Purpose,
        hash: HashForm,
    ) -> Result<Self, QueryError> {
        let template = Self {
            collection: collection.into(),
            filter: fields(filter, purpose)?,
            reading: match purpose {
                Purpose::Authentication => Reading::User(hash, false),
                Purpose::Authorization => Reading::Rules,
            },
        };
        let is_name = |fact: &Fact| {
            fact.is_client_id() || fact.is_username() || fact.is_certified() || fact.is_attribute()
        };
        let is_for_one = purpose == Purpose::Authorization || template.has(is_name);
        // It would be compared with hashes.
        if !is_for_one || template.has(Fact::is_password) {
            return Err(QueryError::Everybody);
        }
        Ok(template)
    }

    pub(super) fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        self.filter.iter().any(|(_, term)| term.has(is_wanted))
    }

    /// `None` if something that is wanted is not known of the client: to the server that would be all who lack it, too.
    pub(super) fn fill(&self, facts: &Facts<'_>) -> Option<MongoRequest> {
        Some(MongoRequest {
            collection: Arc::clone(&self.collection),
            filter: filled(&self.filter, facts)?,
            reading: self.reading,
            whom: match self.reading {
                Reading::Rules => ExactMatch {
                    client: facts.client.to_owned(),
                    username: facts.username.map(ToOwned::to_owned),
                    named: &["clientid", "username"],
                    is_lax: false,
                },
                // The server has compared them, and does so to the letter.
                Reading::User(..) => ExactMatch::default(),
            },
        })
    }
}

fn fields(
    fields: &Map<String, Value>,
    purpose: Purpose,
) -> Result<Vec<(String, Term)>, QueryError> {
    let terms = fields.iter().map(|(name, value)| {
        let term = Term::new(value, purpose)?;
        let is_value = !name.starts_with('$') || COMPARISONS.contains(&&**name);
        // Names end with a zero on their way.
        let is_name = !name.contains("${") && !name.contains('\0');
        if !is_name || !is_value && term.has(|_| true) {
            return Err(QueryError::Operator(name.clone()));
        }
        Ok((name.clone(), term))
    });
    terms.collect()
}

fn filled(fields: &[(String, Term)], facts: &Facts<'_>) -> Option<Map<String, Value>> {
    let fields = fields.iter();
    fields
        .map(|(name, term)| Some((name.clone(), term.fill(facts)?)))
        .collect()
}

impl Term {
    fn new(value: &Value, purpose: Purpose) -> Result<Self, QueryError> {
        Ok(match value {
            Value::Array(items) => {
                let items = items.iter().map(|item| Self::new(item, purpose));
                Self::List(items.collect::<Result<_, _>>()?)
            }
            Value::Object(inner) => Self::Fields(fields(inner, purpose)?),
            Value::String(text) => Self::Text(Template::parse(text, purpose)?),
            Value::Bool(_) | Value::Null | Value::Number(_) => Self::Same(value.clone()),
        })
    }

    fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        match self {
            Self::Fields(fields) => fields.iter().any(|(_, term)| term.has(is_wanted)),
            Self::List(items) => items.iter().any(|item| item.has(is_wanted)),
            Self::Same(_) => false,
            Self::Text(template) => template.has(is_wanted),
        }
    }

    fn fill(&self, facts: &Facts<'_>) -> Option<Value> {
        Some(match self {
            Self::Fields(fields) => Value::Object(filled(fields, facts)?),
            Self::List(items) => {
                let items = items.iter().map(|item| item.fill(facts));
                Value::Array(items.collect::<Option<_>>()?)
            }
            Self::Same(value) => value.clone(),
            Self::Text(template) => {
                Value::String(template.fill_known(facts, |value, text| text.push_str(value))?)
            }
        })
    }
}

impl MongoRequest {
    /// Everything on which the answer depends.
    pub(super) fn texts(&self) -> [Option<String>; 4] {
        let filter = Value::Object(self.filter.clone()).to_string();
        let (client, username) = (self.whom.client.clone(), self.whom.username.clone());
        [
            Some(self.collection.to_string()),
            Some(filter),
            Some(client),
            username,
        ]
    }

    /// The fields that are wanted; none: all, as those of a rule may be conditions.
    #[must_use]
    pub const fn fields(&self) -> &'static [&'static str] {
        match self.reading {
            Reading::Rules => &[],
            Reading::User(..) => &USER,
        }
    }

    /// Documents that are wanted: one more than can be used, so that it is seen if there are too many.
    #[must_use]
    pub const fn documents_max(&self) -> usize {
        match self.reading {
            Reading::Rules => RULES_MAX + 1,
            Reading::User(..) => 2,
        }
    }

    /// What the documents that were found say, in their order.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, documents: &[Map<String, Value>]) -> Result<Answer, ReplyError> {
        if self.reading != Reading::Rules {
            let rows = documents.iter().map(|document| {
                let row = row(document)?;
                // There is somebody, and nothing to compare his password with.
                if row.is_empty() {
                    return Err(ReplyError::HashMissing);
                }
                Ok(row)
            });
            return self
                .reading
                .read(&rows.collect::<Result<Vec<_>, _>>()?, &self.whom);
        }
        let mut rows = Vec::new();
        for document in documents {
            let mut document = document.clone();
            // Several rules that differ in nothing else.
            let Some(topics) = document.remove("topics") else {
                rows.push(row(&document)?);
                continue;
            };
            let topics = if let Value::Array(topics) = topics {
                topics
            } else {
                vec![topics]
            };
            if document.contains_key("topic") || topics.is_empty() {
                return Err(ReplyError::Field("topics"));
            }
            for topic in topics {
                document.insert("topic".to_owned(), topic);
                rows.push(row(&document)?);
            }
        }
        self.reading.read(&rows, &self.whom)
    }
}

/// The fields of a document as texts.
fn row(document: &Map<String, Value>) -> Result<Row, ReplyError> {
    let mut row = Row::new();
    for (name, value) in document {
        let text = match value {
            Value::Null => continue,
            Value::Array(items) => {
                let items = items.iter().map(text).collect::<Option<Vec<_>>>();
                // One item could stand for several in a text.
                let items = items.filter(|items| items.iter().all(|item| !item.contains(',')));
                items
                    .filter(|items| !items.is_empty())
                    .map(|items| items.join(","))
            }
            Value::Bool(_) | Value::Number(_) | Value::Object(_) | Value::String(_) => text(value),
        };
        let text = text.ok_or_else(|| ReplyError::Column(name.clone()))?;
        row.push((name.as_str().into(), text));
    }
    Ok(row)
}

#[cfg(test)]
mod tests;
