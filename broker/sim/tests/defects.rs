//! Each injected defect is detected by a relevant property.

#![allow(
    clippy::panic,
    clippy::print_stdout,
    reason = "a test reports and fails"
)]

use broker_sim::{Defect, run};

/// Seeds within which a defect that does harm must be caught.
const SEEDS: u64 = 1000;

/// Runs seeds with the defect until a property fails, which must be one of `properties`.
fn catch(defect: Defect, properties: &[&str]) {
    let failed = (0..SEEDS).find_map(|seed| run(seed, 3, Some(defect)).err());
    let failure = failed.unwrap_or_else(|| panic!("{defect:?} was not seen in {SEEDS} seeds"));
    println!("{defect:?}: {failure}");
    let property = failure.violation.property;
    assert!(
        properties.contains(&property),
        "{}\ncaught by {property}",
        failure.trace
    );
}

macro_rules! defects {
    ($($name:ident: $defect:ident by $properties:expr,)+) => {
        $(#[test] fn $name() {
            catch(Defect::$defect, &$properties);
        })+

        #[test]
        fn every_defect_has_a_test() {
            assert_eq!([$(Defect::$defect),+].len(), Defect::ALL.len());
        }
    };
}

defects! {
    lost_bytes_are_detected: BytesLost by ["well_formed", "delivered", "acknowledged", "liveness", "isolation"],
    a_skipped_close_is_detected: CloseSkipped by ["takeover", "contract", "liveness"],
    reordering_is_detected: EntriesSwapped by ["ordered", "retained"],
    a_duplicate_is_detected: EntryDuplicated by ["duplicates"],
    a_lost_message_is_detected: EntryDropped by ["acknowledged", "delivered", "wills", "shared"],
    an_entry_for_each_subscriber_is_detected: EntryPerSubscriber by ["entries"],
    a_skipped_resume_is_detected: ResumeSkipped by ["liveness", "isolation"],
    a_lost_retained_message_is_detected: RetainedLost by ["retained"],
    a_lost_batch_is_detected: BatchLost by ["acknowledged", "liveness", "takeover", "retained", "unsolicited", "duplicates", "shared", "ended_sessions", "wills", "well_formed", "leaks"],
    an_acknowledgement_before_the_disk_is_detected: DurableEarly by ["acknowledged", "takeover", "retained", "unsolicited", "duplicates", "shared", "liveness"],
    lost_inflight_records_are_detected: InflightLost by ["duplicates", "well_formed", "liveness", "acknowledged"],
    lost_dedup_records_are_detected: DedupRecordsLost by ["duplicates", "liveness"],
    a_lost_removal_is_detected: RemovalLost by ["duplicates", "leaks"],
    an_unrecovered_session_is_detected: SessionLost by ["takeover"],
    a_lost_watermark_is_detected: WatermarkLost by ["liveness"],
    a_moving_message_without_an_owner_is_detected: GroupRecordLost by ["shared"],
    a_stranded_backlog_is_detected: FormerGroupLost by ["shared"],
    a_loss_at_a_polite_exit_is_detected: UnsubscribeSettles by ["shared"],
    a_confirmation_before_the_target_is_detected: ConfirmedEarly by ["rule_outputs"],
    stale_routes_are_detected: RoutesStale by ["acknowledged", "delivered", "wills", "shared"],
    an_early_suback_is_detected: SubackEarly by ["acknowledged", "delivered", "retained", "wills", "shared"],
}
