//! Changing one named document of the configuration: a rule, a schema, a connector, an action or a source.

use std::collections::BTreeMap;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker_control::{BrokerHandle, ConfigChange};
use broker_integration::Integration;
use serde_json::Value;

use super::context::Context;
use super::node::configs;
use crate::request::{ErrorCode, Problem};

/// Changes documents on behalf of the caller. Hold [`Integration::edit`] from reading a document until it is written.
pub(crate) struct Documents {
    pub(crate) integration: Integration,
    pub(crate) context: Context,
}

impl FromRequestParts<BrokerHandle> for Documents {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, broker: &BrokerHandle) -> Result<Self, Problem> {
        let context = Context::from_request_parts(parts, broker).await.ok();
        let found = context.zip(parts.extensions.get::<Integration>().cloned());
        let (context, integration) =
            found.ok_or_else(|| Problem::new(ErrorCode::BadApiKeyOrSecret, "send an API key"))?;
        Ok(Self {
            integration,
            context,
        })
    }
}

impl Documents {
    /// Creates or replaces the document `name` below `section`. It is durable and in force when this returns.
    pub(crate) async fn put(
        &self,
        section: &str,
        name: &str,
        document: &Value,
    ) -> Result<(), Problem> {
        let documents = BTreeMap::from([(name.to_owned(), document.clone())]);
        self.put_all(section, documents).await
    }

    /// Like [`Self::put`], for several documents as one change. Null deletes one.
    pub(crate) async fn put_all(
        &self,
        section: &str,
        documents: BTreeMap<String, Value>,
    ) -> Result<(), Problem> {
        let mut values = BTreeMap::new();
        for (name, document) in documents {
            let checked = broker_config::check_document_name(&name);
            checked.map_err(|why| Problem::bad_request(format!("`{name}`: {why}")))?;
            values.insert(format!("{section}.{name}"), Some(document.to_string()));
        }
        self.commit(values).await
    }

    /// Like [`Self::put`], for any value at `key`, such as a list of documents.
    pub(crate) async fn set(&self, key: String, document: &Value) -> Result<(), Problem> {
        let values = BTreeMap::from([(key, Some(document.to_string()))]);
        self.commit(values).await
    }

    async fn commit(&self, values: BTreeMap<String, Option<String>>) -> Result<(), Problem> {
        let change = ConfigChange {
            values,
            ..ConfigChange::default()
        };
        match configs::commit(&self.context, change).await {
            Err(problem) if problem.code == ErrorCode::UpdateFailed => {
                Err(Problem::bad_request(problem.message))
            }
            committed => committed.map(drop),
        }
    }

    /// Deletes a document, even one that the configuration file defines.
    pub(crate) async fn delete(&self, section: &str, name: &str) -> Result<(), Problem> {
        self.put(section, name, &Value::Null).await
    }
}
