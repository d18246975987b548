//! Authenticators, their chain, client attributes, and the back-off after wrong passwords.

mod attributes;
mod backoff;
mod chain;
mod claim_values;
mod expression;
mod fingerprint;
mod scram;
mod token;

pub use self::attributes::{AttributeRules, FormulaError};
pub use self::backoff::{Attempt, BackoffSettings, LoginBackoff, Reservation};
pub use self::chain::{
    Authenticator, Chain, Check, Checks, Decider, Link, MountAttributes, Passwords, Progress,
    ScramServer, Step, UserSource,
};
pub use self::claim_values::ClaimAttribute;
pub use self::expression::{Expression, ExpressionError};
pub use self::fingerprint::{Fingerprint, FingerprintKey};
pub use self::token::{ExpectedLogin, IdToken, TokenSettings, Tokens};
