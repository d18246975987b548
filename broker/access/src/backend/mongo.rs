//! `MongoDB` queries. Client input is always a string value, never an operator.

use std::sync::Arc;

use serde_json::{Map, Value};

use super::QueryError;
use super::claims::text;
use super::record::{ExactMatch, ReplyError, Row, RowKind};
use super::reply::Answer;
use super::template::{Purpose, Template, TemplateValues, Variable};
use crate::acl::RULES_MAX;
use crate::credentials::HashSettings;

/// Operators that treat a string as a value. Others may treat it as code, an expression or a field
/// name.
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

/// The fields of a user document.
const USER_FIELDS: [&str; 3] = ["password_hash", "salt", "is_superuser"];

/// A `MongoDB` query with placeholders.
#[derive(Clone, Debug)]
pub struct MongoTemplate {
    collection: Arc<str>,
    filter: Vec<(String, Term)>,
    row_kind: RowKind,
}

/// A part of a filter.
#[derive(Clone, Debug)]
enum Term {
    Fields(Vec<(String, Self)>),
    List(Vec<Self>),
    /// A value without placeholders.
    Constant(Value),
    Text(Template),
}

/// A `MongoDB` query for one client.
#[derive(Clone, PartialEq, Eq)]
pub struct MongoRequest {
    /// The collection to search.
    pub collection: Arc<str>,
    /// The query filter.
    pub filter: Map<String, Value>,
    row_kind: RowKind,
    identity: ExactMatch,
}

impl MongoTemplate {
    /// Parses a filter with placeholders in its values, such as `{"username": "${username}"}`.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`]; [`QueryError::Operator`] if a placeholder is not a plain value;
    /// [`QueryError::NoUserSelector`] if the filter contains the password, or is for authentication and
    /// does not identify the client.
    pub fn new(
        collection: &str,
        filter: &Map<String, Value>,
        purpose: Purpose,
        hash: HashSettings,
    ) -> Result<Self, QueryError> {
        let template = Self {
            collection: collection.into(),
            filter: fields(filter, purpose)?,
            row_kind: match purpose {
                Purpose::Authentication => RowKind::User(hash, false),
                Purpose::Authorization => RowKind::Rules,
            },
        };
        let is_name = |variable: &Variable| {
            variable.is_client_id()
                || variable.is_username()
                || variable.is_certificate_field()
                || variable.is_attribute()
        };
        let selects_client = purpose == Purpose::Authorization || template.has(is_name);
        // A plain-text password would be compared with stored hashes.
        if !selects_client || template.has(Variable::is_password) {
            return Err(QueryError::NoUserSelector);
        }
        Ok(template)
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        self.filter.iter().any(|(_, term)| term.has(predicate))
    }

    /// Builds the query. `None` if a placeholder has no value, since `null` would match every
    /// document without the field.
    pub(super) fn fill(&self, inputs: &TemplateValues<'_>) -> Option<MongoRequest> {
        Some(MongoRequest {
            collection: Arc::clone(&self.collection),
            filter: fill_fields(&self.filter, inputs)?,
            row_kind: self.row_kind,
            identity: match self.row_kind {
                RowKind::Rules => ExactMatch {
                    client: inputs.client.to_owned(),
                    username: inputs.username.map(ToOwned::to_owned),
                    name_columns: &["clientid", "username"],
                    is_case_insensitive: false,
                },
                // The server has already compared the names exactly.
                RowKind::User(..) => ExactMatch::default(),
            },
        })
    }
}

/// Parses the fields of a filter, and rejects placeholders that would allow injection.
fn fields(
    fields: &Map<String, Value>,
    purpose: Purpose,
) -> Result<Vec<(String, Term)>, QueryError> {
    let terms = fields.iter().map(|(name, value)| {
        let term = Term::new(value, purpose)?;
        let is_value = !name.starts_with('$') || COMPARISONS.contains(&&**name);
        // BSON field names are NUL-terminated.
        let is_name = !name.contains("${") && !name.contains('\0');
        if !is_name || !is_value && term.has(|_| true) {
            return Err(QueryError::Operator(name.clone()));
        }
        Ok((name.clone(), term))
    });
    terms.collect()
}

fn fill_fields(
    fields: &[(String, Term)],
    inputs: &TemplateValues<'_>,
) -> Option<Map<String, Value>> {
    let fields = fields.iter();
    fields
        .map(|(name, term)| Some((name.clone(), term.fill(inputs)?)))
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
            Value::Bool(_) | Value::Null | Value::Number(_) => Self::Constant(value.clone()),
        })
    }

    fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        match self {
            Self::Fields(fields) => fields.iter().any(|(_, term)| term.has(predicate)),
            Self::List(items) => items.iter().any(|item| item.has(predicate)),
            Self::Constant(_) => false,
            Self::Text(template) => template.has(predicate),
        }
    }

    fn fill(&self, inputs: &TemplateValues<'_>) -> Option<Value> {
        Some(match self {
            Self::Fields(fields) => Value::Object(fill_fields(fields, inputs)?),
            Self::List(items) => {
                let items = items.iter().map(|item| item.fill(inputs));
                Value::Array(items.collect::<Option<_>>()?)
            }
            Self::Constant(value) => value.clone(),
            Self::Text(template) => {
                Value::String(template.fill_required(inputs, |value, text| text.push_str(value))?)
            }
        })
    }
}

impl MongoRequest {
    /// The values that the answer depends on.
    pub(super) fn cache_key_parts(&self) -> [Option<String>; 4] {
        let filter = Value::Object(self.filter.clone()).to_string();
        let (client, username) = (self.identity.client.clone(), self.identity.username.clone());
        [
            Some(self.collection.to_string()),
            Some(filter),
            Some(client),
            username,
        ]
    }

    /// The projection. For rules it is empty, meaning all fields, since any field may be a
    /// condition.
    #[must_use]
    pub const fn fields(&self) -> &'static [&'static str] {
        match self.row_kind {
            RowKind::Rules => &[],
            RowKind::User(..) => &USER_FIELDS,
        }
    }

    /// The result limit: one more than is allowed, so that an excess is detected.
    #[must_use]
    pub const fn documents_max(&self) -> usize {
        match self.row_kind {
            RowKind::Rules => RULES_MAX + 1,
            RowKind::User(..) => 2,
        }
    }

    /// Interprets the documents found, in order.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, documents: &[Map<String, Value>]) -> Result<Answer, ReplyError> {
        if self.row_kind != RowKind::Rules {
            let rows = documents.iter().map(|document| {
                let row = row(document)?;
                // The user exists but has no password hash.
                if row.is_empty() {
                    return Err(ReplyError::HashMissing);
                }
                Ok(row)
            });
            return self
                .row_kind
                .read(&rows.collect::<Result<Vec<_>, _>>()?, &self.identity);
        }
        let mut rows = Vec::new();
        for document in documents {
            let mut document = document.clone();
            // `topics` expands to one rule per topic.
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
        self.row_kind.read(&rows, &self.identity)
    }
}

/// Converts a document to a row of strings.
fn row(document: &Map<String, Value>) -> Result<Row, ReplyError> {
    let mut row = Row::new();
    for (name, value) in document {
        let text = match value {
            Value::Null => continue,
            Value::Array(items) => {
                let items = items.iter().map(text).collect::<Option<Vec<_>>>();
                // An item with a comma would read as several after joining.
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
