//! A folder with files, and what Skein reads from their translation.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use broker_migrate::{EmqxInput, Migration, MigrationError, from_emqx, from_mosquitto};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) struct Folder(TempDir);

/// A translation: its settings, and its notes as lines.
pub(crate) struct Translated {
    pub(crate) tree: Value,
    pub(crate) text: String,
    pub(crate) notes: String,
}

impl Folder {
    pub(crate) fn with(files: &[(&str, &str)]) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        for (name, text) in files {
            let path = folder.path(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        folder
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn name(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Translates `etc/emqx.conf`.
    pub(crate) fn emqx(
        &self,
        variables: &[(&str, &str)],
        key: Option<&str>,
    ) -> Result<Translated, String> {
        let variables = variables
            .iter()
            .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        self.read_back(from_emqx(&EmqxInput {
            files: &[self.path("etc/emqx.conf")],
            environment: &variables.collect::<BTreeMap<_, _>>(),
            cluster_key: key.map(AsRef::as_ref),
        }))
    }

    pub(crate) fn mosquitto(&self) -> Result<Translated, String> {
        self.read_back(from_mosquitto(&self.path("mosquitto.conf")))
    }

    fn read_back(&self, result: Result<Migration, MigrationError>) -> Result<Translated, String> {
        let Migration {
            text,
            config,
            notes,
        } = result.map_err(|error| error.to_string())?;
        let file = self.path("skein.conf");
        fs::write(&file, &text).unwrap();
        let loaded = broker_config::load(Some(&file), []).unwrap().config;
        assert_eq!(
            (loaded.listeners, loaded.authorization),
            (config.listeners, config.authorization)
        );
        let notes: Vec<_> = notes.iter().map(ToString::to_string).collect();
        Ok(Translated {
            tree: broker_config::json_of(&format!("{{{text}}}")).unwrap(),
            text,
            notes: notes.join("\n"),
        })
    }
}

impl Translated {
    /// The value of a dotted key; null if it is not set.
    pub(crate) fn at(&self, key: &str) -> Value {
        let found = self.tree.pointer(&format!("/{}", key.replace('.', "/")));
        found.cloned().unwrap_or_default()
    }

    #[track_caller]
    pub(crate) fn assert_has(&self, expected: &Value) {
        for (key, value) in expected.as_object().unwrap() {
            assert_eq!(self.at(key), *value, "{key} in\n{}", self.text);
        }
    }

    #[track_caller]
    pub(crate) fn assert_notes(&self, starts: &[&str]) {
        for start in starts {
            assert!(
                self.notes.lines().any(|line| line.starts_with(start)),
                "{start} in\n{}",
                self.notes
            );
        }
    }
}

#[track_caller]
pub(crate) fn assert_fails(result: Result<Translated, String>, cause: &str) {
    let error = result.map(|it| it.text).expect_err(cause);
    assert!(error.contains(cause), "{cause} in\n{error}");
}
