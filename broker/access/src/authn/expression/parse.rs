//! The parser for expressions.
//!
//! ```text
//! expression = term { "or" term }
//! term       = part { "and" part }
//! part       = "not" part | "(" expression ")" | test
//! test       = property ( "==" | "!=" ) ( text | property )   a network, if it is `peerhost` and a text
//!            | property "~" text                            a regular expression for the whole value
//!            | property "in" "(" text { "," text } ")"      networks, if it is `peerhost`
//! property   = built-in property | "client_attrs." name
//! text       = "'" ... "'" | '"' ... '"'
//! ```

use ipnet::IpNet;
use shard_engine::ClientAttributes;

use super::{Expression, Operand, Property, Term};
use crate::acl::{Names, rule};

/// Maximum nesting depth. Deeper expressions are rejected.
const DEPTH_MAX: usize = 32;

/// Compared as a network, because an address has several textual forms.
const ADDRESS: Operand = Operand::Property(Property::PeerHost);

/// An invalid expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ExpressionError(String);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token<'a> {
    Symbol(&'a str),
    Text(&'a str),
    Word(&'a str),
}

/// A cursor over the tokens.
struct Parser<'a> {
    tokens: Vec<Token<'a>>,
    at: usize,
}

impl Expression {
    /// Parses an expression.
    ///
    /// # Errors
    ///
    /// If the syntax, a property, a network or a regular expression is invalid.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        let mut parser = Parser {
            tokens: tokens(text)?,
            at: 0,
        };
        let term = parser.disjunction(DEPTH_MAX)?;
        match parser.next() {
            None => Ok(Self(term)),
            Some(token) => Err(syntax_error(Some(&token), "`and`, `or` or the end")),
        }
    }
}

fn tokens(text: &str) -> Result<Vec<Token<'_>>, ExpressionError> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let after;
        if let '\'' | '"' = first {
            let end = rest[1..].split_once(first);
            let (text, tail) = end.ok_or_else(|| {
                ExpressionError(format!("a string that begins with {first} is not closed"))
            })?;
            tokens.push(Token::Text(text));
            after = tail;
        } else {
            let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
            let end = rest.find(|letter| !is_letter(letter)).unwrap_or(rest.len());
            let symbols = ["==", "!=", "~", "(", ")", ","];
            let symbol = symbols.into_iter().find(|symbol| rest.starts_with(symbol));
            let length = match symbol {
                Some(symbol) => symbol.len(),
                None if end > 0 => end,
                None => return Err(ExpressionError(format!("unexpected `{first}`"))),
            };
            let (word, tail) = rest.split_at(length);
            tokens.push(if symbol.is_some() {
                Token::Symbol(word)
            } else {
                Token::Word(word)
            });
            after = tail;
        }
        rest = after.trim_start();
    }
    Ok(tokens)
}

