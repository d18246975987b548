//! Imports between the top-level modules of a crate run one way.

use crate::finding::Finding;
use crate::tree::Tree;

/// Crates, each with its top-level modules in import order: a module may name only earlier ones.
const ORDERS: &[(&str, &str)] = &[
    ("broker/access", "acl csv credentials backend authn policy"),
    (
        "broker/api",
        "erased request auth audit cluster operation middleware routes router",
    ),
    (
        "broker/control",
        "clock descriptors files notified process rng sync values access backup shards cluster monitoring admin tasks http control",
    ),
    (
        "shard/engine",
        "key limits rng metrics admission access rules settings interface persistence catalog routing clients streams retained group_backlog stopping subscribing engine",
    ),
];

/// The engine's components, which borrow single fields of `Clients`.
const COMPONENTS: [&str; 5] = [
    "streams",
    "retained",
    "group_backlog",
    "stopping",
    "subscribing",
];

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for (folder, order) in ORDERS {
        check_crate(tree, folder, order, findings);
    }
    check_engine_impls(tree, findings);
    check_components(tree, findings);
}

/// Checks that no component names `Clients`.
fn check_components(tree: &Tree, findings: &mut Vec<Finding>) {
    for (file, source) in tree.rust().filter(|(file, _)| !file.is_test()) {
        let path = file.path.strip_prefix("shard/engine/src/");
        let module = path.and_then(|path| path.split(['/', '.']).next());
        if module.is_some_and(|module| COMPONENTS.contains(&module)) {
            let uses = tokens(&source.code)
                .into_iter()
                .filter(|it| it.1 == "Clients");
            let message = "a component borrows the fields that it uses, not `Clients`";
            findings.extend(uses.map(|(line, _)| Finding::line(&file.path, line, message)));
        }
    }
}

/// Checks that `impl Engine` appears only below `engine/`.
fn check_engine_impls(tree: &Tree, findings: &mut Vec<Finding>) {
    for (file, source) in tree.rust() {
        let path = file.path.strip_prefix("shard/engine/src/");
        if path.is_none_or(|path| path.split(['/', '.']).next() == Some("engine")) {
            continue;
        }
        for (index, line) in source.code.lines().enumerate() {
            if line.trim_start().starts_with("impl")
                && line.split([' ', ':']).any(|word| word == "Engine")
            {
                let message = "`impl Engine` belongs below `engine/`";
                findings.push(Finding::line(&file.path, index + 1, message));
            }
        }
    }
}

fn check_crate(tree: &Tree, folder: &str, order: &str, findings: &mut Vec<Finding>) {
    let root = format!("{folder}/src/");
    let rank = |name: &str| order.split(' ').position(|module| module == name);
    for module in order.split(' ') {
        let path = format!("{root}{module}.rs");
        if tree.file(&path).is_none() {
            findings.push(Finding::file(
                &path,
                "is in the import order, but does not exist",
            ));
        }
    }
    for (file, source) in tree.rust().filter(|(file, _)| !file.is_test()) {
        let Some(path) = file
            .path
            .strip_prefix(&root)
            .filter(|path| *path != "lib.rs")
        else {
            continue;
        };
        let own = path.split(['/', '.']).next().unwrap_or(path);
        let Some(own_rank) = rank(own) else {
            let message = format!("`{own}` is not in the import order of `tidy/imports.rs`");
            findings.push(Finding::file(&file.path, message));
            continue;
        };
        for (line, name) in root_names(&tokens(&source.code), path.split('/').count()) {
            let message = match rank(name) {
                Some(rank) if rank <= own_rank => continue,
                Some(_) => format!("`{own}` may not import `{name}`, which comes later"),
                None => format!("import `{name}` by its module path, not through lib.rs"),
            };
            findings.push(Finding::line(&file.path, line, message));
        }
    }
}

/// A word, `::` or another character, with its line.
type Token<'a> = (usize, &'a str);

/// The tokens of `code`, without the items that are marked `#[cfg(test)]`.
fn tokens(code: &str) -> Vec<Token<'_>> {
    const TEST_ONLY: [&str; 7] = ["#", "[", "cfg", "(", "test", ")", "]"];
    let mut all = Vec::new();
    for (index, line) in code.lines().enumerate() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c: char| !(c.is_alphanumeric() || c == '_'));
            let length = match word.unwrap_or(rest.len()) {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                length => length,
            };
            all.push((index + 1, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    let is_marker = |window: &[Token<'_>]| window.iter().map(|token| token.1).eq(TEST_ONLY);
    while let Some(start) = all.windows(TEST_ONLY.len()).position(is_marker) {
        let end = depths(&all[start..]).position(|(depth, (_, text))| {
            depth < 0 || depth == 0 && matches!(text, ";" | "," | "}")
        });
        all.drain(start..end.map_or(all.len(), |end| start + end + 1));
    }
    all
}

/// Each token with the number of brackets that are open after it.
fn depths<'a>(tokens: &[Token<'a>]) -> impl Iterator<Item = (i32, Token<'a>)> {
    tokens.iter().scan(0, |depth, token| {
        *depth += i32::from(matches!(token.1, "{" | "(" | "["));
        *depth -= i32::from(matches!(token.1, "}" | ")" | "]"));
        Some((*depth, *token))
    })
}

