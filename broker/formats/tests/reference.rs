//! The reference page is the one that the code makes.

use std::collections::BTreeSet;

use shard_rules::{function_names, reference_page};

use crate::fixture::registry;

fn page() -> String {
    let demo = "syntax = \"proto3\"; message Reading { int32 t = 1; }";
    reference_page(&registry(&[("demo", "protobuf", demo)]).unwrap())
}

#[test]
fn the_reference_page_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/functions.md");
    let wanted = page();
    if std::env::var_os("SKEIN_WRITE_REFERENCE").is_some() {
        std::fs::write(path, &wanted).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap_or_default() == wanted,
        "the page is out of date: SKEIN_WRITE_REFERENCE=1 cargo test -p broker-formats reference::"
    );
}

#[test]
fn each_function_has_one_row_with_a_working_example_of_itself() {
    let page = page();
    let mut names = BTreeSet::new();
    for name in function_names() {
        assert!(names.insert(name), "{name} is defined twice");
        let start = format!("| `{name}(");
        let row = page.lines().find(|row| row.starts_with(&start)).unwrap();
        let cells: Vec<_> = row.split(" | ").collect();
        assert!(cells[2].contains(&format!("{name}(")), "{row}");
        assert!(!cells[3].starts_with("`failed"), "{row}");
    }
}
