//! The further files of a schema, and how a Protobuf import finds one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::limits::FILES_MAX;

/// The folder of the well-known types, which are built in.
pub(crate) const BUILT_IN: &str = "google/protobuf/";

/// A file that the main file of a schema imports or refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "an object with `name` and `source`")]
pub(crate) struct SchemaFile {
    pub(crate) name: String,
    pub(crate) source: String,
}

/// The files that an import of `path` can mean, in the first way that has any: their name is the path, ends in it, or is its end.
pub(crate) fn candidates<'a>(files: &'a [SchemaFile], path: &str) -> Vec<&'a SchemaFile> {
    let ends_in =
        |long: &str, end: &str| long.strip_suffix(end).is_some_and(|it| it.ends_with('/'));
    let rank = |file: &SchemaFile| {
        let name = file.name.as_str();
        let ways = [name == path, ends_in(name, path), ends_in(path, name)];
        ways.iter().position(|holds| *holds)
    };
    let best = files.iter().filter_map(rank).min();
    let found = files.iter().filter(|it| best.is_some() && rank(it) == best);
    found.collect()
}

/// Adds the Protobuf schemas that `main` imports by their names, directly or not: the schema `common` is `common.proto`.
pub(crate) fn add_schemas(
    (own, main): (&str, &str),
    files: &mut Vec<SchemaFile>,
    documents: &BTreeMap<&str, &Json>,
) {
    let (mut pending, mut seen, mut read) = (imports(main), BTreeSet::new(), BTreeSet::new());
    while let Some(path) = pending.pop() {
        // The caller refuses that many files.
        if files.len() > FILES_MAX || !seen.insert(path.clone()) {
            continue;
        }
        let file = path.rsplit('/').next().unwrap_or_default();
        let name = file.trim_end_matches(".proto");
        if name != own
            && candidates(files, &path).is_empty()
            && let Some(other) = documents.get(name).filter(|it| it["type"] == "protobuf")
        {
            let mut further = Vec::<SchemaFile>::deserialize(&other["files"]).unwrap_or_default();
            further.retain(|it| !files.contains(it));
            files.extend(further);
            files.push(SchemaFile {
                name: file.to_owned(),
                source: other["source"].as_str().unwrap_or_default().to_owned(),
            });
        }
        for found in candidates(files, &path) {
            if read.insert(found.name.clone()) {
                pending.extend(imports(&found.source));
            }
        }
    }
}

/// The paths that a Protobuf file may import, apart from the built-in ones. Parsing it would not be safe in this process.
fn imports(source: &str) -> Vec<String> {
    let is_import =
        |text: &&str| text.strip_suffix(".proto").is_some() && !text.starts_with(BUILT_IN);
    let quoted = source.split(['"', '\'']).filter(is_import);
    quoted.map(str::to_owned).collect()
}
