//! Users who are in the built-in database from the first start on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use broker_access::{HashSettings, ImportedUser, RuleError, User, UserImport};
use broker_config::value::{Mechanism, PasswordBackend};
use broker_config::{AuthenticationConfig, Config};
use broker_control::{UserChange, UserStore, random_bytes};
use tracing::{info, warn};

use super::backends::hash_form;

/// Users of all files together, at the most. More: the broker does not start. They are written in one piece.
const USERS_MAX: usize = 100_000;

/// Those of them whose passwords have to be hashed, at the most, if that takes 20 ms each. More: as above. Nobody is served before
/// that is done.
const HASHED_MAX: usize = 1000;

/// Somebody, and where he stands.
struct Named<'a> {
    imported: ImportedUser,
    file: &'a str,
    line: usize,
}

/// The entries that ask the built-in database, with their places.
fn asking(config: &Config) -> impl Iterator<Item = (String, &AuthenticationConfig)> {
    let ways = config.authenticators();
    ways.filter(|(_, way)| {
        let has_passwords = matches!(way.mechanism, Mechanism::PasswordBased | Mechanism::Scram);
        way.enable && has_passwords && way.backend == PasswordBackend::BuiltInDatabase
    })
}

/// How the built-in database keeps passwords: the first entry that asks it says so.
pub(super) fn kept(config: &Config) -> HashSettings {
    let first = asking(config).next();
    let form = first.map(|(_, way)| hash_form(&way.password_hash_algorithm));
    let form = form.unwrap_or_default();
    let by_scram = asking(config).any(|(_, way)| way.mechanism == Mechanism::Scram);
    HashSettings {
        function: form.function.or(by_scram.then_some("scram_sha256")),
        ..form
    }
}

/// Has the users of `bootstrap_file` be there, if there have never been any.
///
/// # Errors
///
/// In one sentence which key names a file that can't be used, and what is wrong in which line. Then nobody is there.
pub(crate) fn begin(config: &Config, dynamic: &UserStore) -> anyhow::Result<()> {
    if files(config).next().is_none() || !dynamic.is_uninitialized()? {
        return Ok(());
    }
    let (form, mut warnings, mut assumed) = (kept(config), Vec::new(), BTreeSet::new());
    let users = read_all(config, &mut warnings)?
        .into_iter()
        .map(|(name, it)| {
            let user = it.user(form)?;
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
/// As [`begin`].
pub(super) fn check(config: &Config, warnings: &mut Vec<String>) -> anyhow::Result<()> {
    let has_started = Path::new(&config.node.data_dir).join("users").exists();
    let missing = files(config).find(|(_, file)| !Path::new(file).exists());
    if let Some((place, _)) = missing.filter(|_| has_started) {
        warnings.push(format!(
            "{place} is missing; it is needed until the database has had users"
        ));
        return Ok(());
    }
    let form = kept(config);
    let users = read_all(config, warnings)?;
    // Hashing passwords takes long.
    let mut hashed = users.values().filter(|it| !it.imported.is_plain());
    hashed.try_for_each(|it| it.user(form).map(drop))
}

impl Named<'_> {
    fn user(&self, form: HashSettings) -> anyhow::Result<User> {
        let user = self.imported.user(form, &random_bytes()?);
        user.map_err(|why| anyhow!("`bootstrap_file`: {}: line {}: {why}", self.file, self.line))
    }
}

/// Each bootstrap file, after how messages name it.
fn files(config: &Config) -> impl Iterator<Item = (String, &str)> {
    let entries = asking(config).filter(|(_, way)| !way.bootstrap_file.is_empty());
    entries.map(|(path, way)| {
        let file = way.bootstrap_file.as_str();
        (format!("`{path}.bootstrap_file`: {file}"), file)
    })
}

/// The users of all bootstrap files.
fn read_all<'a>(
    config: &'a Config,
    warnings: &mut Vec<String>,
) -> anyhow::Result<BTreeMap<Box<str>, Named<'a>>> {
    let (form, mut imported_users) = (kept(config), BTreeMap::new());
    for (place, file) in files(config) {
        let more = read(file, &mut imported_users).with_context(|| place.clone())?;
        warnings.extend(more.iter().map(|warning| format!("{place}: {warning}")));
    }
    let plain = imported_users.values().filter(|it| it.imported.is_plain());
    if form.is_slow() && plain.count() > HASHED_MAX {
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
    all: &mut BTreeMap<Box<str>, Named<'a>>,
) -> anyhow::Result<Vec<RuleError>> {
    let text = broker_config::read_regular_text(file).context("it can't be read")?;
    let mut imported_users = UserImport::new(&text)?;
    for imported in &mut imported_users {
        let (line, imported) = imported?;
        if all.len() == USERS_MAX {
            bail!("there are more than {USERS_MAX} users; `skein users import` takes any number");
        }
        let name = imported.name().into();
        let named = Named {
            imported,
            file,
            line,
        };
        if all.insert(name, named).is_some() {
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

    /// A broker's folder with such a list, and what became of it.
    struct Place {
        _folder: TempDir,
        outcome: Result<(), String>,
        dynamic: DynamicAccess,
    }

    fn begun(list: &str, more: &str) -> Place {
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
        let outcome = begin(&config, &dynamic.users).map_err(|error| format!("{error:#}"));
        if outcome.is_ok() {
            fs::remove_file(file).unwrap();
            begin(&config, &dynamic.users).expect("nobody looks at it again");
        }
        Place {
            _folder: folder,
            outcome,
            dynamic,
        }
    }

    #[test]
    fn users_are_there_with_passwords_as_they_are_to_be_kept() {
        let list = "user_id,password,is_superuser\n00:1a,open,true\nbob, shut ,false\n";
        for (more, begin) in [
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
            let place = begun(list, more);
            assert_eq!(place.outcome, Ok(()));
            let find = |name| place.dynamic.users.find(name).unwrap().unwrap();
            let (first, bob) = (find("00:1a"), find("bob"));
            assert!(first.superuser && first.password.verify(b"open"));
            assert!(!bob.superuser && bob.password.verify(b" shut "));
            assert!(bob.password.to_text().starts_with(begin), "{more}");
        }
    }

    #[test]
    fn a_list_with_a_mistake_is_refused_with_its_line_and_field() {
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
            let place = begun(list, "");
            let error = place.outcome.expect_err("it has a mistake");
            assert!(error.contains("bootstrap_file`: "), "{error}");
            assert!(error.contains(expected), "{error}");
            assert!(
                place.dynamic.users.is_uninitialized().unwrap(),
                "nobody is there"
            );
        }
    }
}
