//! The executable form of a statement, in which no name remains to be looked up.
//!
//! Each name that a field defines has a *slot*, a position in an array of values.

mod compiler;
mod expression;

pub(crate) use compiler::compile;

use crate::Diagnostic;
use crate::functions::{Function, Pattern};
use crate::input::Column;
use crate::operators::{Arithmetic, Comparison};
use crate::syntax::Literal;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) slots: usize,
    /// The number of distinct [`Expr::Cached`] paths.
    pub(crate) paths: usize,
    /// The fields after `SELECT` or `FOREACH`.
    pub(crate) fields: Vec<Field>,
    /// `WHERE`
    pub(crate) condition: Option<Expr>,
    pub(crate) each: Option<Each>,
    /// The keys of an output in ascending order, with their slots.
    pub(crate) output: Vec<(String, usize)>,
    pub(crate) uses: Uses,
}

/// The payload formats that a statement calls.
#[derive(Debug, Default)]
pub(crate) struct Uses {
    pub(crate) jq: bool,
    pub(crate) sparkplug: bool,
    /// The distinct constant schema names.
    pub(crate) schemas: Vec<String>,
    /// The constant jq programs, each with its position and no message yet.
    pub(crate) programs: Vec<(String, Diagnostic)>,
}

/// What `FOREACH` does for each element of its last field.
#[derive(Debug)]
pub(crate) struct Each {
    /// The slot of the element. The slots after it belong to `fields`.
    pub(crate) item: usize,
    /// `INCASE`
    pub(crate) condition: Option<Expr>,
    /// `DO`
    pub(crate) fields: Vec<Field>,
}

#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) value: Expr,
    pub(crate) target: Target,
}

/// Where the value of a field goes.
#[derive(Debug)]
pub(crate) enum Target {
    Nowhere,
    Slot(usize),
    /// A column of `*`, which leaves the slot alone if the event does not have it.
    SlotIfDefined(usize),
    /// A path below a slot. A string in the slot is first decoded if it is the payload.
    Below {
        slot: usize,
        is_payload: bool,
        steps: Vec<Step>,
    },
}

#[derive(Debug)]
pub(crate) enum Expr {
    Literal(Literal),
    Variable(Variable),
    /// A path of keys below a column, which is constant during a run. Equal paths share the index.
    Cached(usize, Variable),
    Array(Vec<Expr>),
    Range(i64, i64),
    Call {
        function: &'static Function,
        arguments: Vec<Expr>,
        /// The regular expression among the arguments, if it is a constant.
        pattern: Option<Box<Pattern>>,
    },
    Negate(Box<Expr>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Compare(Comparison, Box<[Expr; 2]>),
    In(Box<Expr>, Vec<Expr>),
    Not(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Case {
        subject: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
}

/// A name, and a path below it.
#[derive(Debug, Default)]
pub(crate) struct Variable {
    /// What the name can mean, innermost first. The first under which the path exists counts.
    pub(crate) roots: Vec<Root>,
    /// Whether it is an error if the name stands for a string that is not JSON.
    pub(crate) is_strict: bool,
    pub(crate) steps: Vec<Step>,
    pub(crate) range: Option<(i64, i64)>,
}

impl Variable {
    /// The slot or column that is its value, if it is a name with one meaning and no path.
    pub(crate) fn as_root(&self) -> Option<Root> {
        match (&self.roots[..], &self.steps[..], self.range) {
            ([root], [], None) if !self.is_strict => Some(*root),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Root {
    Slot(usize),
    Column(Column),
}

#[derive(Debug)]
pub(crate) enum Step {
    Key(String),
    Index(Expr),
    /// `[-0]`: after the last element.
    End,
}
