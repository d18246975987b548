//! The store against the suite of openraft, and against a sample of its format.

use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, RaftLogReader as _, StorageError, Vote};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::Types;
use crate::raft::Change;

struct Builder;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<Types>> {
        let place = tempfile::tempdir().unwrap();
        let folder = Folder::new(place.path().into());
        let (log, machine) = folder.create(1, Record::default()).await.unwrap();
        Ok((place, log, machine))
    }
}

#[tokio::test(start_paused = true)]
async fn the_store_passes_the_suite_of_openraft() {
    Box::pin(Suite::test_all(Builder)).await.unwrap();
}

#[tokio::test]
async fn a_replaced_member_writes_nothing() {
    let (_place, mut log, machine) = Builder.build().await.unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    let folder = machine.folder;
    folder.create(2, Record::default()).await.unwrap();
    assert!(log.save_vote(&Vote::new(2, 1)).await.is_err());
    assert_eq!(folder.open().await.unwrap().unwrap().1.id, 2);
}

#[tokio::test]
async fn a_member_opens_after_a_crash_between_its_two_files() {
    for has_former_member in [false, true] {
        let (place, _log, machine) = Builder.build().await.unwrap();
        let log = place.path().join(LOG);
        let former = fs::read(&log).unwrap();
        machine.folder.create(2, Record::default()).await.unwrap();
        fs::rename(&log, staged(place.path(), LOG)).unwrap();
        if has_former_member {
            fs::write(&log, former).unwrap();
        }
        for _ in 0..2 {
            assert_eq!(machine.folder.open().await.unwrap().unwrap().1.id, 2);
        }
        fs::remove_file(&log).unwrap();
        let lost = machine.folder.open().await.err().unwrap();
        assert_eq!(lost.kind(), ErrorKind::InvalidData);
    }
}

#[tokio::test]
async fn format_1_opens() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/1");
    let (mut log, mut machine) = Folder::new(sample).open().await.unwrap().unwrap();
    let (applied, membership) = machine.applied_state().await.unwrap();
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, applied);
    assert_eq!(membership.voter_ids().count(), 3);
    let state = Arc::clone(&machine.record.borrow().state);
    assert_eq!(state.values["log.level"].value, "\"warning\"");
    assert_eq!(state.values_at(1).unwrap()["log.level"].value, "\"error\"");
}

#[tokio::test]
async fn a_log_of_format_1_yields_the_stored_partition_map() {
    replay("tests/formats/1/with-map", FeatureLevel::FIRST).await;
}

#[tokio::test]
async fn a_log_of_format_2_yields_the_stored_partition_map() {
    replay("tests/formats/2", FeatureLevel(2)).await;
}

#[tokio::test]
async fn a_log_of_format_3_yields_the_stored_partition_map() {
    replay("tests/formats/3", FeatureLevel(3)).await;
}

#[tokio::test]
async fn a_log_of_format_4_yields_the_stored_partition_map() {
    replay("tests/formats/4", FeatureLevel(4)).await;
}

async fn replay(folder: &str, level: FeatureLevel) {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let (mut log, machine) = Folder::new(sample).open().await.unwrap().unwrap();
    let mut replayed = None;
    for entry in log.try_get_log_entries(..).await.unwrap() {
        if let EntryPayload::Normal(Change::Map(change)) = entry.payload {
            change.apply(&mut replayed);
        }
    }
    assert_eq!(replayed, machine.record.borrow().state.partitions);
    let map = replayed.unwrap().map;
    assert_eq!(map.level(), level);
    assert_eq!(
        (map.partitions().count(), map.live_nodes().count()),
        (12, 2)
    );
}

#[test]
fn a_backup_of_format_1_is_read_with_its_lineage_and_history() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/1");
    let state = read_backup(&sample.join(STATE)).unwrap().unwrap();
    assert_eq!(state.scope(0), 5_419_974_490_355_163_581);
    assert_eq!((state.version, state.history().count()), (2, 2));
    assert_eq!(read_backup(&sample.join("missing")).unwrap(), None);
    assert!(read_backup(&sample.join(LOG)).is_err());
}

#[test]
fn a_restored_state_of_format_1_keeps_its_origin() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/1/restored-state.json");
    let state = read_backup(&sample).unwrap().unwrap();
    assert_eq!(state.origin, Some(7));
    assert_eq!(state.restored_ms, Some(1_798_347_870_000));
}

#[tokio::test]
async fn well_formed_files_that_break_an_invariant_are_damaged() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/2");
    for (file, field, value, reason) in [
        (
            STATE,
            "/state/partitions/map/partitions",
            json!([]),
            "partitions, not 0",
        ),
        (
            STATE,
            "/state/partitions/map/nodes",
            json!([]),
            "partition 0",
        ),
        (
            STATE,
            "/membership/membership/nodes",
            json!({}),
            "not found",
        ),
        (
            LOG,
            "/entries/0/payload/Membership/nodes",
            json!({}),
            "not found",
        ),
        (LOG, "/vote/leader_id/term", json!(0), "the vote is older"),
        (LOG, "/entries/2/log_id/index", json!(9), "not consecutive"),
        (
            LOG,
            "/entries/2/log_id/leader_id/term",
            json!(99),
            "not consecutive",
        ),
    ] {
        let place = tempfile::tempdir().unwrap();
        for name in [LOG, STATE] {
            fs::copy(sample.join(name), place.path().join(name)).unwrap();
        }
        let path = place.path().join(file);
        let mut stored: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        *stored["content"].pointer_mut(field).unwrap() = value;
        fs::write(path, stored.to_string()).unwrap();
        let error = Folder::new(place.path().into()).open().await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
        assert!(error.to_string().contains(reason), "{field}: {error}");
    }
}

#[tokio::test]
async fn any_changed_digit_is_damage() {
    let (place, _log, machine) = Builder.build().await.unwrap();
    for path in [LOG, STATE].map(|name| place.path().join(name)) {
        let intact = fs::read(&path).unwrap();
        let name = intact.len() - trailer(&[]).len();
        let is_in_name = |at: &usize| (name..name + CHECKSUM_FIELD.len()).contains(at);
        for at in (0..intact.len()).filter(|at| intact[*at].is_ascii_digit() && !is_in_name(at)) {
            let mut changed = intact.clone();
            changed[at] ^= 1;
            fs::write(&path, changed).unwrap();
            let error = machine.folder.open().await.err().unwrap();
            assert!(error.to_string().contains("checksum"), "{at}: {error}");
            assert_eq!(error.kind(), ErrorKind::InvalidData);
        }
        fs::write(path, intact).unwrap();
    }
    assert!(machine.folder.open().await.unwrap().is_some());
}

#[test]
fn a_file_with_a_checksum_matches_its_sample() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/3/with-checksum.json");
    assert_eq!(read::<String>(&sample).unwrap().unwrap().content, "content");
    let encoded = encode(7, FeatureLevel(3), &"content").unwrap();
    assert_eq!(encoded, fs::read(sample).unwrap());
}
