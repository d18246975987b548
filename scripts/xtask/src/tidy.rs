//! The `tidy` lint rules, one per file.

mod comments;
mod dead_files;
mod dependencies;
mod documents;
mod imports;
mod layers;
mod lib_files;
mod limits;
mod links;
mod names;
mod reasons;
mod restrictions;
mod top_level;

use crate::events;
use crate::finding::Finding;
use crate::tree::Tree;

/// A lint rule, which appends its findings.
pub(crate) type Rule = fn(&Tree, &mut Vec<Finding>);

/// All rules.
pub(crate) const RULES: [Rule; 14] = [
    top_level::check,
    layers::check,
    dependencies::check,
    imports::check,
    restrictions::check,
    names::check,
    documents::check,
    lib_files::check,
    comments::check,
    limits::check,
    links::check,
    reasons::check,
    dead_files::check,
    events::check,
];

/// Applies every rule, and sorts the findings by location.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for rule in RULES {
        rule(tree, &mut findings);
    }
    findings.sort();
    findings
}

/// The formatted findings of `rule` for these files.
#[cfg(test)]
fn findings_of(rule: Rule, files: &[(&str, &str)]) -> Vec<String> {
    let mut findings = Vec::new();
    rule(&Tree::of(files), &mut findings);
    findings.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding;

    #[test]
    #[ignore = "slow: runs in scripts/test --ci"]
    fn the_tree_is_tidy() {
        let tree = Tree::read(&crate::tree::root()).unwrap();
        let lines = finding::lines(&check(&tree));
        assert!(lines.is_empty(), "cargo xtask tidy finds:\n{lines}");
    }
}
