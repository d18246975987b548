//! Those who are to become users: what lists of this broker and of others say of them.

mod file;

use core::fmt;

use serde_json::{Map, Value};

use super::password::{HashForm, Password, speaks};
use super::users::{User, can_be_user};

pub use file::UserImport;

/// Somebody who is to become a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportedUser {
    name: Box<str>,
    secret: Secret,
    superuser: bool,
}

/// How his password is told.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// By a hash, and by the salt that stands beside it; that is empty if there was none, or if it stands in the hash.
    Hash(Box<str>, Box<str>),
    /// As it is.
    Plain(Box<str>),
}

impl Secret {
    /// What fields say of which one may be empty: a hash with its salt, or the password itself.
    ///
    /// # Errors
    ///
    /// As [`ImportedUser::new`].
    pub fn told(hash: &str, salt: &str, password: &str) -> Result<Self, String> {
        match (hash, password) {
            (hash, "") => Ok(Self::Hash(hash.into(), salt.into())),
            ("", password) => Ok(Self::Plain(password.into())),
            _ => Err("give either `password_hash` or `password`, not both".to_owned()),
        }
    }
}

impl ImportedUser {
    /// Somebody with this name, whom no rule binds if he is a `superuser`.
    ///
    /// # Errors
    ///
    /// Which field is wrong and why, in a sentence without a dot. It shows no secret.
    pub fn new(name: &str, secret: Secret, superuser: bool) -> Result<Self, String> {
        if !can_be_user(name) {
            let why = "`user_id` must be text of 1 to 65535 bytes, without control characters";
            return Err(why.to_owned());
        }
        match &secret {
            Secret::Hash(text, _) | Secret::Plain(text) if text.is_empty() => {
                return Err("`password_hash` or `password` is required".to_owned());
            }
            Secret::Hash(hash, _) if speaks(hash) => {
                let password = Password::new(hash).and_then(|it| User::with(it, superuser));
                password.map_err(|error| format!("`password_hash`: {error}"))?;
            }
            Secret::Hash(..) | Secret::Plain(_) => {}
        }
        Ok(Self {
            name: name.into(),
            secret,
            superuser,
        })
    }

    /// Reads `{"user_id": "alice", "password_hash": "..", "salt": "..", "is_superuser": false}`, with `password` in place of the hash if
    /// it is told as it is.
    fn of_record(record: &Value) -> Result<Self, String> {
        let record = record.as_object().ok_or("a user must be an object")?;
        let (mut name, mut hash, mut salt, mut plain) = ("", "", "", "");
        let mut superuser = false;
        for (field, value) in record {
            let place = match field.as_str() {
                "user_id" => &mut name,
                "password_hash" => &mut hash,
                "salt" => &mut salt,
                "password" => &mut plain,
                "is_superuser" => {
                    let is_so = value.as_bool();
                    superuser = is_so.ok_or("`is_superuser` must be true or false")?;
                    continue;
                }
                // It may be another word for one of these.
                _ => return Err(format!("unknown user field `{field}`")),
            };
            let text = value.as_str();
            *place = text.ok_or_else(|| format!("`{field}` must be text"))?;
        }
        Self::new(name, Secret::told(hash, salt, plain)?, superuser)
    }

    /// What [`UserImport`] reads as JSON.
    #[must_use]
    pub fn to_record(&self) -> Value {
        let mut record = Map::new();
        let mut add = |field: &str, text: &str| record.insert(field.to_owned(), text.into());
        add("user_id", &self.name);
        match &self.secret {
            Secret::Hash(hash, salt) => {
                add("password_hash", hash);
                if !salt.is_empty() {
                    add("salt", salt);
                }
            }
            Secret::Plain(password) => _ = add("password", password),
        }
        record.insert("is_superuser".to_owned(), self.superuser.into());
        record.into()
    }

    /// What he is called.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether his password has still to be hashed.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        matches!(self.secret, Secret::Plain(_))
    }

    /// Whether the hash is a bare digest, which does not say how it was made.
    #[must_use]
    pub fn has_bare_hash(&self) -> bool {
        matches!(&self.secret, Secret::Hash(hash, _) if !speaks(hash))
    }

    /// How a bare digest was interpreted to make `user`, such as `sha256 with the salt as prefix`.
    #[must_use]
    pub fn assumed_hash(&self, user: &User) -> Option<String> {
        let text = self.has_bare_hash().then(|| user.password.to_text())?;
        let parts: Vec<_> = text.split('$').skip(1).take(3).collect();
        Some(match parts[..] {
            ["plain", ..] => "plain text".to_owned(),
            ["pbkdf2", function, rounds] => format!("pbkdf2 with {function}, {rounds} iterations"),
            [function, "none", _] => format!("{function} without a salt"),
            [function, position, _] => format!("{function} with the salt as {position}"),
            _ => return None,
        })
    }

    /// The user that he becomes. `form` is how passwords were hashed whose hash does not say so, and how new ones are; `chance` is
    /// another one each time.
    ///
    /// # Errors
    ///
    /// As [`Self::new`].
    pub fn user(&self, form: HashForm, chance: &[u8; 16]) -> Result<User, String> {
        let (field, password) = match &self.secret {
            Secret::Hash(hash, salt) => ("password_hash", form.imported(hash, salt)),
            Secret::Plain(password) => ("password", form.hash(password.as_bytes(), chance)),
        };
        let user = password.and_then(|password| User::with(password, self.superuser));
        user.map_err(|error| format!("`{field}`: {error}"))
    }
}

/// Never shows what it holds.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hash(..) => "Hash",
            Self::Plain(_) => "Plain",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(imported: &ImportedUser) -> Result<User, String> {
        imported.user(HashForm::default(), &[7; 16])
    }

    #[test]
    fn a_record_is_the_same_when_it_is_read_again() {
        let digest = "cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504";
        for secret in [
            Secret::Hash(digest.into(), "NaCl".into()),
            Secret::Hash("$plain$correct horse".into(), "".into()),
            Secret::Plain("correct horse".into()),
        ] {
            let imported = ImportedUser::new("00:1a", secret, true).expect("valid");
            let again = ImportedUser::of_record(&imported.to_record());
            assert_eq!(again.as_ref(), Ok(&imported));
            let user = user(&imported).expect("valid");
            assert!(user.superuser && user.password.is(b"correct horse"));
        }
    }

    #[test]
    fn nobody_becomes_more_than_he_is_by_his_password() {
        let secret = Secret::Hash("$plain$x:superuser".into(), "".into());
        let error = ImportedUser::new("a", secret, false).expect_err("it says two things");
        assert_eq!(error, "`password_hash`: the hash is malformed");
        let form = HashForm {
            function: Some("plain"),
            ..HashForm::default()
        };
        for password in ["x:superuser", "x\nroot:$plain$x"] {
            let secret = Secret::Plain(password.into());
            let imported = ImportedUser::new("a", secret, false).expect("it may be hashed");
            assert!(imported.user(form, &[7; 16]).is_err(), "{password}");
            let user = user(&imported).expect("hashed, it is like any other");
            assert!(user.password.is(password.as_bytes()) && !user.superuser);
        }
    }
}
