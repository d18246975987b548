//! What earlier versions kept in one file, with a line for each change, and is kept in a folder now.

use std::fs;
use std::io;
use std::path::Path;

use broker_access::User;
use tracing::info;

use super::{Ban, BanStore, UserChange, UserStore};
use crate::files::sync_folder;

/// Changes of users that are written at once.
const CHUNK: usize = 10_000;

/// Opens the users of a data folder: see [`open`].
pub(super) fn users(data: &Path) -> io::Result<UserStore> {
    let keep = |users: &UserStore, changes: Vec<UserChange>| {
        let mut chunks = changes.chunks(CHUNK);
        chunks.try_for_each(|changes| users.change(changes))
    };
    open(data, "users", UserStore::open, change_of_user, keep)
}

/// Opens the bans of a data folder: see [`open`].
pub(super) fn bans(data: &Path) -> io::Result<BanStore> {
    let read = |line: &str| Ban::read(line.as_bytes());
    open(data, "bans", BanStore::open, read, BanStore::restore)
}

/// Opens a folder. What is in a file of an earlier version is taken over, and the file has another name from then on, `NAME.imported`.
/// If that does not come to an end, the next start does it again: nobody was served in the meantime.
fn open<T, C>(
    data: &Path,
    name: &str,
    open: impl FnOnce(&Path) -> io::Result<T>,
    line: impl Fn(&str) -> Option<C>,
    keep: impl FnOnce(&T, Vec<C>) -> io::Result<()>,
) -> io::Result<T> {
    let place = data.join(name);
    let [moving, done] = ["importing", "imported"].map(|end| place.with_extension(end));
    if place.is_file() {
        // What can't be read stays where it is.
        read(&place, &line)?;
        fs::rename(&place, &moving)?;
    }
    let opened = open(&place)?;
    if moving.is_file() {
        let changes = read(&moving, &line)?;
        let lines = changes.len();
        keep(&opened, changes)?;
        fs::rename(&moving, &done)?;
        sync_folder(&done)?;
        info!(code = "file_taken_over", lines, file = %done.display(), "Migrated a file from an earlier version");
    }
    Ok(opened)
}

/// The changes in their order.
fn read<C>(path: &Path, change: &impl Fn(&str) -> Option<C>) -> io::Result<Vec<C>> {
    let wrong = |why: String| io::Error::other(format!("{}: {why}", path.display()));
    let text = fs::read(path).map_err(|error| wrong(error.to_string()))?;
    // A line without an end was being written when the power went: nobody was told that it holds.
    let whole = text.iter().rposition(|byte| *byte == b'\n');
    let lines = text[..whole.unwrap_or(0)].split(|byte| *byte == b'\n');
    let lines = lines.filter(|_| whole.is_some()).zip(1..);
    let changes = lines.map(|(line, number)| {
        let line = core::str::from_utf8(line).ok();
        let change = line.and_then(change);
        change.ok_or_else(|| wrong(format!("line {number} is damaged")))
    });
    changes.collect()
}

/// `name:hash` for a user as he is from then on, `name:` for one who is gone.
fn change_of_user(line: &str) -> Option<UserChange> {
    let (name, text) = line.split_once(':').filter(|(name, _)| !name.is_empty())?;
    if text.is_empty() {
        return Some(UserChange::Remove(name.into()));
    }
    let user = User::new(text).ok()?;
    Some(UserChange::Set(name.into(), user))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_an_earlier_version_are_taken_over_once() {
        let data = tempfile::tempdir().expect("there is a place");
        let file = data.path().join("users");
        let text = "alice:$plain$x\nbob:$plain$y:superuser\nalice:$plain$z\ncarol:$plain$x\ncarol:\ndave:$pl";
        fs::write(&file, text).expect("written");
        let known = users(data.path()).expect("they are taken over");
        let find = |users: &UserStore, name| users.find(name).expect("readable");
        assert!(find(&known, "alice").is_some_and(|user| user.password.is(b"z")));
        assert!(find(&known, "bob").is_some_and(|user| user.superuser));
        assert_eq!(known.len(), 2);
        let moved = fs::read_to_string(data.path().join("users.imported"));
        assert!(file.is_dir() && moved.is_ok_and(|moved| moved == text));
        known
            .change(&[UserChange::Remove("alice".into())])
            .expect("kept");
        drop(known);
        let known = users(data.path()).expect("as they were left");
        assert!(find(&known, "alice").is_none() && known.len() == 1);
    }

    #[test]
    fn a_start_that_was_cut_off_is_made_up_for() {
        let data = tempfile::tempdir().expect("there is a place");
        let moving = data.path().join("users.importing");
        fs::write(&moving, "alice:$plain$x\n").expect("written");
        let users = users(data.path()).expect("they are taken over");
        assert!(users.len() == 1 && !moving.exists());
    }

    #[test]
    fn a_file_that_is_something_else_stays() {
        let data = tempfile::tempdir().expect("there is a place");
        let file = data.path().join("users");
        fs::write(&file, "alice:$plain$x\nhello\n").expect("written");
        let error = users(data.path()).expect_err("that is no user");
        assert!(
            error.to_string().ends_with("users: line 2 is damaged"),
            "{error}"
        );
        assert!(file.is_file());
        fs::write(&file, "").expect("written");
        assert!(users(data.path()).is_ok_and(|users| users.is_empty()));
    }

    #[test]
    fn bans_of_an_earlier_version_are_taken_over() {
        let data = tempfile::tempdir().expect("there is a place");
        let line = r#"{"as":"username","who":"mallory","until":null,"at":5,"by":"","reason":""}"#;
        fs::write(data.path().join("bans"), format!("{line}\n")).expect("written");
        for _ in 0..2 {
            let bans = bans(data.path()).expect("they are taken over");
            let list = bans.list(store_model::UnixMillis(6));
            assert_eq!(list.len(), 1);
            assert_eq!(&*list[0].who, "mallory");
        }
    }
}
