//! Password hashes, SCRAM verifiers, token keys, users, and the request that authenticators get.

mod decoy;
mod key_set;
mod password;
mod request;
pub(crate) mod scram;
pub(crate) mod token_key;
mod user_import;
mod users;

pub use self::decoy::Decoy;
pub use self::key_set::KeySet;
pub(crate) use self::password::hex_digest;
pub use self::password::{HashError, HashMemory, HashSettings, Password, hash_password};
pub(crate) use self::request::Outcome;
pub use self::request::{AuthContext, AuthRequest, PasswordCheck, Refusal};
pub(crate) use self::scram::{ITERATIONS_MAX, Verifier};
pub use self::scram::{ScramHash, ScramSettings, scram_password};
pub use self::token_key::{Algorithm, KeyError, TokenKey};
pub use self::user_import::{ImportedUser, Secret, UserImport};
pub use self::users::{User, UserProblem, Users, UsersError, is_valid_username};
pub use shard_engine::UserKey;
