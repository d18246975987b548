//! Parses expressions, with one function for each level of precedence from the weakest down.

use super::{Parsed, Parser};
use crate::Diagnostic;
use crate::limits::{NESTING_MAX, PATH_STEPS_MAX};
use crate::operators::{Arithmetic, Comparison};
use crate::syntax::lexer::Token;
use crate::syntax::{Expr, Literal, Name, Path, Step};

const COMPARISONS: [(&str, Comparison); 8] = [
    ("=", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<>", Comparison::NotEqual),
    ("<", Comparison::Less),
    ("<=", Comparison::LessOrEqual),
    (">", Comparison::Greater),
    (">=", Comparison::GreaterOrEqual),
    ("=~", Comparison::Matches),
];

type Level<'a> = fn(&mut Parser<'a>) -> Parsed<Expr>;

impl<'a> Parser<'a> {
    pub(super) fn expression(&mut self) -> Parsed<Expr> {
        self.joined("OR", Self::conjunction, Expr::Or)
    }

    /// An expression inside another.
    fn inner(&mut self) -> Parsed<Expr> {
        self.nested(Self::expression)
    }

    fn nested(&mut self, level: Level<'a>) -> Parsed<Expr> {
        if self.depth == NESTING_MAX {
            let message = format!("the expression is nested more than {NESTING_MAX} levels deep");
            return Err(self.error(message));
        }
        self.depth += 1;
        let parsed = level(self);
        self.depth -= 1;
        parsed
    }

    fn conjunction(&mut self) -> Parsed<Expr> {
        self.joined("AND", Self::negation, Expr::And)
    }

    /// Parses operands of `level` that are separated by the keyword `word`.
    fn joined(
        &mut self,
        word: &str,
        level: Level<'a>,
        join: fn(Vec<Expr>) -> Expr,
    ) -> Parsed<Expr> {
        let first = level(self)?;
        if !self.peek_is(0, word) {
            return Ok(first);
        }
        let mut operands = vec![first];
        while self.take(word) {
            operands.push(level(self)?);
        }
        Ok(join(operands))
    }

    fn negation(&mut self) -> Parsed<Expr> {
        if self.take("NOT") {
            return Ok(Expr::Not(Box::new(self.nested(Self::negation)?)));
        }
        self.comparison()
    }

    fn comparison(&mut self) -> Parsed<Expr> {
        let left = self.sum()?;
        if let Some((_, operator)) = COMPARISONS.iter().find(|(symbol, _)| self.take(symbol)) {
            return Ok(Expr::Compare(*operator, Box::new([left, self.sum()?])));
        }
        let negated = self.take("NOT");
        if !negated && !self.peek_is(0, "IN") {
            return Ok(left);
        }
        self.require("IN", &[])?;
        self.require("(", &[])?;
        let choices = self.list(Self::inner)?;
        self.require(")", &[","])?;
        Ok(Expr::In {
            value: Box::new(left),
            choices,
            negated,
        })
    }

    fn sum(&mut self) -> Parsed<Expr> {
        self.chain(&[Arithmetic::Add, Arithmetic::Subtract], Self::product)
    }

    fn product(&mut self) -> Parsed<Expr> {
        use Arithmetic::{Divide, Multiply, Quotient, Remainder};
        self.chain(&[Multiply, Divide, Quotient, Remainder], Self::signed)
    }

    fn chain(&mut self, operators: &[Arithmetic], level: Level<'a>) -> Parsed<Expr> {
        let first = level(self)?;
        let mut rest = Vec::new();
        while let Some(&operator) = operators.iter().find(|one| self.take(one.symbol())) {
            rest.push((operator, level(self)?));
        }
        if rest.is_empty() {
            return Ok(first);
        }
        Ok(Expr::Arithmetic(Box::new(first), rest))
    }

    fn signed(&mut self) -> Parsed<Expr> {
        if self.take("-") {
            Ok(Expr::Negate(Box::new(self.nested(Self::signed)?)))
        } else if self.take("+") {
            self.nested(Self::signed)
        } else {
            self.primary()
        }
    }

