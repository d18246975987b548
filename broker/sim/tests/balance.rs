//! Acknowledged = delivered + stored + discarded, and defects that upset this balance.

use broker_sim::{BalanceDefect, run_balance};
use shard_engine::{Discard, Discards};

use crate::seeds::selected;

#[test]
fn every_acknowledged_message_is_delivered_stored_or_discarded_for_a_reason() {
    let (mut sum, mut failures) = (Discards::default(), Vec::new());
    for seed in selected().unwrap_or(0..30) {
        match run_balance(seed, None) {
            Ok(discards) => sum.add(&discards),
            Err(violation) => failures.push(format!("SIM_SEED={seed}: {violation}")),
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    for reason in [
        Discard::DiskBudget,
        Discard::Expired,
        Discard::QueueLimit,
        Discard::QueueRetention,
        Discard::SessionEnded,
        Discard::SessionExpired,
        Discard::SessionQueueFull,
        Discard::StreamRetention,
        Discard::Superseded,
        Discard::TooLarge,
    ] {
        assert!(
            selected().is_some() || sum.count(reason) > 0,
            "no run met {reason:?}"
        );
    }
}

#[test]
fn a_silent_loss_a_false_count_and_an_unexpected_reason_are_detected() {
    for (defect, text) in [
        (BalanceDefect::EntriesLost, "acknowledged, but"),
        (BalanceDefect::RemovalsLost, "acknowledged, but"),
        (BalanceDefect::HiddenLimit, "does not allow"),
    ] {
        let violation = run_balance(0, Some(defect)).unwrap_err();
        assert!(
            violation.property == "balance" && violation.text.contains(text),
            "{defect:?}: {violation}"
        );
    }
}
