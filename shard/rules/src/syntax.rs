//! The syntax tree of a statement.

mod lexer;
mod parser;
mod printer;

use crate::Diagnostic;
use crate::operators::{Arithmetic, Comparison};

/// A parsed statement. `Display` prints it in a canonical form that parses to an equal statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The fields after `SELECT` or `FOREACH`.
    pub(crate) fields: Vec<Field>,
    /// Present for `FOREACH`.
    pub(crate) each: Option<Each>,
    pub(crate) from: Vec<Name>,
    pub(crate) condition: Option<Expr>,
}

impl Statement {
    /// Parses `source`. Functions, columns and `FROM` items are not checked.
    ///
    /// # Errors
    ///
    /// The first syntax error, or the limit that the statement exceeds.
    pub fn parse(source: &str) -> Result<Self, Diagnostic> {
        parser::parse(source)
    }
}

/// The clauses that only `FOREACH` has.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Each {
    /// The fields after `DO`; empty without that clause.
    pub(crate) fields: Vec<Field>,
    /// The condition after `INCASE`.
    pub(crate) condition: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Field {
    /// `*`
    All,
    One {
        value: Expr,
        alias: Option<Path>,
    },
}

/// An expression. Operators of one precedence form a flat list, so only nesting adds depth.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    Literal(Literal),
    Path(Path),
    Array(Vec<Expr>),
    /// `[first..last]`
    Range(i64, i64),
    Call(Name, Vec<Expr>),
    Negate(Box<Expr>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Compare(Comparison, Box<[Expr; 2]>),
    In {
        value: Box<Expr>,
        choices: Vec<Expr>,
        negated: bool,
    },
    Not(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Case {
        subject: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Literal {
    Bool(bool),
    Integer(i128),
    Float(f64),
    String(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Path {
    pub(crate) root: Name,
    pub(crate) steps: Vec<Step>,
    /// `[first..last]` at the end.
    pub(crate) range: Option<(i64, i64)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Step {
    Key(String),
    Index(Expr),
}

/// A name and where it stands in the source. Equality ignores the position.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) offset: usize,
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
