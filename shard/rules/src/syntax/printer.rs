//! Prints a syntax tree on one line, with only the parentheses that it needs.

use core::fmt::{Display, Formatter, Result, from_fn};

use super::lexer::{is_reserved, is_word_character};
use super::{Expr, Field, Literal, Name, Path, Statement, Step};
use crate::operators::Arithmetic;

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let fields = joined(&self.fields, ", ");
        match &self.each {
            None => write!(f, "SELECT {fields}")?,
            Some(each) => {
                write!(f, "FOREACH {fields}")?;
                if !each.fields.is_empty() {
                    write!(f, " DO {}", joined(&each.fields, ", "))?;
                }
                if let Some(condition) = &each.condition {
                    write!(f, " INCASE {condition}")?;
                }
            }
        }
        let from = self.from.iter().map(|name| quoted(&name.text, "\""));
        write!(f, " FROM {}", joined(from, ", "))?;
        match &self.condition {
            Some(condition) => write!(f, " WHERE {condition}"),
            None => Ok(()),
        }
    }
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::All => f.write_str("*"),
            Self::One { value, alias } => match alias {
                Some(alias) => write!(f, "{value} AS {alias}"),
                None => value.fmt(f),
            },
        }
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let own = self.precedence();
        // An operand of the same precedence is in parentheses, or it would join the flat list.
        let operand = |operand| at_least(own + 1, operand);
        match self {
            Self::Literal(Literal::Bool(value)) => write!(f, "{value}"),
            Self::Literal(Literal::Integer(number)) => write!(f, "{number}"),
            Self::Literal(Literal::Float(number)) => write!(f, "{number:?}"),
            Self::Literal(Literal::String(text)) => quoted(text, "'").fmt(f),
            Self::Path(path) => path.fmt(f),
            Self::Array(items) => write!(f, "[{}]", joined(items, ", ")),
            Self::Range(first, last) => write!(f, "[{first}..{last}]"),
            Self::Call(name, arguments) => write!(f, "{name}({})", joined(arguments, ", ")),
            // Two minus signs in a row would start a comment.
            Self::Negate(inner) if inner.precedence() == own => write!(f, "- {inner}"),
            Self::Negate(inner) => write!(f, "-{}", operand(inner)),
            Self::Arithmetic(first, rest) => {
                operand(first).fmt(f)?;
                let mut rest = rest.iter();
                rest.try_for_each(|(sign, next)| write!(f, " {} {}", sign.symbol(), operand(next)))
            }
            Self::Compare(operator, sides) => {
                let (left, right) = (operand(&sides[0]), operand(&sides[1]));
                write!(f, "{left} {} {right}", operator.symbol())
            }
            Self::In {
                value,
                choices,
                negated,
            } => {
                let word = if *negated { "NOT IN" } else { "IN" };
                write!(f, "{} {word} ({})", operand(value), joined(choices, ", "))
            }
            Self::Not(inner) => write!(f, "NOT {}", at_least(own, inner)),
            Self::And(operands) => joined(operands.iter().map(operand), " AND ").fmt(f),
            Self::Or(operands) => joined(operands.iter().map(operand), " OR ").fmt(f),
            Self::Case {
                subject,
                branches,
                otherwise,
            } => {
                f.write_str("CASE")?;
                if let Some(subject) = subject {
                    write!(f, " {subject}")?;
                }
                for (test, result) in branches {
                    write!(f, " WHEN {test} THEN {result}")?;
                }
                if let Some(otherwise) = otherwise {
                    write!(f, " ELSE {otherwise}")?;
                }
                f.write_str(" END")
            }
        }
    }
}

impl Expr {
    fn precedence(&self) -> u8 {
        match self {
            Self::Or(_) => 0,
            Self::And(_) => 1,
            Self::Not(_) => 2,
            Self::Compare(..) | Self::In { .. } => 3,
            Self::Arithmetic(_, rest) => match rest.first() {
                Some((Arithmetic::Add | Arithmetic::Subtract, _)) => 4,
                _ => 5,
            },
            Self::Negate(_) => 6,
            _ => 7,
        }
    }
}

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        self.root.fmt(f)?;
        for step in &self.steps {
            match step {
                Step::Key(key) if is_word(key) => write!(f, ".{key}"),
                Step::Key(key) => write!(f, ".{}", quoted(key, "'")),
                Step::Index(index) => write!(f, "[{index}]"),
            }?;
        }
        match self.range {
            Some((first, last)) => write!(f, "[{first}..{last}]"),
            None => Ok(()),
        }
    }
}

impl Display for Name {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let text = &self.text;
        if is_word(text) && !is_reserved(text) && !text.starts_with(|c: char| c.is_ascii_digit()) {
            f.write_str(text)
        } else {
            quoted(text, "\"").fmt(f)
        }
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(is_word_character)
}

/// `expr`, in parentheses if it binds less tightly than `precedence`.
fn at_least(precedence: u8, expr: &Expr) -> impl Display {
    from_fn(move |f| {
        if expr.precedence() < precedence {
            write!(f, "({expr})")
        } else {
            expr.fmt(f)
        }
    })
}

fn quoted(text: &str, quote: &str) -> String {
    format!("{quote}{}{quote}", text.replace(quote, &quote.repeat(2)))
}

fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(separator)
}
