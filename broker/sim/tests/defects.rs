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
    lost_bytes_are_detected: BytesLost by ["well_formed", "delivered", "acknowledged", "liveness", "neighbours"],
    a_skipped_close_is_detected: CloseForgotten by ["takeover", "contract", "liveness"],
    reordering_is_detected: EntriesSwapped by ["ordered", "retained"],
    a_duplicate_is_detected: EntryDoubled by ["doubled"],
    a_lost_message_is_detected: EntryDropped by ["acknowledged", "delivered", "wills", "shared"],
    an_entry_for_each_subscriber_is_seen: EntryPerSubscriber by ["entries"],
    a_connection_that_is_never_read_again_is_seen: ResumeForgotten by ["liveness", "neighbours"],
    a_retained_message_that_is_lost_is_seen: RetainedForgotten by ["retained"],
    a_batch_that_is_lost_is_seen: BatchLost by ["acknowledged", "liveness", "takeover", "retained", "unasked", "doubled", "shared", "returned", "wills", "well_formed", "leaks"],
    an_acknowledgement_before_the_disk_is_seen: DurableEarly by ["acknowledged", "takeover", "retained", "unasked", "doubled", "shared", "liveness"],
    lost_inflight_records_are_detected: FlightsForgotten by ["doubled", "well_formed", "liveness", "acknowledged"],
    lost_dedup_records_are_detected: ReceiptsForgotten by ["doubled", "liveness"],
    a_removal_that_is_lost_is_seen: RemovalLost by ["doubled", "leaks"],
    a_session_that_a_start_forgets_is_seen: SessionForgotten by ["takeover"],
    a_watermark_that_is_forgotten_is_seen: WatermarkForgotten by ["liveness"],
    routes_that_are_out_of_date_are_seen: RoutesStale by ["acknowledged", "delivered", "wills", "shared"],
    a_suback_that_is_too_early_is_seen: SubackEarly by ["acknowledged", "delivered", "retained", "wills", "shared"],
}
