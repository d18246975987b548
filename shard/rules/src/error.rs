//! Why a statement does not compile, and why a rule fails for a message.

use thiserror::Error;
use wire_message::TopicError;

use crate::Kind;
use crate::limits::{JSON_BYTES_MAX, JSON_DEPTH_MAX, VALUE_DEPTH_MAX};

pub(crate) type Result<T, E = EvalError> = core::result::Result<T, E>;

/// An error or a warning about a statement or a template, with its position.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}, column {column}: {message}")]
pub struct Diagnostic {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
    /// What is wrong, and what was expected.
    pub message: String,
}

impl Diagnostic {
    /// A diagnostic about the byte at `offset` of `source`.
    pub(crate) fn new(source: &str, offset: usize, message: impl Into<String>) -> Self {
        let before = &source[..source.floor_char_boundary(offset)];
        let line = before.rsplit('\n').next().unwrap_or_default();
        Self {
            line: before.matches('\n').count() + 1,
            column: line.chars().count() + 1,
            message: message.into(),
        }
    }
}

/// Why a rule or one of its actions failed for one message. Other rules are not affected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EvalError {
    /// The payload or another string cannot be read as JSON.
    #[error(transparent)]
    Json(#[from] JsonError),
    /// The budget of steps is used up.
    #[error("the rule exceeded its budget of steps")]
    Steps,
    /// The budget of bytes is used up.
    #[error("the rule exceeded its budget of memory")]
    Memory,
    /// The rule built a value that is nested too deeply.
    #[error("a value is nested more than {VALUE_DEPTH_MAX} levels deep")]
    Depth,
    /// A function got an argument of the wrong type or outside of its choices.
    #[error("{function}: argument {position} must be {expected}, found {found}")]
    Argument {
        /// The function's name.
        function: &'static str,
        /// The argument's position, from 1.
        position: u16,
        /// What the function takes there.
        expected: &'static str,
        /// What it got.
        found: Kind,
    },
    /// An operator got an operand of the wrong type.
    #[error("{operator} does not apply to {found}")]
    Operand {
        /// The operator.
        operator: &'static str,
        /// The operand's type.
        found: Kind,
    },
    /// An operation got values of the right types for which it has no result.
    #[error("{operation}: {problem}")]
    Invalid {
        /// The function, operator or setting.
        operation: &'static str,
        /// What is wrong.
        problem: &'static str,
    },
    /// JSON cannot hold a string, which is described here.
    #[error("{0} is not UTF-8 text, so JSON cannot hold it; use `base64_encode` or `bin2hexstr`")]
    NotText(Box<str>),
    /// Data does not conform to its schema, or a jq program failed.
    #[error("{0}")]
    Format(Box<str>),
    /// A schema or a message type does not exist.
    #[error("{0}")]
    Schema(Box<str>),
    /// The topic template of a republish did not give a topic name.
    #[error("republish: {0}")]
    Topic(#[from] TopicError),
}

impl EvalError {
    pub(crate) const fn invalid(operation: &'static str, problem: &'static str) -> Self {
        Self::Invalid { operation, problem }
    }
}

/// Why bytes cannot be read as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum JsonError {
    /// They are not JSON in UTF-8.
    #[error("invalid JSON at byte {offset}")]
    Syntax {
        /// Where the error was detected, from 0.
        offset: usize,
    },
    /// There are too many of them.
    #[error("JSON is larger than {JSON_BYTES_MAX} bytes")]
    TooLarge,
    /// Arrays and objects are nested too deeply.
    #[error("JSON is nested more than {JSON_DEPTH_MAX} levels deep")]
    TooDeep,
    /// A number does not fit a 64-bit float.
    #[error("a JSON number is out of range")]
    Range,
}
