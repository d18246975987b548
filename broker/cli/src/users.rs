//! `skein users`: lines for the file that `authentication` names, and the users of a running broker.

mod running;

use std::io::{self, BufRead, Write};

use broker_access::{HashError, ScramHash, User, hash_password, is_valid_username, scram_password};

use crate::broker::outcome;
use crate::{Outcome, PasswordHash, UsersCommand};

/// Does what was asked for; `salt` is chance.
///
/// # Errors
///
/// If a stream fails.
pub fn users(
    command: &UsersCommand,
    salt: [u8; 16],
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut impl BufRead,
    out: &mut impl Write,
    complaints: &mut impl Write,
) -> io::Result<Outcome> {
    let UsersCommand::Hash {
        name,
        superuser: is_superuser,
        hash,
    } = command
    else {
        let done = running::users(command, environment, input, out, complaints);
        return outcome(done, complaints);
    };
    if !is_valid_username(name) {
        writeln!(
            complaints,
            "skein: a name must be text of 1 to 65535 bytes, without control characters"
        )?;
        return Ok(Outcome::Refused);
    }
    let password = password(input)?;
    if password.is_empty() {
        writeln!(complaints, "skein: no password on standard input")?;
        return Ok(Outcome::Refused);
    }
    let hash = match hash {
        PasswordHash::Argon2id => hash_password(&password, &salt).map_err(io::Error::other)?,
        PasswordHash::ScramSha256 => scram_password(ScramHash::Sha256, &password, &salt),
        PasswordHash::ScramSha512 => scram_password(ScramHash::Sha512, &password, &salt),
    };
    let line = line(name, &hash, *is_superuser).map_err(io::Error::other)?;
    writeln!(out, "{line}")?;
    Ok(Outcome::Done)
}

/// A line of a file of users.
fn line(name: &str, hash: &str, is_superuser: bool) -> Result<String, HashError> {
    let superuser = if is_superuser { ":superuser" } else { "" };
    let user = User::new(&format!("{hash}{superuser}"))?;
    Ok(user.line(name))
}

/// The first line, without its end.
fn password(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut password = Vec::new();
    input.read_until(b'\n', &mut password)?;
    while password.last().is_some_and(|byte| b"\r\n".contains(byte)) {
        password.pop();
    }
    Ok(password)
}

#[cfg(test)]
mod tests {
    use broker_access::Users;
    use wire_message::Seed;

    use super::*;

    fn hash(name: &str, superuser: bool, typed: &str) -> (Outcome, String, String) {
        let command = UsersCommand::Hash {
            name: name.to_owned(),
            superuser,
            hash: PasswordHash::ScramSha256,
        };
        let (mut out, mut complaints) = (Vec::new(), Vec::new());
        let outcome = users(
            &command,
            [7; 16],
            [],
            &mut typed.as_bytes(),
            &mut out,
            &mut complaints,
        );
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (
            outcome.expect("streams of memory"),
            text(out),
            text(complaints),
        )
    }

    #[test]
    fn a_line_is_a_user_whose_password_opens() {
        for name in ["alice", "00:1a:2b", "#a"] {
            let (outcome, line, complaints) = hash(name, true, "open sesame\r\nrest");
            assert_eq!((outcome, complaints.as_str()), (Outcome::Done, ""));
            let users = Users::parse(&line, Seed(0)).expect("valid");
            let user = users.find(name).expect("there");
            assert!(user.superuser && user.password.verify(b"open sesame"));
        }
    }

    #[test]
    fn what_can_be_no_user_is_refused() {
        for (name, typed) in [("", "x"), ("a\nb", "x"), ("alice", "\n"), ("alice", "")] {
            let (outcome, line, complaints) = hash(name, false, typed);
            assert_eq!((outcome, line.as_str()), (Outcome::Refused, ""), "{name}");
            assert!(complaints.starts_with("skein: "), "{complaints}");
        }
    }
}