/// The names that paths look up in the crate's root, for a module `depth` levels below it.
fn root_names<'a>(tokens: &[Token<'a>], depth: usize) -> Vec<Token<'a>> {
    let mut names = Vec::new();
    let mut supers = 0;
    for (index, pair) in tokens.windows(2).enumerate() {
        match (pair[0].1, pair[1].1) {
            ("::", _) => continue,
            ("super", "::") => supers += 1,
            ("crate", "::") => supers = depth,
            _ => supers = 0,
        }
        if supers != depth {
            continue;
        }
        let rest = &tokens[index + 2..];
        if rest.first().is_none_or(|token| token.1 != "{") {
            names.extend(rest.first());
            continue;
        }
        let group = depths(rest).take_while(|(depth, _)| *depth > 0);
        let members = group.zip(&rest[1..]).filter(|((depth, token), next)| {
            *depth == 1 && matches!(token.1, "{" | ",") && next.1 != "}"
        });
        names.extend(members.map(|(_, next)| next));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings for a crate with the modules `low`, `middle` and `high`, and this file.
    fn findings(path: &str, code: &str) -> Vec<String> {
        let path = format!("a/src/{path}");
        let mut files = vec![(path.as_str(), code)];
        let roots = ["a/src/low.rs", "a/src/middle.rs", "a/src/high.rs"];
        files.extend(
            roots
                .iter()
                .filter(|root| **root != path)
                .map(|root| (*root, "")),
        );
        let mut findings = Vec::new();
        check_crate(&Tree::of(&files), "a", "low middle high", &mut findings);
        findings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_later_module_is_found_however_it_is_named() {
        for (path, code) in [
            ("middle.rs", "\nuse crate::high::A;"),
            (
                "middle.rs",
                "use crate::{low::{A, B},\nhigh::{self, C},\n};",
            ),
            ("middle.rs", "fn a() {\ncrate::high::b() }"),
            ("middle.rs", "\nuse super::high::A;"),
            ("middle/b.rs", "\nuse super::super::{high, low};"),
            ("middle.rs", "#[cfg(test)] mod tests;\nuse crate::high::A;"),
            (
                "middle.rs",
                "#[cfg(test)] fn a() { b(); }\nuse crate::high::A;",
            ),
        ] {
            let expected =
                format!("a/src/{path}:2: `middle` may not import `high`, which comes later");
            assert_eq!(findings(path, code), [expected], "{code}");
        }
    }

    #[test]
    fn methods_of_the_engine_are_found_outside_its_folder() {
        let files = [
            ("shard/engine/src/engine.rs", "impl Engine {}"),
            ("shard/engine/src/engine/a.rs", "impl Engine {}"),
            ("shard/engine/src/clients/a.rs", "\nimpl crate::Engine {}"),
        ];
        let expected = "shard/engine/src/clients/a.rs:2: `impl Engine` belongs below `engine/`";
        assert_eq!(
            crate::tidy::findings_of(check_engine_impls, &files),
            [expected]
        );
    }

    #[test]
    fn a_component_that_names_clients_is_found() {
        let files = [
            ("shard/engine/src/engine/a.rs", "impl Clients {}"),
            ("shard/engine/src/streams/tests.rs", "fn a(_: &Clients) {}"),
            (
                "shard/engine/src/streams.rs",
                "/// Clients.\nfn a(_: &Clients) {}",
            ),
        ];
        let expected = "shard/engine/src/streams.rs:2: a component borrows the fields that it uses, not `Clients`";
        assert_eq!(
            crate::tidy::findings_of(check_components, &files),
            [expected]
        );
    }

    #[test]
    fn an_import_through_the_root_is_found() {
        for code in ["use crate::A;", "use crate::{A, low::B};", "use super::A;"] {
            let expected = "a/src/high.rs:1: import `A` by its module path, not through lib.rs";
            assert_eq!(findings("high.rs", code), [expected], "{code}");
        }
        assert_eq!(findings("high.rs", "use crate::*;").len(), 1);
    }

    #[test]
    fn the_order_lists_exactly_the_modules_that_exist() {
        let expected = "a/src/other.rs: `other` is not in the import order of `tidy/imports.rs`";
        assert_eq!(findings("other.rs", ""), [expected]);
        let mut findings = Vec::new();
        check_crate(&Tree::of(&[]), "a", "low", &mut findings);
        assert_eq!(findings.len(), 1);
    }

    #[test]
    fn earlier_modules_the_own_folder_tests_and_comments_are_free() {
        for (path, code) in [
            ("middle.rs", "use crate::{low::high, middle::A};"),
            ("middle/b.rs", "use super::{A, high}; pub(super) fn a() {}"),
            ("middle/b/c.rs", "use super::super::high;"),
            (
                "low.rs",
                "/// [`crate::A`]\npub(crate) const B: &str = \"crate::high\";",
            ),
            (
                "low.rs",
                "#[cfg(test)]\nmod tests {\n    use crate::high::A;\n    use super::*;\n}",
            ),
            ("low.rs", "#[cfg(test)]\nuse crate::{high::A, middle::B};"),
            ("low/tests.rs", "use crate::high::A;"),
            ("lib.rs", "pub use crate::high::A;"),
        ] {
            assert_eq!(findings(path, code), [""; 0], "{code}");
        }
    }
}
