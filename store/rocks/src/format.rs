//! Upgrades of the store format.

use store_model::{FORMAT, Family, MetaKey, Sink};

use crate::{Database, DiskError, Group};

/// Adds the writes that upgrade a store by one format version.
type Step = fn(&Database, &mut Group<'_>) -> Result<(), DiskError>;

/// The upgrade steps, by source format. Formats 2 and 3 only add families, which opening the database creates.
const STEPS: &[(u32, Step)] = &[(1, |_, _| Ok(())), (2, |_, _| Ok(()))];

/// Upgrades a store to [`FORMAT`]. `found` must have passed [`store_model::check_format`].
pub(crate) fn upgrade(database: &Database, found: u32) -> Result<(), DiskError> {
    run_steps(database, found, FORMAT, STEPS)
}

/// Runs the steps from `found` to `wanted`. Each is written atomically with its version number, so a crash leaves a
/// valid format.
fn run_steps(
    database: &Database,
    found: u32,
    wanted: u32,
    steps: &[(u32, Step)],
) -> Result<(), DiskError> {
    for format in found..wanted {
        let step = steps.iter().find(|(from, _)| *from == format);
        let (_, step) = step.expect("formats that pass the check have their steps");
        let mut group = database.group();
        step(database, &mut group)?;
        let (key, next) = (MetaKey::Format.as_bytes(), format + 1);
        group.put(Family::Meta, key, &next.to_be_bytes());
        database.write_synced(&group)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::ops::ControlFlow;
    use std::path::Path;

    use store_model::Source;
    use tempfile::TempDir;
    use wire_message::Seed;

    use super::*;
    use crate::view::View;
    use crate::{Options, check};

    const OPTIONS: Options = Options {
        reserve_bytes: 0,
        memory_bytes: 16 << 20,
        writers: std::num::NonZeroUsize::MIN,
    };

    /// Two fictitious upgrades: one prefixes retained keys with a byte, and the other removes it.
    const LONGER: Step = |database, group| {
        rename(database, group, longer);
        Ok(())
    };
    const SHORTER: Step = |database, group| {
        rename(database, group, |key| key[1..].to_vec());
        Ok(())
    };

    fn longer(key: &[u8]) -> Vec<u8> {
        [b"/".as_slice(), key].concat()
    }

    fn rename(database: &Database, group: &mut Group<'_>, name: impl Fn(&[u8]) -> Vec<u8>) {
        let walked = database.walk(Family::Retained, &mut |key, value| {
            group.delete(Family::Retained, key);
            group.put(Family::Retained, &name(key), value);
            ControlFlow::Continue(())
        });
        walked.expect("the disk is readable");
    }

    /// Opens a copy of the checked-in sample store of the current format.
    fn sample() -> (TempDir, Database) {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let from = format!("{}/tests/formats/{FORMAT}", env!("CARGO_MANIFEST_DIR"));
        let to = folder.path().join("records");
        fs::create_dir(&to).expect("the disk is writable");
        for file in fs::read_dir(Path::new(&from)).expect("it exists") {
            let file = file.expect("it can be listed");
            fs::copy(file.path(), to.join(file.file_name())).expect("the disk is writable");
        }
        let opened = Database::open(folder.path(), OPTIONS, Seed(1));
        (folder, opened.expect("the store is intact").0)
    }

    fn format(database: &Database) -> Option<Vec<u8>> {
        let value = View::of(database).value(Family::Meta, MetaKey::Format.as_bytes());
        value.expect("the disk is readable")
    }

    fn retained(database: &Database) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let walked = database.walk(Family::Retained, &mut |key, _| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        });
        walked.expect("the disk is readable");
        keys
    }

    #[test]
    fn a_store_takes_every_step_to_the_wanted_format_once() {
        let (folder, database) = sample();
        let before = retained(&database);
        assert!(!before.is_empty());
        let steps = [(FORMAT, LONGER), (FORMAT + 1, SHORTER)];
        run_steps(&database, FORMAT, FORMAT + 1, &steps).expect("the step is there");
        let renamed = before.iter().map(|key| longer(key));
        assert!(retained(&database).into_iter().eq(renamed));
        assert_eq!(format(&database), Some((FORMAT + 1).to_be_bytes().to_vec()));
        run_steps(&database, FORMAT + 1, FORMAT + 2, &steps).expect("the step is there");
        assert_eq!(retained(&database), before);
        run_steps(&database, FORMAT + 2, FORMAT + 2, &[]).expect("nothing is left to do");
        // Restoring the version number yields the original store.
        let mut group = database.group();
        let key = MetaKey::Format.as_bytes();
        group.put(Family::Meta, key, &FORMAT.to_be_bytes());
        database.write_synced(&group).expect("the disk is writable");
        drop(database);
        let found = check(folder.path(), OPTIONS).expect("it can be opened");
        assert!(found.is_sound(), "{found:?}");
    }

    #[test]
    fn a_step_that_fails_leaves_the_format_before() {
        let (_folder, database) = sample();
        let before = retained(&database);
        let fails: Step = |database, group| {
            rename(database, group, longer);
            Err(DiskError::Failed("the disk is gone".into()))
        };
        let steps = [(FORMAT, LONGER), (FORMAT + 1, fails)];
        let upgraded = run_steps(&database, FORMAT, FORMAT + 2, &steps);
        assert!(upgraded.is_err());
        assert_eq!(format(&database), Some((FORMAT + 1).to_be_bytes().to_vec()));
        let renamed = before.iter().map(|key| longer(key));
        assert!(
            retained(&database).into_iter().eq(renamed),
            "one step was taken, and nothing of the other"
        );
    }
}
