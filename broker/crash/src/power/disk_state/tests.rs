//! Durability after synthetic recordings.

use super::*;
use crate::recording::lines;

fn after(recording: &str) -> DiskState {
    let mut disk_state = DiskState {
        folder: "/d".into(),
        ..DiskState::default()
    };
    let folder = Item {
        is_folder: true,
        is_entry_durable: true,
        ..Item::default()
    };
    disk_state.items.insert("/d".into(), folder);
    disk_state
        .replay(&lines(recording))
        .expect("the recording replays");
    disk_state
}

fn item<'a>(disk_state: &'a DiskState, path: &str) -> &'a Item {
    disk_state.items.get(Path::new(path)).expect("it is there")
}

const CREATE: &str = "1 openat(AT_FDCWD</>, \"/d/a\", O_WRONLY|O_CREAT, 0644) = 3</d/a>\n\
                      1 write(3</d/a>, \"\"..., 10) = 10\n";

#[test]
fn overwritten_bytes_need_another_sync() {
    let again = "1 fdatasync(3</d/a>) = 0\n\
                 1 openat(AT_FDCWD</>, \"/d/a\", O_WRONLY) = 4</d/a>\n\
                 1 rename(\"/d/a\", \"/d/b\") = 0\n\
                 1 write(4</d/b>, \"\"..., 4) = 4\n";
    let written = after(&format!("{CREATE}{again}"));
    assert_eq!(
        (
            item(&written, "/d/b").written,
            item(&written, "/d/b").synced
        ),
        (10, 0)
    );
    let more = "1 fdatasync(4</d/b>) = 0\n1 write(4</d/b>, \"\"..., 3) = 3\n";
    let synced = after(&format!("{CREATE}{again}{more}"));
    assert_eq!(
        (item(&synced, "/d/b").written, item(&synced, "/d/b").synced),
        (10, 4)
    );
}

#[test]
fn a_completed_sync_covers_the_bytes_written_before_it() {
    let sync = "1 fdatasync(3</d/a> <unfinished ...>\n\
                2 write(3</d/a>, \"\"..., 5) = 5\n";
    let begun = after(&format!("{CREATE}{sync}"));
    assert_eq!(
        (item(&begun, "/d/a").written, item(&begun, "/d/a").synced),
        (15, 0)
    );
    let ended = after(&format!("{CREATE}{sync}1 <... fdatasync resumed>) = 0\n"));
    assert_eq!(
        (item(&ended, "/d/a").written, item(&ended, "/d/a").synced),
        (15, 10)
    );
    let failed = after(&format!(
        "{CREATE}{sync}1 <... fdatasync resumed>) = -1 EIO (x)\n"
    ));
    assert_eq!(item(&failed, "/d/a").synced, 0);
}

#[test]
fn names_are_durable_when_their_folder_was_synced() {
    let created = after(CREATE);
    assert!(!item(&created, "/d/a").is_entry_durable);
    let synced = after(&format!("{CREATE}1 fsync(4</d>) = 0\n"));
    assert!(item(&synced, "/d/a").is_entry_durable);
    let renamed = "1 rename(\"/d/a\", \"/d/b\") = 0\n";
    let renamed = after(&format!("{CREATE}1 fsync(4</d>) = 0\n{renamed}"));
    assert_eq!(item(&renamed, "/d/b").former, Some("/d/a".into()));
    assert!(!item(&renamed, "/d/b").is_entry_durable && renamed.items.len() == 2);
}

#[test]
fn a_replacing_rename_makes_earlier_entries_durable() {
    let create =
        |name| format!("1 openat(AT_FDCWD</>, \"/d/{name}\", O_CREAT, 0644) = 3</d/{name}>\n");
    let (manifest, next, later) = (create("manifest"), create("next"), create("later"));
    let rename = "1 rename(\"/d/next\", \"/d/a\") = 0\n";
    let disk_state = after(&format!(
        "{CREATE}1 fsync(4</d>) = 0\n{manifest}{next}{rename}{later}"
    ));
    assert!(
        item(&disk_state, "/d/a").is_entry_durable
            && item(&disk_state, "/d/manifest").is_entry_durable
    );
    assert!(!item(&disk_state, "/d/later").is_entry_durable);
}

#[test]
fn an_interrupted_rename_is_resolved_from_the_directory() {
    for is_done in [false, true] {
        let folder = tempfile::tempdir().expect("a temporary directory can be created");
        let place = folder.path().display();
        fs::write(folder.path().join("current"), "1").expect("it can be written");
        let mut disk_state = DiskState::of(folder.path()).expect("it can be read");
        let create = |name| {
            format!(
                "1 openat(AT_FDCWD</>, \"{place}/{name}\", O_CREAT, 0644) = 3<{place}/{name}>\n"
            )
        };
        let rename = format!("1 rename(\"{place}/next\", \"{place}/current\" <unfinished ...>\n");
        let recording = [create("manifest"), create("next"), rename].concat();
        disk_state
            .replay(&lines(&recording))
            .expect("the recording replays");
        if !is_done {
            fs::write(folder.path().join("next"), "2").expect("it can be written");
        }
        disk_state.resolve_renames();
        let manifest = item(&disk_state, &format!("{place}/manifest"));
        assert_eq!(manifest.is_entry_durable, is_done);
    }
}