    fn primary(&mut self) -> Parsed<Expr> {
        if let Some(literal) = self.literal() {
            self.at += 1;
            return Ok(Expr::Literal(literal));
        }
        if self.take("(") {
            let inner = self.inner()?;
            self.require(")", &[])?;
            return Ok(inner);
        }
        if self.take("[") {
            return match self.range()? {
                Some((first, last)) => Ok(Expr::Range(first, last)),
                None => self.arguments("]").map(Expr::Array),
            };
        }
        if self.take("CASE") {
            return self.case();
        }
        let name = self.name().ok_or_else(|| self.expected("an expression"))?;
        if self.take("(") {
            return Ok(Expr::Call(name, self.arguments(")")?));
        }
        let path = self.path(name)?;
        if self.peek_is(0, "(") {
            let message = format!("`{path}` is not a function: only built-in functions exist");
            return Err(Diagnostic::new(self.source, path.root.offset, message));
        }
        Ok(Expr::Path(path))
    }

    fn literal(&self) -> Option<Literal> {
        match self.peek(0) {
            Token::String(text) => Some(Literal::String(text.clone())),
            Token::Integer(number) => Some(Literal::Integer(*number)),
            Token::Float(number) => Some(Literal::Float(*number)),
            _ if self.peek_is(0, "TRUE") => Some(Literal::Bool(true)),
            _ if self.peek_is(0, "FALSE") => Some(Literal::Bool(false)),
            _ => None,
        }
    }

    /// Any number of expressions, and the symbol `close`.
    fn arguments(&mut self, close: &str) -> Parsed<Vec<Expr>> {
        if self.take(close) {
            return Ok(Vec::new());
        }
        let arguments = self.list(Self::inner)?;
        self.require(close, &[","])?;
        Ok(arguments)
    }

    fn case(&mut self) -> Parsed<Expr> {
        let boxed = |parser: &mut Self| parser.inner().map(Box::new);
        let subject = (!self.peek_is(0, "WHEN"))
            .then(|| boxed(self))
            .transpose()?;
        let mut branches = Vec::new();
        while branches.is_empty() || self.peek_is(0, "WHEN") {
            self.require("WHEN", &[])?;
            let test = self.inner()?;
            self.require("THEN", &[])?;
            branches.push((test, self.inner()?));
        }
        let otherwise = self.take("ELSE").then(|| boxed(self)).transpose()?;
        let others: &[&str] = match otherwise {
            Some(_) => &[],
            None => &["WHEN", "ELSE"],
        };
        self.require("END", others)?;
        Ok(Expr::Case {
            subject,
            branches,
            otherwise,
        })
    }

    /// The keys, indexes and range that follow `root`.
    pub(super) fn path(&mut self, root: Name) -> Parsed<Path> {
        let (mut steps, mut range) = (Vec::new(), None);
        while range.is_none() && (self.peek_is(0, ".") || self.peek_is(0, "[")) {
            if steps.len() == PATH_STEPS_MAX {
                return Err(self.error(format!("the path has more than {PATH_STEPS_MAX} steps")));
            }
            if self.take(".") {
                steps.push(Step::Key(match self.peek(0) {
                    Token::Word(key) => (*key).to_owned(),
                    Token::Name(key) | Token::String(key) => key.clone(),
                    _ => return Err(self.expected("a key")),
                }));
                self.at += 1;
                continue;
            }
            self.at += 1;
            range = self.range()?;
            if range.is_none() {
                steps.push(Step::Index(self.inner()?));
                self.require("]", &[])?;
            }
        }
        Ok(Path { root, steps, range })
    }

    /// `first..last]`, if that is what follows an opening bracket.
    fn range(&mut self) -> Parsed<Option<(i64, i64)>> {
        let has_sign = self.peek_is(0, "-") || self.peek_is(0, "+");
        if !self.peek_is(1 + usize::from(has_sign), "..") {
            return Ok(None);
        }
        let first = self.bound()?;
        self.require("..", &[])?;
        let last = self.bound()?;
        self.require("]", &[])?;
        Ok(Some((first, last)))
    }

    fn bound(&mut self) -> Parsed<i64> {
        let is_negative = !self.take("+") && self.take("-");
        let bound = match self.peek(0) {
            Token::Integer(number) => i64::try_from(*number).ok(),
            _ => None,
        };
        let bound = bound.ok_or_else(|| self.expected("a 64-bit integer"))?;
        self.at += 1;
        Ok(if is_negative { -bound } else { bound })
    }
}
