//! The reference page is the one that the code makes.

use std::collections::BTreeSet;

use shard_rules::{format_function_names, function_names, reference_page};

#[test]
fn the_reference_page_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/FUNCTIONS.md");
    let wanted = reference_page(None);
    if std::env::var_os("SKEIN_WRITE_REFERENCE").is_some() {
        std::fs::write(path, &wanted).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap_or_default() == wanted,
        "the page is out of date: SKEIN_WRITE_REFERENCE=1 cargo test -p shard-rules reference::"
    );
}

#[test]
fn each_function_has_one_row_with_a_working_example_of_itself() {
    let page = reference_page(None);
    let mut names = BTreeSet::new();
    for name in function_names() {
        assert!(names.insert(name), "{name} is defined twice");
        let start = format!("| `{name}(");
        let row = page.lines().find(|row| row.starts_with(&start)).unwrap();
        let cells: Vec<_> = row.split(" | ").collect();
        assert!(cells[2].contains(&format!("{name}(")), "{row}");
        let needs_formats = format_function_names().any(|other| other == name);
        assert!(needs_formats || !cells[3].starts_with("`failed"), "{row}");
    }
}