/// A syntax error at the token `found`, or at the end of the input if it is `None`.
fn syntax_error(found: Option<&Token<'_>>, expected: &str) -> ExpressionError {
    ExpressionError(match found {
        None => format!("expected {expected}, found the end"),
        Some(Token::Symbol(text) | Token::Word(text)) => {
            format!("expected {expected}, found `{text}`")
        }
        Some(Token::Text(text)) => format!("expected {expected}, found '{text}'"),
    })
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Option<Token<'a>> {
        let token = self.tokens.get(self.at).cloned();
        self.at += 1;
        token
    }

    fn take(&mut self, expected: &Token<'_>) -> bool {
        let is_next = self.tokens.get(self.at) == Some(expected);
        self.at += usize::from(is_next);
        is_next
    }

    fn disjunction(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let mut terms = vec![self.conjunction(depth)?];
        while self.take(&Token::Word("or")) {
            terms.push(self.conjunction(depth)?);
        }
        Ok(single(terms).unwrap_or_else(Term::Or))
    }

    fn conjunction(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let mut terms = vec![self.unary(depth)?];
        while self.take(&Token::Word("and")) {
            terms.push(self.unary(depth)?);
        }
        Ok(single(terms).unwrap_or_else(Term::And))
    }

    fn unary(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let depth = depth.checked_sub(1);
        let depth = depth.ok_or_else(|| ExpressionError("it is nested too deeply".to_owned()))?;
        if self.take(&Token::Word("not")) {
            return Ok(Term::Not(Box::new(self.unary(depth)?)));
        }
        if self.take(&Token::Symbol("(")) {
            let term = self.disjunction(depth)?;
            return match self.next() {
                Some(Token::Symbol(")")) => Ok(term),
                other => Err(syntax_error(other.as_ref(), "`and`, `or` or `)`")),
            };
        }
        self.comparison()
    }

    fn comparison(&mut self) -> Result<Term, ExpressionError> {
        let operand = match self.next() {
            Some(Token::Word(word)) => operand(word)?,
            other => return Err(syntax_error(other.as_ref(), "a client property")),
        };
        match self.next() {
            Some(Token::Symbol("==")) => self.value(operand),
            Some(Token::Symbol("!=")) => Ok(Term::Not(Box::new(self.value(operand)?))),
            Some(Token::Symbol("~")) => {
                let mut names = Names::default();
                let added = names.push_pattern(self.text()?);
                added.map_err(|error| ExpressionError(error.to_string()))?;
                Ok(Term::InSet(operand, names))
            }
            Some(Token::Word("in")) => self.list(operand),
            other => Err(syntax_error(other.as_ref(), "`==`, `!=`, `~` or `in`")),
        }
    }

    fn text(&mut self) -> Result<&'a str, ExpressionError> {
        match self.next() {
            Some(Token::Text(text)) => Ok(text),
            other => Err(syntax_error(other.as_ref(), "a quoted string")),
        }
    }

    /// Parses the right-hand side of `==` or `!=`.
    fn value(&mut self, compared: Operand) -> Result<Term, ExpressionError> {
        match self.next() {
            Some(Token::Text(text)) if compared == ADDRESS => {
                Ok(Term::InNetworks(vec![network(text)?]))
            }
            Some(Token::Text(text)) => {
                let mut names = Names::default();
                names.push(text);
                Ok(Term::InSet(compared, names))
            }
            Some(Token::Word(word)) => Ok(Term::Equal(compared, operand(word)?)),
            other => Err(syntax_error(
                other.as_ref(),
                "a quoted string or a property",
            )),
        }
    }

    fn list(&mut self, operand: Operand) -> Result<Term, ExpressionError> {
        if !self.take(&Token::Symbol("(")) {
            return Err(syntax_error(
                self.next().as_ref(),
                "`(` and a list of strings",
            ));
        }
        let mut texts = vec![self.text()?];
        while self.take(&Token::Symbol(",")) {
            texts.push(self.text()?);
        }
        if !self.take(&Token::Symbol(")")) {
            return Err(syntax_error(self.next().as_ref(), "`,` or `)`"));
        }
        if operand == ADDRESS {
            let networks = texts.into_iter().map(network);
            return networks.collect::<Result<_, _>>().map(Term::InNetworks);
        }
        let mut names = Names::default();
        for text in texts {
            names.push(text);
        }
        Ok(Term::InSet(operand, names))
    }
}

/// Returns the term if there is exactly one, and otherwise gives the list back.
fn single(mut terms: Vec<Term>) -> Result<Term, Vec<Term>> {
    match terms.pop() {
        Some(term) if terms.is_empty() => Ok(term),
        last => {
            terms.extend(last);
            Err(terms)
        }
    }
}

fn operand(word: &str) -> Result<Operand, ExpressionError> {
    let attribute = word.strip_prefix("client_attrs.");
    let attribute = attribute.filter(|name| ClientAttributes::is_valid_name(name));
    let attribute = attribute.map(|name| Operand::Attribute(name.into()));
    let known = attribute.or_else(|| Property::named(word).map(Operand::Property));
    known.ok_or_else(|| {
        let known = Property::ALL.map(Property::name).join("`, `");
        ExpressionError(format!(
            "unknown client property `{word}`; supported are `{known}` and `client_attrs.<name>`"
        ))
    })
}

fn network(text: &str) -> Result<IpNet, ExpressionError> {
    rule::network(text)
        .ok_or_else(|| ExpressionError(format!("'{text}' is neither an address nor a network")))
}
