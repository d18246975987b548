//! Each defect that is injected into a cluster violates the property that belongs to it.

#![allow(clippy::print_stdout, reason = "a test reports")]

use broker_sim::{ReplicatedDefect, find_violation};

/// Seeds within which a defect must be caught. The other tests show that they pass without one.
const SEEDS: u64 = 40;

/// Runs seeds until one violates `property` with `text`. In others, the defect may violate another property first.
fn catch(defect: ReplicatedDefect, property: &str, text: &str) {
    let is_caught = (0..SEEDS).any(|seed| {
        find_violation(seed, defect).is_some_and(|violation| {
            println!("{defect:?} in seed {seed}: {violation}");
            violation.property == property && violation.text.contains(text)
        })
    });
    assert!(is_caught, "{property} misses {defect:?} in {SEEDS} seeds");
}

macro_rules! defects {
    ($($name:ident: $defect:ident by $property:literal $text:literal,)+) => {
        $(#[test] fn $name() {
            catch(ReplicatedDefect::$defect, $property, $text);
        })+

        #[test]
        fn every_defect_has_a_test() {
            assert_eq!([$(ReplicatedDefect::$defect),+], ReplicatedDefect::ALL);
        }
    };
}

defects! {
    lost_buffer_entries_are_detected: BufferEntriesLost by "buffered" "the target",
    a_magnified_clock_step_is_detected: ClockStepMagnified by "delayed" "misses",
    a_damaged_replica_that_stays_in_sync_is_detected: DamageUnreported by "replicas" "in-sync replica",
    an_early_delayed_message_is_detected: DelayedEarly by "delayed" "is early",
    a_lost_delayed_message_is_detected: DelayedLost by "delayed" "misses",
    a_false_will_is_detected: DisconnectLost by "wills" "withdrawn",
    a_lost_message_of_a_group_is_detected: GroupEntriesLost by "shared" "no member got",
    a_publish_before_the_sessions_are_back_is_detected: ImportsNotAwaited by "acknowledged" "misses",
    an_import_beside_intact_peers_is_detected: IntactPartitionsImported by "returned" "again",
    a_pause_between_clean_sessions_is_detected: LinksBlocked by "latency" "is late",
    a_slow_link_that_delays_other_links_is_detected: LinksWaitForSlowest by "slow_link" "waits for",
    a_repeated_qos2_message_is_detected: ProducersLost by "duplicates" "with ExactlyOnce",
    a_lost_message_of_a_queue_is_detected: QueueBacklogLost by "queue" "neither settled",
    a_discard_that_nobody_asked_for_is_detected: QueueLimited by "balance" "QueueLimit",
    a_missing_retained_copy_is_detected: RetainedCopyLost by "retained" "without two copies",
    an_undelivered_retained_message_is_detected: RetainedQueryLost by "retained" "subscriber",
    a_lost_message_of_a_session_is_detected: SessionEntriesLost by "acknowledged" "misses",
    a_lost_session_is_detected: SessionLost by "session" "lost its session",
    a_failover_among_equally_slow_nodes_is_detected: StallsUneven by "exclusion" "was failed",
    a_leader_that_stays_with_a_hung_disk_is_detected: StallsUnreported by "progress" "no progress",
    a_gap_in_a_stream_is_detected: StreamRecordLost by "reader" "in place of",
    a_lost_subscription_is_detected: SubscriptionsLost by "copies" "without two copies",
    a_late_publish_of_a_failed_node_is_detected: VoidPublishRepeated by "void" "arrives after",
    the_will_of_a_returning_device_is_detected: WillGraceIgnored by "wills" "returned in time",
    a_lost_will_is_detected: WillLost by "wills" "misses",
    a_will_that_is_lost_with_its_node_is_detected: WillUpdatesLost by "wills" "on $device/will",
}
