//! Authenticators, their chain, client attributes, and the back-off after wrong passwords.

mod attributes;
mod backoff;
mod chain;
mod expression;
mod scram;
mod token;

pub use self::attributes::{AttributeRules, FormulaError};
pub use self::backoff::{Attempt, BackoffSettings, LoginBackoff};
pub use self::chain::{
    Authenticator, Chain, Check, Checks, Link, Passwords, Progress, ScramServer, Step, UserSource,
};
pub use self::expression::{Expression, ExpressionError};
pub use self::token::{TokenSettings, Tokens};
