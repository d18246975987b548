//! Tests of parsing, updating and validating the baseline.

use super::super::judge::judge;
use super::*;

const TEXT: &str = r#"
schema = 1
release = "1.0"
compiler = "rustc 1"

[figures.publish-instructions]
value = 877.5
unit = "instructions per message"
tolerance = 0.03
limit = 1000.0
"#;

fn publish() -> Figure {
    Figure::new("publish", Kind::Instructions, "message")
}

fn updated(value: f64) -> Result<(Baseline, Vec<String>)> {
    let mut baseline = Baseline::parse(TEXT)?;
    let row = judge(publish(), Ok(value), &baseline);
    let changes = baseline.set_release(&[row], "1.0", "rustc 1")?;
    Ok((baseline, changes))
}

#[test]
fn the_baseline_round_trips() {
    let (baseline, _) = updated(901.0).unwrap();
    let text = baseline.text().unwrap();
    assert!(text.starts_with("# What `perf gate`"), "{text}");
    let again = Baseline::parse(&text).unwrap();
    assert_eq!(again.figures, baseline.figures);
    assert_eq!(again.release.as_deref(), Some("1.0"));
    assert_eq!(again.compiler.as_deref(), Some("rustc 1"));
}

#[test]
fn an_update_keeps_tolerance_and_limit_and_describes_the_change() {
    let (baseline, changes) = updated(901.23).unwrap();
    let allowed = &baseline.figures["publish-instructions"];
    assert!((allowed.value - 901.23).abs() < 1e-9);
    assert_eq!((allowed.tolerance, allowed.limit), (0.03, Some(1000.0)));
    let printed = "publish-instructions: 877.5 -> 901.23 instructions per message (+2.7 %)";
    assert_eq!(changes, [printed]);
}

#[test]
fn an_update_above_the_limit_or_without_a_value_is_refused() {
    let error = updated(1001.0).unwrap_err();
    assert!(error.to_string().contains("over its limit"), "{error}");
    let mut baseline = Baseline::parse(TEXT).unwrap();
    let row = judge(publish(), Err(anyhow::anyhow!("no valgrind")), &baseline);
    let rows = [row];
    assert!(baseline.update(&rows, &[]).is_err());
    assert!(baseline.set_release(&rows, "1.0", "rustc 2").is_err());
    assert_eq!(baseline.compiler.as_deref(), Some("rustc 1"));
}

#[test]
fn instruction_counts_change_only_with_a_release_and_all_together() {
    let mut baseline = Baseline::parse(TEXT).unwrap();
    let allocations = Figure::new("publish", Kind::Allocations, "message");
    let rows = [publish(), allocations].map(|figure| judge(figure, Ok(950.0), &baseline));
    let changes = baseline.update(&rows, &[]).unwrap();
    assert_eq!(
        changes,
        ["publish-allocations: 950 allocations per message"]
    );
    assert!((baseline.figures["publish-instructions"].value - 877.5).abs() < 1e-9);

    let mut baseline = Baseline::parse(TEXT).unwrap();
    assert!(baseline.set_release(&rows[1..], "2.0", "rustc 2").is_err());
    let changes = baseline.set_release(&rows, "2.0", "rustc 2").unwrap();
    assert_eq!(changes[1..], ["instructions are of 2.0, with rustc 2"]);
    assert!((baseline.figures["publish-instructions"].value - 950.0).abs() < 1e-9);
    assert_eq!(baseline.figures.len(), 1);
}

#[test]
fn a_negligible_change_is_not_recorded() {
    let (baseline, changes) = updated(877.9).unwrap();
    assert!(changes.is_empty(), "{changes:?}");
    assert_eq!(baseline.compiler.as_deref(), Some("rustc 1"));
    assert!((baseline.figures["publish-instructions"].value - 877.5).abs() < 1e-9);
}

#[test]
fn a_new_figure_gets_the_tolerance_of_its_kind() {
    let mut baseline = Baseline::default();
    let figure = Figure::new("publish", Kind::Allocations, "message");
    let row = judge(figure, Ok(0.0), &baseline);
    assert_eq!(baseline.update(&[row], &[]).unwrap().len(), 1);
    let allowed = &baseline.figures["publish-allocations"];
    assert_eq!((allowed.tolerance, allowed.slack), (0.0, 0.01));
    assert!(allowed.upper_bound() < 1.0);
}

#[test]
fn an_update_removes_stale_figures() {
    let mut baseline = Baseline::parse(TEXT).unwrap();
    let stale = baseline.stale(&[Figure::new("other", Kind::Bytes, "connection")]);
    assert_eq!(stale, ["publish-instructions"]);
    assert!(baseline.stale(&[publish()]).is_empty());
    let changes = baseline.update(&[], &stale).unwrap();
    assert!(baseline.figures.is_empty());
    assert_eq!(changes, ["publish-instructions was removed"]);
}

#[test]
fn invalid_baselines_are_rejected() {
    for (from, to) in [
        ("schema = 1", "schema = 2"),
        ("value = 877.5", "value = -1.0"),
        ("value = 877.5", "value = nan"),
        ("tolerance = 0.03", "tolerance = 0.03\ntolerence = 1.0"),
        ("tolerance = 0.03", ""),
    ] {
        let text = TEXT.replace(from, to);
        assert_ne!(text, TEXT);
        assert!(Baseline::parse(&text).is_err(), "{to}");
    }
}
