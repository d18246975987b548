//! The initial users of the built-in database.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use broker_access::{HashSettings, ImportedUser, RuleError, User, UserImport};
use broker_config::value::{Mechanism, PasswordBackend};
use broker_config::{AuthenticationConfig, Config};
use broker_control::{UserChange, UserStore, random_bytes};
use tracing::{info, warn};

use super::backends::to_hash_settings;

/// Maximum number of users in all files, which are written in one batch. Full: the broker does not start.
const USERS_MAX: usize = 100_000;

/// Maximum number of passwords that need a slow hash, which delays the start. Full: the broker does not start.
const HASHED_MAX: usize = 1000;

/// A user with its position in a file.
struct LocatedUser<'a> {
    imported: ImportedUser,
    file: &'a str,
    line: usize,
}

/// The enabled authenticators that use the built-in database, with their keys.
fn built_in_authenticators(
    config: &Config,
) -> impl Iterator<Item = (String, &AuthenticationConfig)> {
    let entries = config.authenticators();
    entries.filter(|(_, entry)| {
        let has_passwords = matches!(entry.mechanism, Mechanism::PasswordBased | Mechanism::Scram);
        entry.enable && has_passwords && entry.backend == PasswordBackend::BuiltInDatabase
    })
}

/// The hash settings of the built-in database, from the first authenticator that uses it.
pub(super) fn hash_settings(config: &Config) -> HashSettings {
    let first = built_in_authenticators(config).next();
    let settings = first.map(|(_, entry)| to_hash_settings(&entry.password_hash_algorithm));
    let settings = settings.unwrap_or_default();
    let by_scram =
        built_in_authenticators(config).any(|(_, entry)| entry.mechanism == Mechanism::Scram);
    HashSettings {
        function: settings.function.or(by_scram.then_some("scram_sha256")),
        ..settings
    }
}

/// Imports `bootstrap_file` if the database has never had users.
///
/// # Errors
///
/// The key, file and line that are invalid. No user is added then.
pub(crate) fn bootstrap_users(config: &Config, dynamic: &UserStore) -> anyhow::Result<()> {
    // A table that is being copied is empty but not new: the file would bring back deleted users and old passwords.
    if files(config).next().is_none()
        || crate::cluster::is_copying(config)
        || !dynamic.is_uninitialized()?
    {
        return Ok(());
    }
    let (settings, mut warnings, mut assumed) =
        (hash_settings(config), Vec::new(), BTreeSet::new());
    let users = read_all(config, &mut warnings)?
        .into_iter()
        .map(|(name, it)| {
            let user = it.user(settings)?;
            assumed.extend(it.imported.assumed_hash(&user));
            Ok(UserChange::Set(name, user))
        });
    let users = users.collect::<anyhow::Result<Vec<_>>>()?;
    for warning in warnings {
        warn!(
            code = "bootstrap_file_warning",
            warning, "Part of the bootstrap file was ignored or may be unintended"
        );
    }
    if let Some(users) = dynamic.bootstrap(&users)? {
        let assumed_hashes = Vec::from_iter(assumed).join(", ");
        info!(
            code = "users_begun",
            users, assumed_hashes, "Bootstrap users loaded into the built-in database"
        );
    }
    Ok(())
}

/// Checks the bootstrap files without opening the database, which a running broker has locked.
///
/// # Errors
///
/// As [`bootstrap_users`].
pub(super) fn check(config: &Config, warnings: &mut Vec<String>) -> anyhow::Result<()> {
    let has_started = Path::new(&config.node.data_dir).join("users").exists();
    let missing = files(config).find(|(_, file)| !Path::new(file).exists());
    if let Some((label, _)) = missing.filter(|_| has_started) {
        warnings.push(format!(
            "{label} is missing; it is needed until the database has had users"
        ));
        return Ok(());
    }
    let settings = hash_settings(config);
    let users = read_all(config, warnings)?;
    // Hashing passwords takes long.
    let mut hashed = users.values().filter(|it| !it.imported.is_plain());
    hashed.try_for_each(|it| it.user(settings).map(drop))
}

impl LocatedUser<'_> {
    fn user(&self, settings: HashSettings) -> anyhow::Result<User> {
        let user = self.imported.user(settings, &random_bytes()?);
        user.map_err(|why| anyhow!("`bootstrap_file`: {}: line {}: {why}", self.file, self.line))
    }
}

/// The label in messages and the path of each bootstrap file.
fn files(config: &Config) -> impl Iterator<Item = (String, &str)> {
    let entries =
        built_in_authenticators(config).filter(|(_, entry)| !entry.bootstrap_file.is_empty());
    entries.map(|(path, entry)| {
        let file = entry.bootstrap_file.as_str();
        (format!("`{path}.bootstrap_file`: {file}"), file)
    })
}

