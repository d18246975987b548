//! Checks in a browser that the page renders without console output or horizontal overflow.

use std::fs;

use super::chromium::{Shown, folder};
use super::html::page;
use super::samples::comparison;

/// Writes the content and window widths to the title.
const MEASURE: &str = "<script>document.title = \
    [document.documentElement.scrollWidth, window.innerWidth].join(' in ')</script>";

#[test]
fn the_page_is_drawn_in_light_and_in_dark_and_as_wide_as_a_laptops_screen() {
    let path = folder().join("perf-compare.html");
    fs::write(&path, page(&comparison()) + MEASURE).expect("the folder is there");
    let light = Shown {
        page: &path,
        width: 1366,
        height: 2400,
        dark: false,
    };
    let outcome = light.document();
    assert_eq!(outcome.console, Vec::<String>::new());
    let (_, title) = outcome
        .output
        .split_once("<title>")
        .expect("each page of ours has a title");
    assert!(title.starts_with("1366 in 1366<"), "{title:.40}");
    let dark = Shown {
        dark: true,
        ..light
    };
    for (shown, name, bar) in [
        (light, "perf-compare-light.png", [0x3b, 0x7d, 0xd8]),
        (dark, "perf-compare-dark.png", [0x4f, 0x8f, 0xe6]),
    ] {
        let picture = shown.picture(name);
        assert_eq!((picture.width, picture.height), (1366, 2400));
        assert!(picture.count(bar) > 2000, "{}", picture.count(bar));
        assert!(picture.background() < 0.99, "{}", picture.background());
    }
}
