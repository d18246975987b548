//! Migration of the legacy user and ban files, which have one line per change.

use std::fs;
use std::io;
use std::path::Path;

use broker_access::User;
use tracing::info;

use super::{Ban, BanStore, UserChange, UserStore};
use crate::files::sync_folder;

/// Number of user changes per write batch.
const CHUNK: usize = 10_000;

/// Opens the user store of a data directory: see [`open`].
pub(super) fn users(data: &Path) -> io::Result<UserStore> {
    let import = |users: &UserStore, changes: Vec<UserChange>| {
        let mut chunks = changes.chunks(CHUNK);
        chunks.try_for_each(|changes| users.change(changes))
    };
    open(data, "users", UserStore::open, parse_user_change, import)
}

/// Opens the ban store of a data directory: see [`open`].
pub(super) fn bans(data: &Path) -> io::Result<BanStore> {
    let read = |line: &str| Ban::read(line.as_bytes());
    open(data, "bans", BanStore::open, read, BanStore::import)
}

/// Opens the store `name`. If a legacy file is at its path, imports that file and renames it to `NAME.imported`.
///
/// The next start repeats an interrupted import. That is safe because no request was served in between.
fn open<T, C>(
    data: &Path,
    name: &str,
    open: impl FnOnce(&Path) -> io::Result<T>,
    line: impl Fn(&str) -> Option<C>,
    import: impl FnOnce(&T, Vec<C>) -> io::Result<()>,
) -> io::Result<T> {
    let path = data.join(name);
    let [importing, imported] = ["importing", "imported"].map(|end| path.with_extension(end));
    if path.is_file() {
        // Validate first, so that an unreadable file is not renamed.
        read(&path, &line)?;
        fs::rename(&path, &importing)?;
    }
    let opened = open(&path)?;
    if importing.is_file() {
        let changes = read(&importing, &line)?;
        let lines = changes.len();
        import(&opened, changes)?;
        fs::rename(&importing, &imported)?;
        sync_folder(&imported)?;
        info!(code = "file_taken_over", lines, file = %imported.display(), "Migrated a file from an earlier version");
    }
    Ok(opened)
}

/// Parses the changes in a legacy file, in order.
fn read<C>(path: &Path, change: &impl Fn(&str) -> Option<C>) -> io::Result<Vec<C>> {
    let invalid = |why: String| io::Error::other(format!("{}: {why}", path.display()));
    let text = fs::read(path).map_err(|error| invalid(error.to_string()))?;
    // An unterminated last line is a torn write that was never acknowledged.
    let last_newline = text.iter().rposition(|byte| *byte == b'\n');
    let lines = text[..last_newline.unwrap_or(0)].split(|byte| *byte == b'\n');
    let lines = lines.filter(|_| last_newline.is_some()).zip(1..);
    let changes = lines.map(|(line, number)| {
        let line = core::str::from_utf8(line).ok();
        let change = line.and_then(change);
        change.ok_or_else(|| invalid(format!("line {number} is damaged")))
    });
    changes.collect()
}

/// Parses `name:hash`, which sets a user, or `name:`, which removes one.
fn parse_user_change(line: &str) -> Option<UserChange> {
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
    fn legacy_users_are_imported_once() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let file = data.path().join("users");
        let text = "alice:$plain$x\nbob:$plain$y:superuser\nalice:$plain$z\ncarol:$plain$x\ncarol:\ndave:$pl";
        fs::write(&file, text).expect("written");
        let store = users(data.path()).expect("the import succeeds");
        let find = |users: &UserStore, name| users.find(name).expect("readable");
        assert!(find(&store, "alice").is_some_and(|user| user.password.verify(b"z")));
        assert!(find(&store, "bob").is_some_and(|user| user.superuser));
        assert_eq!(store.len(), 2);
        let moved = fs::read_to_string(data.path().join("users.imported"));
        assert!(file.is_dir() && moved.is_ok_and(|moved| moved == text));
        store
            .change(&[UserChange::Remove("alice".into())])
            .expect("stored");
        drop(store);
        let store = users(data.path()).expect("the store reopens");
        assert!(find(&store, "alice").is_none() && store.len() == 1);
    }

    #[test]
    fn an_interrupted_import_is_repeated() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let importing = data.path().join("users.importing");
        fs::write(&importing, "alice:$plain$x\n").expect("written");
        let users = users(data.path()).expect("the import succeeds");
        assert!(users.len() == 1 && !importing.exists());
    }

    #[test]
    fn an_invalid_legacy_file_is_left_in_place() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let file = data.path().join("users");
        fs::write(&file, "alice:$plain$x\nhello\n").expect("written");
        let error = users(data.path()).expect_err("the user is invalid");
        assert!(
            error.to_string().ends_with("users: line 2 is damaged"),
            "{error}"
        );
        assert!(file.is_file());
        fs::write(&file, "").expect("written");
        assert!(users(data.path()).is_ok_and(|users| users.is_empty()));
    }

    #[test]
    fn legacy_bans_are_imported() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let line = r#"{"as":"username","who":"mallory","until":null,"at":5,"by":"","reason":""}"#;
        fs::write(data.path().join("bans"), format!("{line}\n")).expect("written");
        for _ in 0..2 {
            let bans = bans(data.path()).expect("the import succeeds");
            let list = bans.page(0, 100, store_model::UnixMillis(6)).0;
            assert_eq!(list.len(), 1);
            assert_eq!(&*list[0].who, "mallory");
        }
    }
}
