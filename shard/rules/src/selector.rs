//! Recognizing rules that differ only in the string that their `WHERE` clause compares a value with.

use crate::operators::Comparison;
use crate::syntax::{Expr, Field, Literal, Path, Statement, Step};

/// The only column whose value depends on the rule.
const METADATA: &str = "metadata";

/// The test `path = 'constant'` with which a rule's condition begins.
///
/// Rules with the same shape compute the same until that comparison, without side effects. So one call of
/// [`Evaluation::select`](crate::Evaluation::select) shows which of them have neither an output nor an error.
#[derive(Debug)]
pub struct Selector {
    /// The statement up to the path, in canonical form.
    pub shape: Box<str>,
    /// The string that the path must be equal to.
    pub constant: Box<str>,
}

/// Which rules of one [shape](Selector::shape) must run on an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection<'a> {
    /// All of them.
    All,
    /// None of them.
    Nothing,
    /// Those with this constant.
    Only(&'a [u8]),
}

impl Selector {
    /// `None` unless the statement is a `SELECT` of `*`, constants and paths, and has such a condition.
    pub(crate) fn of(statement: &Statement) -> Option<Self> {
        let mut test = statement.condition.as_ref()?;
        if let Expr::And(operands) = test {
            test = operands.first()?;
        }
        let Expr::Compare(Comparison::Equal, sides) = test else {
            return None;
        };
        let [tested, Expr::Literal(Literal::String(constant))] = &**sides else {
            return None;
        };
        let is_plain_field = |field: &Field| match field {
            Field::All => true,
            Field::One { value, alias } => is_plain(value) && alias.iter().all(is_plain_path),
        };
        let is_eligible = statement.each.is_none()
            && is_plain(tested)
            && statement.fields.iter().all(is_plain_field);
        is_eligible.then(|| {
            let shape = Statement {
                condition: Some(tested.clone()),
                ..statement.clone()
            };
            Self {
                shape: shape.to_string().into(),
                constant: constant.as_str().into(),
            }
        })
    }
}

fn is_plain(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(_)) || matches!(expr, Expr::Path(path) if is_plain_path(path))
}

fn is_plain_path(path: &Path) -> bool {
    path.root.text != METADATA && path.steps.iter().all(|it| matches!(it, Step::Key(_)))
}
