//! A recursive descent parser: the clauses of a statement, and access to the tokens.

mod expression;

use super::lexer::{Token, is_reserved, tokenize};
use super::{Each, Expr, Field, Name, Path, Statement};
use crate::Diagnostic;
use crate::suggest::{hint, nearest};

type Parsed<T> = Result<T, Diagnostic>;

pub(super) fn parse(source: &str) -> Parsed<Statement> {
    let mut parser = Parser {
        source,
        tokens: tokenize(source)?,
        at: 0,
        depth: 0,
    };
    parser.statement()
}

struct Parser<'a> {
    source: &'a str,
    tokens: Vec<(Token<'a>, usize)>,
    /// The next token.
    at: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn statement(&mut self) -> Parsed<Statement> {
        let is_foreach = self.take("FOREACH");
        if !is_foreach {
            self.require("SELECT", &["FOREACH"])?;
        }
        let fields = self.list(Self::field)?;
        let mut each = None;
        // What else may stand where `FROM` is expected.
        let mut others: &[&str] = &[","];
        if is_foreach {
            if fields.last() == Some(&Field::All) {
                self.at -= 1;
                return Err(self.expected("the array that FOREACH iterates over"));
            }
            let fields = self
                .take("DO")
                .then(|| self.list(Self::field))
                .transpose()?;
            let condition = self.clause("INCASE")?;
            others = match (&fields, &condition) {
                (_, Some(_)) => &[],
                (Some(_), None) => &[",", "INCASE"],
                (None, None) => &[",", "DO", "INCASE"],
            };
            let fields = fields.unwrap_or_default();
            each = Some(Each { fields, condition });
        }
        self.require("FROM", others)?;
        let from = self.list(Self::input)?;
        let condition = self.clause("WHERE")?;
        if *self.peek(0) != Token::End {
            let others: &[&str] = match condition {
                Some(_) => &["AND", "OR"],
                None => &[",", "WHERE"],
            };
            return Err(self.expected_one_of(others, &Token::End.to_string()));
        }
        Ok(Statement {
            fields,
            each,
            from,
            condition,
        })
    }

    /// The expression after `keyword`, if that comes next.
    fn clause(&mut self, keyword: &str) -> Parsed<Option<Expr>> {
        self.take(keyword).then(|| self.expression()).transpose()
    }

    fn field(&mut self) -> Parsed<Field> {
        if self.take("*") {
            return Ok(Field::All);
        }
        let value = self.expression()?;
        let has_alias = self.take("AS") || self.peek_name().is_some();
        let alias = has_alias.then(|| self.alias()).transpose()?;
        Ok(Field::One { value, alias })
    }

    fn alias(&mut self) -> Parsed<Path> {
        let root = self.name().ok_or_else(|| self.expected("a name"))?;
        let path = self.path(root)?;
        if path.range.is_some() {
            let message = "an alias cannot end in a range";
            return Err(Diagnostic::new(self.source, path.root.offset, message));
        }
        Ok(path)
    }

    /// An item of `FROM`.
    fn input(&mut self) -> Parsed<Name> {
        if let (Token::String(text), offset) = self.tokens[self.at].clone() {
            self.at += 1;
            return Ok(Name { text, offset });
        }
        let what = "a topic filter, an event or a source in quotes";
        self.name().ok_or_else(|| self.expected(what))
    }

    /// One or more items with commas between them.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn name(&mut self) -> Option<Name> {
        let name = Name {
            text: self.peek_name()?.to_owned(),
            offset: self.tokens[self.at].1,
        };
        self.at += 1;
        Some(name)
    }

    fn peek_name(&self) -> Option<&str> {
        match self.peek(0) {
            Token::Word(word) if !is_reserved(word) => Some(word),
            Token::Name(name) => Some(name),
            _ => None,
        }
    }

    fn peek(&self, ahead: usize) -> &Token<'a> {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)].0
    }

    /// Whether the token at `ahead` is the keyword or symbol `text`.
    fn peek_is(&self, ahead: usize, text: &str) -> bool {
        match self.peek(ahead) {
            Token::Word(found) | Token::Symbol(found) => found.eq_ignore_ascii_case(text),
            _ => false,
        }
    }

    /// Consumes the keyword or symbol `text` if it comes next.
    fn take(&mut self, text: &str) -> bool {
        let found = self.peek_is(0, text);
        self.at += usize::from(found);
        found
    }

    /// Consumes `text`. The error also names the `others` that could have stood here.
    fn require(&mut self, text: &str, others: &[&str]) -> Parsed<()> {
        if self.take(text) {
            return Ok(());
        }
        Err(self.expected_one_of(others, &format!("`{text}`")))
    }

    fn expected_one_of(&self, others: &[&str], last: &str) -> Diagnostic {
        let quoted: Vec<_> = others.iter().map(|other| format!("`{other}`")).collect();
        let mut error = match others {
            [] => self.expected(last),
            _ => self.expected(&format!("{} or {last}", quoted.join(", "))),
        };
        // A mistyped keyword is either the next token, or it was just taken for an alias.
        let keywords = || others.iter().copied().chain([last.trim_matches('`')]);
        let mut suspects = self.tokens[..=self.at].iter().rev().take(2);
        let meant = suspects.find_map(|(token, _)| match token {
            Token::Word(word) if !is_reserved(word) => nearest(word, keywords()),
            _ => None,
        });
        error.message += &hint(meant);
        error
    }

    fn expected(&self, what: &str) -> Diagnostic {
        self.error(format!("expected {what}, found {}", self.peek(0)))
    }

    /// An error at the next token.
    fn error(&self, message: String) -> Diagnostic {
        Diagnostic::new(self.source, self.tokens[self.at].1, message)
    }
}