/// The users of all bootstrap files.
fn read_all<'a>(
    config: &'a Config,
    warnings: &mut Vec<String>,
) -> anyhow::Result<BTreeMap<Box<str>, LocatedUser<'a>>> {
    let (settings, mut imported_users) = (hash_settings(config), BTreeMap::new());
    for (label, file) in files(config) {
        let more = read(file, &mut imported_users).with_context(|| label.clone())?;
        warnings.extend(more.iter().map(|warning| format!("{label}: {warning}")));
    }
    let plain = imported_users.values().filter(|it| it.imported.is_plain());
    if settings.is_slow() && plain.count() > HASHED_MAX {
        bail!(
            "`bootstrap_file`: more than {HASHED_MAX} passwords have to be hashed; `skein users import` takes any number, and then \
             `skein users export` writes a list with their hashes"
        );
    }
    Ok(imported_users)
}

/// Adds the users of a file, and returns its warnings.
fn read<'a>(
    file: &'a str,
    all: &mut BTreeMap<Box<str>, LocatedUser<'a>>,
) -> anyhow::Result<Vec<RuleError>> {
    let text = broker_config::read_regular_text(file).context("it can't be read")?;
    let mut imported_users = UserImport::new(&text)?;
    for imported in &mut imported_users {
        let (line, imported) = imported?;
        if all.len() == USERS_MAX {
            bail!("there are more than {USERS_MAX} users; `skein users import` takes any number");
        }
        let name = imported.name().into();
        let located = LocatedUser {
            imported,
            file,
            line,
        };
        if all.insert(name, located).is_some() {
            bail!("line {line}: `user_id`: duplicate user");
        }
    }
    Ok(imported_users.into_warnings())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use broker_control::DynamicAccess;
    use tempfile::TempDir;

    use super::*;

    /// A data directory after the bootstrap.
    struct Fixture {
        _folder: TempDir,
        outcome: Result<(), String>,
        dynamic: DynamicAccess,
    }

    fn bootstrapped(list: &str, more: &str) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("first.csv");
        fs::write(&file, list).unwrap();
        let text = format!(
            "authentication = [{{ backend = built_in_database, bootstrap_file = \"{}\", {more} }}]",
            file.display()
        );
        let written = folder.path().join("skein.conf");
        fs::write(&written, text).unwrap();
        let config = broker_config::load(Some(&written), []).unwrap().config;
        let dynamic = DynamicAccess::open(folder.path()).unwrap();
        let outcome =
            bootstrap_users(&config, &dynamic.users).map_err(|error| format!("{error:#}"));
        if outcome.is_ok() {
            fs::remove_file(file).unwrap();
            bootstrap_users(&config, &dynamic.users).expect("the file is not read again");
        }
        Fixture {
            _folder: folder,
            outcome,
            dynamic,
        }
    }

    #[test]
    fn bootstrap_passwords_are_hashed_as_configured() {
        let list = "user_id,password,is_superuser\n00:1a,open,true\nbob, shut ,false\n";
        for (more, prefix) in [
            ("", "$argon2id$"),
            ("mechanism = scram", "SCRAM-SHA-256$"),
            (
                "password_hash_algorithm { name = bcrypt, salt_rounds = 5 }",
                "$2b$05$",
            ),
            (
                "password_hash_algorithm { name = sha256, salt_position = suffix }",
                "$sha256$suffix$",
            ),
        ] {
            let fixture = bootstrapped(list, more);
            assert_eq!(fixture.outcome, Ok(()));
            let find = |name| fixture.dynamic.users.find(name).unwrap().unwrap();
            let (first, bob) = (find("00:1a"), find("bob"));
            assert!(first.superuser && first.password.verify(b"open"));
            assert!(!bob.superuser && bob.password.verify(b" shut "));
            assert!(bob.password.to_text().starts_with(prefix), "{more}");
        }
    }

    #[test]
    fn an_invalid_list_is_refused_with_its_line_and_field() {
        let damaged = format!("user_id,password_hash,salt\na,{},NaCl", "00".repeat(31));
        let many = "user_id,password\n".to_owned();
        let many = (0..=HASHED_MAX).fold(many, |list, number| list + &format!("{number},x\n"));
        for (list, expected) in [
            (
                "a:$plain$x\na:$plain$y",
                "first.csv: line 2: `user_id`: duplicate user",
            ),
            (
                "user_id,password\na,x\n,y",
                "first.csv: line 3: `user_id` must be text",
            ),
            (
                &damaged,
                "first.csv: line 2: `password_hash`: the hash is malformed",
            ),
            (&many, "more than 1000 passwords have to be hashed"),
        ] {
            let fixture = bootstrapped(list, "");
            let error = fixture.outcome.expect_err("the list is invalid");
            assert!(error.contains("bootstrap_file`: "), "{error}");
            assert!(error.contains(expected), "{error}");
            assert!(
                fixture.dynamic.users.is_uninitialized().unwrap(),
                "no user was added"
            );
        }
    }
}
