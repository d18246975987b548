//! `skein users`: lines for the file that `authentication` names, and the users of a running broker.

pub(crate) mod generate;
mod name_list;
mod running;

use std::io::{self, BufRead, Write};

use broker_access::{HashError, ScramHash, User, hash_password, is_valid_username, scram_password};

use crate::broker::outcome;
use crate::{Outcome, PasswordHash, UsersCommand};

/// Runs `skein users`. `salt` must be random.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn users(
    command: &UsersCommand,
    salt: [u8; 16],
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut impl BufRead,
    out: &mut impl Write,
    stderr: &mut impl Write,
) -> io::Result<Outcome> {
    let UsersCommand::Hash {
        name,
        superuser: is_superuser,
        hash,
    } = command
    else {
        let done = running::users(command, environment, input, out, stderr);
        return outcome(done, stderr);
    };
    if !is_valid_username(name) {
        writeln!(
            stderr,
            "skein: a name must be text of 1 to 65535 bytes, without control characters"
        )?;
        return Ok(Outcome::Refused);
    }
    let password = password(input)?;
    if password.is_empty() {
        writeln!(stderr, "skein: no password on standard input")?;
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

/// Formats a line of a user file.
fn line(name: &str, hash: &str, is_superuser: bool) -> Result<String, HashError> {
    let superuser = if is_superuser { ":superuser" } else { "" };
    let user = User::new(&format!("{hash}{superuser}"))?;
    Ok(user.line(name))
}

/// Reads one line and strips the line ending.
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
        let (mut out, mut stderr) = (Vec::new(), Vec::new());
        let outcome = users(
            &command,
            [7; 16],
            [],
            &mut typed.as_bytes(),
            &mut out,
            &mut stderr,
        );
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (outcome.expect("in-memory I/O"), text(out), text(stderr))
    }

    #[test]
    fn the_printed_hash_verifies_the_password() {
        for name in ["alice", "00:1a:2b", "#a"] {
            let (outcome, line, stderr) = hash(name, true, "open sesame\r\nrest");
            assert_eq!((outcome, stderr.as_str()), (Outcome::Done, ""));
            let users = Users::parse(&line, Seed(0)).expect("valid");
            let user = users.find(name).expect("there");
            assert!(user.superuser && user.password.verify(b"open sesame"));
        }
    }

    #[test]
    fn invalid_names_and_empty_passwords_are_refused() {
        for (name, typed) in [("", "x"), ("a\nb", "x"), ("alice", "\n"), ("alice", "")] {
            let (outcome, line, stderr) = hash(name, false, typed);
            assert_eq!((outcome, line.as_str()), (Outcome::Refused, ""), "{name}");
            assert!(stderr.starts_with("skein: "), "{stderr}");
        }
    }
}
