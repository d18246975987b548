//! Every declared dependency is used: an unused one costs compile time.

use std::collections::BTreeSet;
use std::path::Path;

use crate::finding::Finding;
use crate::manifest::Manifest;
use crate::tree::Tree;

/// Packages whose library has another name.
const LIBRARIES: [(&str, &str); 2] = [("hocon-parser", "hocon"), ("md-5", "md5")];

/// The package that declares dependencies only to select their features.
const FEATURES: &str = "scripts-features";

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for manifest in tree.crates.iter().filter(|it| it.name != FEATURES) {
        let used = crates_named_by(tree, manifest);
        for name in &manifest.dependencies {
            let renamed = LIBRARIES.iter().find(|(package, _)| package == name);
            let library = renamed.map_or(name.as_str(), |(_, library)| library);
            let is_used = used.contains(library.replace('-', "_").as_str());
            if !is_used && !manifest.unused_dependencies.contains(name) {
                let message = format!("does not use its dependency {name}");
                findings.push(Finding::file(&manifest.path, message));
            }
        }
    }
    check_workspace(tree, findings);
}

/// Every entry of `[workspace.dependencies]` is declared by a crate.
fn check_workspace(tree: &Tree, findings: &mut Vec<Finding>) {
    let root = tree.text("Cargo.toml").unwrap_or_default();
    let root: toml::Table = toml::from_str(root).unwrap_or_default();
    let shared = root
        .get("workspace")
        .and_then(|workspace| workspace.get("dependencies")?.as_table());
    for name in shared.into_iter().flat_map(toml::Table::keys) {
        if !tree.crates.iter().any(|it| it.depends_on(name)) {
            let message = format!("no crate depends on {name}");
            findings.push(Finding::file("Cargo.toml", message));
        }
    }
}

/// The first segments of the paths in a crate's files, and in those that it includes with `#[path]`.
fn crates_named_by<'a>(tree: &'a Tree, manifest: &Manifest) -> BTreeSet<&'a str> {
    let own = tree.rust().filter(|(file, _)| {
        let owner = tree.crate_of(&file.path);
        owner.is_some_and(|owner| owner.path == manifest.path)
    });
    let own: Vec<_> = own.collect();
    let literals = own.iter().flat_map(|(_, source)| &source.literals);
    let included: Vec<_> = literals
        .filter_map(|literal| literal.text.trim_matches('"').rsplit_once("../"))
        .map(|(_, path)| path)
        .collect();
    let included = tree.rust().filter(|(file, _)| {
        included
            .iter()
            .any(|path| Path::new(&file.path).ends_with(path))
    });
    let sources = own.iter().copied().chain(included);
    sources
        .flat_map(|(_, source)| path_roots(&source.code))
        .collect()
}

/// The first segments of the paths in one file, except the names that it imports from elsewhere.
fn path_roots(code: &str) -> BTreeSet<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut imported_from, mut imported, mut roots) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut rest, mut previous, mut in_use) = (code, "", false);
    while let Some(start) = rest.find(is_word) {
        let (gap, from_word) = rest.split_at(start);
        let end = from_word.find(|c| !is_word(c)).unwrap_or(from_word.len());
        let (word, after) = from_word.split_at(end);
        in_use = (in_use && !gap.contains(';')) || word == "use";
        if previous == "use" {
            imported_from.insert(word);
        } else if in_use {
            imported.insert(word);
        } else if after.starts_with("::") && gap != "::" {
            roots.insert(word);
        }
        (rest, previous) = (after, word);
    }
    imported_from.extend(roots.difference(&imported));
    imported_from
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::findings_of;

    const MANIFEST: &str = "[package]\nname = \"a\"\n[dependencies]\nb-c = \"1\"\n";
    const UNUSED: [&str; 1] = ["a/Cargo.toml: does not use its dependency b-c"];

    fn findings(code: &str) -> Vec<String> {
        let files = [
            ("a/Cargo.toml", MANIFEST),
            ("a/src/lib.rs", code),
            ("d/shared.rs", "use b_c::E;"),
        ];
        findings_of(check, &files)
    }

    #[test]
    fn an_import_a_path_or_an_included_file_uses_a_dependency() {
        for code in [
            "use b_c::{D, E};",
            "pub use b_c as d;",
            "fn f() { b_c::g(); }",
            "#[path = \"../../d/shared.rs\"]\nmod shared;",
        ] {
            assert_eq!(findings(code), [""; 0], "{code}");
        }
    }

    #[test]
    fn a_comment_or_a_module_of_the_same_name_does_not() {
        for code in [
            "// b_c::g()",
            "fn f() { d::b_c::g(); }",
            "use d::b_c::{self, E};\nfn f() { b_c::g(); }",
        ] {
            assert_eq!(findings(code), UNUSED, "{code}");
        }
    }

    #[test]
    fn a_workspace_dependency_that_no_crate_declares_is_found() {
        let files = [("Cargo.toml", "[workspace.dependencies]\nb = \"1\"\n")];
        assert_eq!(
            findings_of(check, &files),
            ["Cargo.toml: no crate depends on b"]
        );
    }
}
