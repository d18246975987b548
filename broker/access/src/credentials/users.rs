//! The users file, with one `name:hash` or `name:hash:superuser` per line. A name with a colon must
//! be quoted: `"00:1a:2b":hash`.

use std::borrow::Cow;

use wire_message::{Map, Seed, check_text};

use super::password::{HashError, Password};
use super::scram::{ScramHash, Verifier};
use crate::csv::{quoted, unquoted};

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The stored password.
    pub password: Password,
    /// Whether the user is exempt from all ACL rules.
    pub superuser: bool,
}

/// All users of a file. Immutable.
#[derive(Debug)]
pub struct Users {
    by_name: Map<Box<str>, User>,
    /// The first user's hash, so that an unknown user takes as long to check as a wrong password.
    decoy: Password,
    /// One verifier for each SCRAM hash function in use.
    examples: Vec<Verifier>,
}

/// An error in a users file. It never includes the line's text, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct UsersError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The cause.
    pub problem: UserProblem,
}

/// Why a line of a users file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserProblem {
    /// The name occurs twice.
    #[error("duplicate user")]
    Duplicate,
    /// ` #` in a plain password, which could also start a comment.
    #[error(
        "` #` after a plain password is ambiguous: move the comment to its own line, or write `name:\"$plain$password\"`"
    )]
    Comment,
    /// See [`HashError`].
    #[error("{0}")]
    Hash(#[from] HashError),
    /// No colon, or nothing before it.
    #[error("expected `name:hash`; `skein users hash` prints such a line")]
    Name,
    /// The name seems to contain a colon but is not quoted.
    #[error("a name with a colon must be quoted: `\"00:1a:2b\":hash`")]
    Quotes,
}

/// The suffix that marks a superuser.
const SUPERUSER: &str = ":superuser";

/// Maximum length of an MQTT string.
const NAME_BYTES_MAX: usize = 65_535;

/// A name that starts with one of these needs quotes, or it would be read as a quote, comment, JSON
/// or byte order mark.
const RESERVED_STARTS: [char; 5] = ['"', '#', '[', '{', '\u{feff}'];

/// Whether `name` is a non-empty MQTT string without control characters.
#[must_use]
pub fn is_valid_username(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && check_text(name.as_bytes()).is_ok()
}

impl Users {
    /// Parses a users file, skipping blank lines and comments.
    ///
    /// # Errors
    ///
    /// [`UsersError`] for the first invalid line.
    pub fn parse(text: &str, seed: Seed) -> Result<Self, UsersError> {
        let mut users = Map::with_hasher(seed);
        let (mut decoy, mut examples) = (None, Vec::new());
        for (line, text) in wire_text::lines(text) {
            let at = |problem| UsersError { line, problem };
            let (name, user) = User::parse(text).map_err(at)?;
            decoy.get_or_insert_with(|| user.password.clone());
            for hash in ScramHash::ALL {
                if !examples.iter().any(|one: &Verifier| one.hash == hash) {
                    examples.extend(user.password.scram(hash));
                }
            }
            if users.insert(name.into(), user).is_some() {
                return Err(at(UserProblem::Duplicate));
            }
        }
        let decoy = decoy.unwrap_or_else(Password::decoy);
        Ok(Self {
            by_name: users,
            decoy,
            examples,
        })
    }

    /// The verifier of some user; `None` if no user supports SCRAM with `hash`.
    pub(crate) fn example(&self, hash: ScramHash) -> Option<Verifier> {
        let mut examples = self.examples.iter();
        examples.find(|example| example.hash == hash).cloned()
    }

    /// The hash to check for an unknown user, to prevent user enumeration by timing.
    pub(crate) const fn decoy(&self) -> &Password {
        &self.decoy
    }

    /// Looks up a user.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&User> {
        self.by_name.get(name)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.by_name.iter().map(|(name, user)| (&**name, user))
    }

    /// The number of users.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether there are no users.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }
}

impl User {
    /// Parses the part of a line after the name: `hash` or `hash:superuser`.
    ///
    /// # Errors
    ///
    /// [`HashError::Kind`] and [`HashError::Malformed`].
    pub fn new(text: &str) -> Result<Self, HashError> {
        let stripped = text.strip_suffix(SUPERUSER);
        let is_twice = stripped.is_some_and(|hash| hash.ends_with(SUPERUSER));
        // Some formats accept arbitrary text, which could inject a line or the superuser flag when
        // written back.
        if is_twice || text.contains(['\n', '\r']) {
            return Err(HashError::Malformed);
        }
        Ok(Self {
            password: Password::new(stripped.unwrap_or(text))?,
            superuser: stripped.is_some(),
        })
    }

    /// Parses a line of a users file into name and user.
    ///
    /// # Errors
    ///
    /// Every [`UserProblem`] but [`UserProblem::Duplicate`].
    pub fn parse(line: &str) -> Result<(Cow<'_, str>, Self), UserProblem> {
        let (name, text) = split(line).ok_or(UserProblem::Name)?;
        if name.is_empty() {
            return Err(UserProblem::Name);
        }
        let text = text.trim();
        let comment = wire_text::comment_starts(text).next();
        let user = if let Some((hash, rest)) = text.strip_prefix('"').and_then(unquoted) {
            match wire_text::lines(rest).next() {
                None => Self::new(&hash),
                Some(_) => Err(HashError::Malformed),
            }
        } else if let Some(at) = comment {
            if text.starts_with("$plain$") {
                return Err(UserProblem::Comment);
            }
            // A salt may contain ` #`, too.
            Self::new(text[..at].trim_end()).or_else(|_| Self::new(text))
        } else {
            Self::new(text)
        };
        let user = user.map_err(|error| {
            if error == HashError::Kind && text.contains(':') {
                UserProblem::Quotes
            } else {
                error.into()
            }
        })?;
        Ok((name, user))
    }

