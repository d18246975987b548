//! Users and their passwords, one a line: `name:hash`, or `name:hash:superuser`. A name with a colon in it must be quoted:
//! `"00:1a:2b":hash`.

use std::borrow::Cow;

use wire_message::{Map, Seed, check_text};

use super::password::{HashError, Password};
use super::scram::{ScramHash, Verifier};
use crate::csv::{quoted, unquoted};

/// What a user is known by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserKey {
    /// The client id.
    ClientId,
    /// The user name.
    #[default]
    Username,
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// What has to be brought.
    pub password: Password,
    /// Whether no rule holds for the user.
    pub superuser: bool,
}

/// All users of a file. Immutable.
#[derive(Debug)]
pub struct Users {
    known: Map<Box<str>, User>,
    /// Compared with when there is no such user: it takes as long as a wrong password.
    decoy: Password,
    /// Of those who can use SCRAM, one for each function.
    examples: Vec<Verifier>,
}

/// What is wrong with a line. It never holds what stands in the line, which may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct UsersError {
    /// Where, counted from 1.
    pub line: usize,
    /// What.
    pub problem: UserProblem,
}

/// What can be wrong with a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserProblem {
    /// Two lines for one name.
    #[error("duplicate user")]
    Again,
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
    /// What stands behind the first colon is no hash, and has colons itself.
    #[error("a name with a colon must be quoted: `\"00:1a:2b\":hash`")]
    Quotes,
}

/// What ends the line of a user for whom no rule holds.
const SUPERUSER: &str = ":superuser";

/// Longest name, bytes: MQTT has no longer ones.
const NAME_BYTES_MAX: usize = 65_535;

/// Signs with which a line can begin that is no user, in quotes, or no line at all but JSON.
const SIGNS: [char; 5] = ['"', '#', '[', '{', '\u{feff}'];

/// Whether a client can call itself so, and be a user by that: MQTT has texts without control characters, and an empty one is no
/// name here.
#[must_use]
pub fn can_be_user(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && check_text(name.as_bytes()).is_ok()
}

impl Users {
    /// Reads a file of users. Empty lines and those that begin with `#` say nothing.
    ///
    /// # Errors
    ///
    /// [`UsersError`] for the first mistake.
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
                return Err(at(UserProblem::Again));
            }
        }
        let decoy = decoy.unwrap_or_else(Password::decoy);
        Ok(Self {
            known: users,
            decoy,
            examples,
        })
    }

    /// What is kept of the password of one who can use SCRAM; `None`: nobody can.
    pub(crate) fn example(&self, hash: ScramHash) -> Option<Verifier> {
        let mut examples = self.examples.iter();
        examples.find(|example| example.hash == hash).cloned()
    }

    /// What a password is compared with if there is no such user. It takes as long as to find out that it is wrong: whether there
    /// is one is nobody's business.
    pub(crate) const fn decoy(&self) -> &Password {
        &self.decoy
    }

    /// The user of that name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&User> {
        self.known.get(name)
    }

    /// All of them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.known.iter().map(|(name, user)| (&**name, user))
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }
}

impl User {
    /// Reads what stands behind the name in a line: `hash`, or `hash:superuser`.
    ///
    /// # Errors
    ///
    /// [`HashError::Kind`] and [`HashError::Damaged`].
    pub fn new(text: &str) -> Result<Self, HashError> {
        let without = text.strip_suffix(SUPERUSER);
        let is_twice = without.is_some_and(|hash| hash.ends_with(SUPERUSER));
        // Some hashes take any text. Written down again, it would be another line, or another user.
        if is_twice || text.contains(['\n', '\r']) {
            return Err(HashError::Damaged);
        }
        Ok(Self {
            password: Password::new(without.unwrap_or(text))?,
            superuser: without.is_some(),
        })
    }

    /// Reads a line of a file of users: the name and the user.
    ///
    /// # Errors
    ///
    /// Every [`UserProblem`] but [`UserProblem::Again`].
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
                Some(_) => Err(HashError::Damaged),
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

    /// A user with such a password.
    ///
    /// # Errors
    ///
    /// [`HashError::Damaged`]: written down, the password would say something else of the user.
    pub(crate) fn with(password: Password, superuser: bool) -> Result<Self, HashError> {
        let user = Self {
            password,
            superuser,
        };
        let is_same = Self::new(&user.to_text()).is_ok_and(|read| read == user);
        is_same.then_some(user).ok_or(HashError::Damaged)
    }

    /// What [`Self::new`] reads.
    #[must_use]
    pub fn to_text(&self) -> String {
        let superuser = if self.superuser { SUPERUSER } else { "" };
        format!("{}{superuser}", self.password.to_text())
    }

    /// The line of the user in a file, with the hash of the password. The name has no ends of lines.
    #[must_use]
    pub fn line(&self, name: &str) -> String {
        let is_plain = !name.contains(':')
            && !name.starts_with(|first: char| first.is_whitespace() || SIGNS.contains(&first));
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

/// The name that a line begins with, and what stands behind its colon.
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
        let alice = users.find("alice").expect("there");
        assert!(alice.password.is(b"a:b") && !alice.superuser);
        let bob = users.find("bob").expect("there");
        assert!(bob.password.is(b"x") && bob.superuser);
        assert!(users.find("carol").is_none());
    }

    #[test]
    fn a_user_is_one_line_and_the_same_when_it_is_read_again() {
        for line in [
            "a:$plain$x\nroot:$plain$x:superuser",
            "a:$plain$x\ry",
            "a:$sha256$prefix$\n$cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504",
            "a:$plain$x:superuser:superuser",
        ] {
            let problem = User::parse(line).err();
            let expected = UserProblem::Hash(HashError::Damaged);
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
        assert!(users.find("a").expect("there").password.is(b"x"));
        assert!(users.find("b").expect("there").superuser);
        let ambiguous = User::parse("a:$plain$x # note").err();
        assert_eq!(ambiguous, Some(UserProblem::Comment));
        for text in ["$plain$x ", "$plain$x # \"y\":superuser"] {
            let user = User::new(text).expect("valid");
            let line = user.line("a") + " # note";
            assert_eq!(User::parse(&line), Ok(("a".into(), user)));
        }
    }

    #[test]
    fn any_name_can_stand_in_a_file() {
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
            assert!(can_be_user(name), "{name}");
        }
        assert_eq!(user.line("-a b"), "-a b:$plain$a:b:superuser");
        for name in ["", "a\nb", "a\u{0}", &"a".repeat(65_536)] {
            assert!(!can_be_user(name), "{name:?}");
        }
    }

    #[test]
    fn a_mistake_is_told_without_what_stands_there() {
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
            let error = Users::parse(text, Seed(1)).expect_err("wrong");
            assert_eq!(error.to_string(), expected);
        }
    }
}
