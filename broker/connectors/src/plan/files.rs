//! The files with secrets and certificates that a plan was compiled from.

use core::hash::{BuildHasher as _, BuildHasherDefault};
use std::collections::BTreeMap;
use std::hash::DefaultHasher;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::{ActionPlan, ConnectorPlan, Plan, Role, SourcePlan};
use crate::Error;
use crate::setting::Secret;

/// A hash of each file's content, by path.
pub(crate) type FileHashes = BTreeMap<String, u64>;

/// Reads the files that `settings` name. Call it before parsing them, so that a concurrent write counts as a change.
pub(super) fn hash_files(settings: &Map<String, Value>) -> FileHashes {
    let mut hashes = FileHashes::new();
    for (key, value) in settings {
        let is_pem = matches!(key.as_str(), "cacertfile" | "certfile" | "keyfile");
        if let Some(inner) = value.as_object() {
            hashes.extend(hash_files(inner));
        } else if let Some(text) = value.as_str()
            && let Some(path) = text.strip_prefix("file://").or(is_pem.then_some(text))
            && let Ok(content) = Secret::unresolved(format!("file://{path}")).resolve()
        {
            let state = BuildHasherDefault::<DefaultHasher>::new();
            hashes.insert(path.to_owned(), state.hash_one(content.expose()));
        }
    }
    hashes
}

impl Plan {
    /// The files of each connector that has any, with those of its actions and sources.
    #[must_use]
    pub fn files(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut files = BTreeMap::<_, Vec<_>>::new();
        for (connector, hashes) in self.hashes().filter(|it| !it.1.is_empty()) {
            files
                .entry(connector)
                .or_default()
                .extend(hashes.keys().map(String::as_str));
        }
        files
    }

    /// Compiles one connector with its actions and sources again. Returns `None` if their files are unchanged.
    ///
    /// # Errors
    ///
    /// The first setting whose file is unusable.
    pub fn reread(&self, connector: &str) -> Result<Option<Self>, Error> {
        let mut plan = self.clone();
        let own = [(Role::Connector, connector)];
        for (role, id) in own
            .into_iter()
            .chain(self.dependants(Role::Connector, connector))
        {
            if let Some(written) = self.written(role, id) {
                plan.insert(role, id, written)
                    .map_err(|error| error.below(&role.key(id)))?;
            }
        }
        Ok(plan.hashes().ne(self.hashes()).then_some(plan))
    }

    fn insert(&mut self, role: Role, id: &str, written: &Value) -> Result<(), Error> {
        match role {
            Role::Connector => {
                let connector = ConnectorPlan::compile(id, written)?;
                self.connectors.insert(id.to_owned(), Arc::new(connector));
            }
            Role::Action => {
                let action = ActionPlan::compile(id, written, &self.connectors)?;
                self.actions.insert(id.to_owned(), Arc::new(action));
            }
            Role::Source => {
                let source = SourcePlan::compile(id, written, &self.connectors)?;
                self.sources.insert(id.to_owned(), Arc::new(source));
            }
        }
        Ok(())
    }

    /// The hashes of each connector, action and source, with the ID of its connector.
    fn hashes(&self) -> impl Iterator<Item = (&str, &FileHashes)> {
        let connectors = self.connectors.values().map(|it| (it, &it.header));
        let actions = self.actions.values().map(|it| (&it.connector, &it.header));
        let sources = self.sources.values().map(|it| (&it.connector, &it.header));
        let all = connectors.chain(actions).chain(sources);
        all.map(|(connector, header)| (connector.header.id.as_str(), &header.files))
    }
}
