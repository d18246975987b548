//! The cluster key file, identical on all nodes.

use hex::FromHex;
use thiserror::Error;
use wire_message::Seed;

use crate::membership::{ClusterKey, Keyring};

/// The secrets that all nodes of a cluster share.
#[derive(Clone, Debug)]
pub struct KeyFile {
    /// Seed for hashing filters, client IDs and topics identically on all nodes. It survives key rotation.
    pub seed: Seed,
    /// The keys in force.
    pub keys: Keyring,
}

/// An error in a key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyFileError {
    /// The line with this number is invalid.
    #[error("line {0} is not a `seed`, `key` or `accept` entry with the required number of digits")]
    Line(usize),
    /// A required entry is missing.
    #[error("the line `{0} = ...` is missing")]
    Missing(&'static str),
}

impl KeyFile {
    /// The text of a new file, made of random bytes.
    #[must_use]
    pub fn write(random: &[u8; 40]) -> String {
        let (seed, key) = random.split_at(8);
        format!(
            "# The key of a Skein cluster: the same file on each node. Anyone who has it can join the cluster.\n# To rotate the key \
             without downtime: add a new one as `accept = ` on all nodes, then swap the\n# two everywhere, then remove the old one. Keep \
             the seed.\nseed = {}\nkey = {}\n",
            hex::encode(seed),
            hex::encode(key),
        )
    }

    /// Parses a key file.
    ///
    /// # Errors
    ///
    /// [`KeyFileError`], which never contains a secret.
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let (mut seed, mut sending, mut accepted) = (None, None, None);
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if line.is_empty() {
                continue;
            }
            let invalid = KeyFileError::Line(number);
            let (name, value) = line.split_once('=').ok_or(invalid)?;
            let value = value.trim();
            match name.trim() {
                "accept" => accepted = Some(key(value).ok_or(invalid)?),
                "key" => sending = Some(key(value).ok_or(invalid)?),
                "seed" => {
                    let bytes = FromHex::from_hex(value).map_err(|_| invalid)?;
                    seed = Some(Seed(u64::from_be_bytes(bytes)));
                }
                _ => return Err(invalid),
            }
        }
        Ok(Self {
            seed: seed.ok_or(KeyFileError::Missing("seed"))?,
            keys: Keyring {
                sending: sending.ok_or(KeyFileError::Missing("key"))?,
                accepted,
            },
        })
    }
}

fn key(digits: &str) -> Option<ClusterKey> {
    Some(ClusterKey::new(&FromHex::from_hex(digits).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_is_read_and_another_key_is_accepted_beside_it() {
        let text = KeyFile::write(&core::array::from_fn(|at| u8::try_from(at).expect("small")));
        let file = KeyFile::parse(&text).expect("valid");
        assert_eq!(file.seed, Seed(0x0001_0203_0405_0607));
        assert!(file.keys.accepted.is_none());
        let more = format!("{text}accept = {}\n", "ab".repeat(32));
        assert!(
            KeyFile::parse(&more)
                .expect("valid")
                .keys
                .accepted
                .is_some()
        );
    }

    #[test]
    fn errors_name_their_line() {
        let seed = "seed = 0001020304050607\n";
        let parse = |text: &str| KeyFile::parse(text).map(|_| ());
        assert_eq!(parse(""), Err(KeyFileError::Missing("seed")));
        assert_eq!(parse(seed), Err(KeyFileError::Missing("key")));
        assert_eq!(
            parse(&format!("{seed}key = 12\n")),
            Err(KeyFileError::Line(2))
        );
        assert_eq!(parse("\nsecret\n"), Err(KeyFileError::Line(2)));
    }
}