#[test]
fn an_interrupted_write_is_torn_and_an_unknown_call_is_an_error() {
    for end in ["unfinished", "detached"] {
        let torn = after(&format!(
            "{CREATE}1 write(3</d/a>, \"\"..., 5 <{end} ...>\n"
        ));
        assert!(item(&torn, "/d/a").is_torn && item(&torn, "/d/a").written == 10);
    }
    let mut disk_state = after(CREATE);
    let unknown = lines("1 sendfile(3</d/a>, 4</x>, NULL, 9) = 9\n");
    assert!(disk_state.replay(&unknown).is_err());
}

#[test]
fn the_log_is_durable_up_to_the_first_write_that_no_sync_covers() {
    let since = |recording: &str| {
        let since = after(recording).log_unsynced_since();
        since.map(|since| since.as_secs())
    };
    let open = "1 10.0 openat(AT_FDCWD</>, \"/d/1.log\", O_WRONLY|O_CREAT, 0644) = 3</d/1.log>\n";
    let write = |at: u32| format!("1 {at}.0 write(3</d/1.log>, \"\"..., 10) = 10\n");
    let sync = |at: u32, result: &str| format!("1 {at}.0 fdatasync(3</d/1.log>) = {result}\n");
    let written = format!("{open}{}{}", write(11), write(12));
    assert_eq!(since(&written), Some(11));
    assert_eq!(since(&format!("{written}{}", sync(13, "0"))), None);
    let failed = format!("{written}{}", sync(13, "-1 EIO (x)"));
    assert_eq!(since(&failed), Some(11));
    let meanwhile = format!(
        "{written}1 13.0 fdatasync(3</d/1.log> <unfinished ...>\n{}1 15.0 <... fdatasync resumed>) = 0\n",
        write(14).replacen('1', "2", 1)
    );
    assert_eq!(since(&meanwhile), Some(14));
    let (under_way, _) = meanwhile.rsplit_once("1 15.0").expect("it ends");
    assert!(after(under_way).is_log_syncing() && !after(&meanwhile).is_log_syncing());
    let table = format!("{written}{}", sync(13, "0")).replace("1.log", "1.sst");
    assert_eq!(since(&table), None);
}

#[test]
fn a_file_may_be_longer_if_the_process_ended_while_it_set_the_length() {
    let begun = format!("{CREATE}1 ftruncate(3</d/a>, 600 <unfinished ...>\n");
    // What strace writes of a call whose thread was killed.
    for end in ["", "?", "-1 (errno 18446744073709551485)"] {
        let killed = after(&format!("{begun}1 <... ftruncate resumed>) = {end}\n"));
        let file = item(&killed, "/d/a");
        assert_eq!((file.written, file.is_torn), (10, true), "{end}");
    }
    let ended = after(&format!("{begun}1 <... ftruncate resumed>) = 0\n"));
    let file = item(&ended, "/d/a");
    assert_eq!((file.written, file.is_torn), (600, false));
}

#[test]
fn a_write_is_torn_unless_its_result_is_the_requested_length() {
    for (name, offset) in [("write", ""), ("pwrite64", ", 10")] {
        for (result, is_torn) in [(0, true), (102, true), (2492, false), (4096, true)] {
            let disk_state = after(&format!(
                "{CREATE}1 {name}(3</d/a>, \"\"..., 2492{offset} <unfinished ...>\n\
                 1 <... {name} resumed>) = {result}\n"
            ));
            let file = item(&disk_state, "/d/a");
            assert_eq!(file.is_torn, is_torn, "{name} = {result}");
            assert_eq!(file.synced, 0);
        }
    }
}

#[test]
fn a_sync_without_a_result_is_in_progress_unless_its_thread_continues() {
    let log = CREATE.replace("/d/a", "/d/1.log");
    let killed = after(&format!("{log}1 fdatasync(3</d/1.log>) = ?\n"));
    assert!(killed.is_log_syncing());
    assert_eq!(item(&killed, "/d/1.log").synced, 0);
    let failed = after(&format!(
        "{log}1 fdatasync(3</d/1.log>) = -1 EIO (x)\n1 fsync(4</other/file>) = 0\n"
    ));
    assert!(!failed.is_log_syncing());
    assert_eq!(item(&failed, "/d/1.log").synced, 0);
}