    /// Creates a user, checking that it survives a round trip through text.
    ///
    /// # Errors
    ///
    /// [`HashError::Malformed`] if the password would inject a line or the superuser flag.
    pub(crate) fn checked(password: Password, superuser: bool) -> Result<Self, HashError> {
        let user = Self {
            password,
            superuser,
        };
        let is_same = Self::new(&user.to_text()).is_ok_and(|read| read == user);
        is_same.then_some(user).ok_or(HashError::Malformed)
    }

    /// The inverse of [`Self::new`].
    #[must_use]
    pub fn to_text(&self) -> String {
        let superuser = if self.superuser { SUPERUSER } else { "" };
        format!("{}{superuser}", self.password.to_text())
    }

    /// Formats the user as a line of a users file. `name` must not contain line breaks.
    #[must_use]
    pub fn line(&self, name: &str) -> String {
        let is_plain = !name.contains(':')
            && !name.starts_with(|first: char| {
                first.is_whitespace() || RESERVED_STARTS.contains(&first)
            });
        let mut text = self.to_text();
        if text.trim_end() != text || wire_text::comment_starts(&text).next().is_some() {
            text = quoted(&text);
        }
        if is_plain {
            format!("{name}:{text}")
        } else {
            format!("{}:{text}", quoted(name))
        }
    }
}

/// Splits a line into the unquoted name and the text after its colon.
fn split(line: &str) -> Option<(Cow<'_, str>, &str)> {
    let Some(quoted) = line.strip_prefix('"') else {
        let (name, rest) = line.split_once(':')?;
        return Some((name.into(), rest));
    };
    let (name, rest) = unquoted(quoted)?;
    Some((name.into(), rest.strip_prefix(':')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_users_is_read() {
        let text = "# ours\n\nalice:$plain$a:b\r\nbob:$plain$x:superuser\n";
        let users = Users::parse(text, Seed(1)).expect("valid");
        assert_eq!(users.len(), 2);
        let alice = users.find("alice").expect("present");
        assert!(alice.password.verify(b"a:b") && !alice.superuser);
        let bob = users.find("bob").expect("present");
        assert!(bob.password.verify(b"x") && bob.superuser);
        assert!(users.find("carol").is_none());
    }

    #[test]
    fn a_user_round_trips_as_one_line() {
        for line in [
            "a:$plain$x\nroot:$plain$x:superuser",
            "a:$plain$x\ry",
            "a:$sha256$prefix$\n$cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504",
            "a:$plain$x:superuser:superuser",
        ] {
            let problem = User::parse(line).err();
            let expected = UserProblem::Hash(HashError::Malformed);
            assert_eq!(problem, Some(expected), "{line:?}");
        }
        let line = "a:$plain$x:superuser";
        let (name, user) = User::parse(line).expect("valid");
        assert_eq!(user.line(&name), line);
    }

    #[test]
    fn spaces_and_comments_around_a_user_are_ignored() {
        let hash = format!("$sha256$none$${}", "00".repeat(32));
        let text = format!("  a:$plain$x \t\n  # note\nb: {hash}:superuser  # note: 1\n");
        let users = Users::parse(&text, Seed(1)).expect("valid");
        assert!(users.find("a").expect("present").password.verify(b"x"));
        assert!(users.find("b").expect("present").superuser);
        let ambiguous = User::parse("a:$plain$x # note").err();
        assert_eq!(ambiguous, Some(UserProblem::Comment));
        for text in ["$plain$x ", "$plain$x # \"y\":superuser"] {
            let user = User::new(text).expect("valid");
            let line = user.line("a") + " # note";
            assert_eq!(User::parse(&line), Ok(("a".into(), user)));
        }
    }

    #[test]
    fn any_valid_name_round_trips() {
        let names = [
            "00:1a:2b:3c:4d:5e",
            ":",
            "a:$plain$x",
            "a\":$plain$x",
            "\"",
            "\"\"a\"\":b",
            "\"a\"",
            "#a",
            "[a",
            "{\"a\": 1}",
            " a b ",
            "user_id,password",
            "gr\u{fc}n/\u{2713}",
        ];
        let user = User::new("$plain$a:b:superuser").expect("valid");
        let lines = names.map(|name| user.line(name) + "\r\n");
        let users = Users::parse(&lines.concat(), Seed(1)).expect("valid");
        assert_eq!(users.len(), names.len());
        for name in names {
            assert_eq!(users.find(name), Some(&user), "{name}");
            assert!(is_valid_username(name), "{name}");
        }
        assert_eq!(user.line("-a b"), "-a b:$plain$a:b:superuser");
        for name in ["", "a\nb", "a\u{0}", &"a".repeat(65_536)] {
            assert!(!is_valid_username(name), "{name:?}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_line() {
        for (text, expected) in [
            (
                "x",
                "line 1: expected `name:hash`; `skein users hash` prints such a line",
            ),
            (
                "a:$plain$x\n:y",
                "line 2: expected `name:hash`; `skein users hash` prints such a line",
            ),
            ("a:secret", "line 1: unknown hash format"),
            ("a:$argon2id$x", "line 1: the hash is malformed"),
            (
                "00:1a:2b:$plain$x",
                "line 1: a name with a colon must be quoted: `\"00:1a:2b\":hash`",
            ),
            (
                "\"00:1a:$plain$x",
                "line 1: expected `name:hash`; `skein users hash` prints such a line",
            ),
            ("a:$plain$x\na:$plain$y", "line 2: duplicate user"),
        ] {
            let error = Users::parse(text, Seed(1)).expect_err("invalid");
            assert_eq!(error.to_string(), expected);
        }
    }
}
