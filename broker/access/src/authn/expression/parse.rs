//! Expressions as an operator writes them.
//!
//! ```text
//! expression = one { "or" one }
//! one        = part { "and" part }
//! part       = "not" part | "(" expression ")" | test
//! test       = property ( "==" | "!=" ) ( text | property )   a network, if it is `peerhost` and a text
//!            | property "~" text                            a regular expression for the whole
//!            | property "in" "(" text { "," text } ")"      networks, if it is `peerhost`
//! property   = one that is known of every client | "client_attrs." name
//! text       = "'" ... "'" | '"' ... '"'
//! ```

use ipnet::IpNet;
use shard_engine::ClientAttributes;

use super::{Expression, Property, Subject, Term};
use crate::acl::{Names, rule};

/// Expressions within expressions. More: it is refused.
const DEPTH_MAX: usize = 32;

/// It can be written in several ways.
const ADDRESS: Subject = Subject::Property(Property::PeerHost);

/// A text that is no expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ExpressionError(String);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token<'a> {
    Sign(&'a str),
    Text(&'a str),
    Word(&'a str),
}

/// What is left to be read.
struct Rest<'a> {
    tokens: Vec<Token<'a>>,
    at: usize,
}

impl Expression {
    /// Reads an expression.
    ///
    /// # Errors
    ///
    /// What is wrong, in a sentence without a dot.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        let mut rest = Rest {
            tokens: tokens(text)?,
            at: 0,
        };
        let term = rest.any(DEPTH_MAX)?;
        match rest.next() {
            None => Ok(Self(term)),
            Some(token) => Err(wrong(Some(&token), "`and`, `or` or the end")),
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
            let (text, behind) = end.ok_or_else(|| {
                ExpressionError(format!("a string that begins with {first} is not closed"))
            })?;
            tokens.push(Token::Text(text));
            after = behind;
        } else {
            let is_letter = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
            let end = rest.find(|letter| !is_letter(letter)).unwrap_or(rest.len());
            let signs = ["==", "!=", "~", "(", ")", ","];
            let sign = signs.into_iter().find(|sign| rest.starts_with(sign));
            let length = match sign {
                Some(sign) => sign.len(),
                None if end > 0 => end,
                None => return Err(ExpressionError(format!("unexpected `{first}`"))),
            };
            let (word, behind) = rest.split_at(length);
            tokens.push(if sign.is_some() {
                Token::Sign(word)
            } else {
                Token::Word(word)
            });
            after = behind;
        }
        rest = after.trim_start();
    }
    Ok(tokens)
}

/// Something else should stand there; `None`: it ends there.
fn wrong(found: Option<&Token<'_>>, wanted: &str) -> ExpressionError {
    ExpressionError(match found {
        None => format!("expected {wanted}, found the end"),
        Some(Token::Sign(text) | Token::Word(text)) => {
            format!("expected {wanted}, found `{text}`")
        }
        Some(Token::Text(text)) => format!("expected {wanted}, found '{text}'"),
    })
}

impl<'a> Rest<'a> {
    fn next(&mut self) -> Option<Token<'a>> {
        let token = self.tokens.get(self.at).cloned();
        self.at += 1;
        token
    }

    fn take(&mut self, wanted: &Token<'_>) -> bool {
        let is_there = self.tokens.get(self.at) == Some(wanted);
        self.at += usize::from(is_there);
        is_there
    }

    fn any(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let mut terms = vec![self.all(depth)?];
        while self.take(&Token::Word("or")) {
            terms.push(self.all(depth)?);
        }
        Ok(only(terms).unwrap_or_else(Term::Any))
    }

    fn all(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let mut terms = vec![self.part(depth)?];
        while self.take(&Token::Word("and")) {
            terms.push(self.part(depth)?);
        }
        Ok(only(terms).unwrap_or_else(Term::All))
    }

    fn part(&mut self, depth: usize) -> Result<Term, ExpressionError> {
        let depth = depth.checked_sub(1);
        let depth = depth.ok_or_else(|| ExpressionError("it is nested too deeply".to_owned()))?;
        if self.take(&Token::Word("not")) {
            return Ok(Term::Not(Box::new(self.part(depth)?)));
        }
        if self.take(&Token::Sign("(")) {
            let term = self.any(depth)?;
            return match self.next() {
                Some(Token::Sign(")")) => Ok(term),
                other => Err(wrong(other.as_ref(), "`and`, `or` or `)`")),
            };
        }
        self.test()
    }

    fn test(&mut self) -> Result<Term, ExpressionError> {
        let subject = match self.next() {
            Some(Token::Word(word)) => subject(word)?,
            other => return Err(wrong(other.as_ref(), "a client property")),
        };
        match self.next() {
            Some(Token::Sign("==")) => self.value(subject),
            Some(Token::Sign("!=")) => Ok(Term::Not(Box::new(self.value(subject)?))),
            Some(Token::Sign("~")) => {
                let mut names = Names::default();
                let added = names.push_pattern(self.text()?);
                added.map_err(|error| ExpressionError(error.to_string()))?;
                Ok(Term::Named(subject, names))
            }
            Some(Token::Word("in")) => self.list(subject),
            other => Err(wrong(other.as_ref(), "`==`, `!=`, `~` or `in`")),
        }
    }

    fn text(&mut self) -> Result<&'a str, ExpressionError> {
        match self.next() {
            Some(Token::Text(text)) => Ok(text),
            other => Err(wrong(other.as_ref(), "a quoted string")),
        }
    }

    fn value(&mut self, compared: Subject) -> Result<Term, ExpressionError> {
        match self.next() {
            Some(Token::Text(text)) if compared == ADDRESS => {
                Ok(Term::Within(vec![network(text)?]))
            }
            Some(Token::Text(text)) => {
                let mut names = Names::default();
                names.push(text);
                Ok(Term::Named(compared, names))
            }
            Some(Token::Word(word)) => Ok(Term::Same(compared, subject(word)?)),
            other => Err(wrong(other.as_ref(), "a quoted string or a property")),
        }
    }

    fn list(&mut self, subject: Subject) -> Result<Term, ExpressionError> {
        if !self.take(&Token::Sign("(")) {
            return Err(wrong(self.next().as_ref(), "`(` and a list of strings"));
        }
        let mut texts = vec![self.text()?];
        while self.take(&Token::Sign(",")) {
            texts.push(self.text()?);
        }
        if !self.take(&Token::Sign(")")) {
            return Err(wrong(self.next().as_ref(), "`,` or `)`"));
        }
        if subject == ADDRESS {
            let networks = texts.into_iter().map(network);
            return networks.collect::<Result<_, _>>().map(Term::Within);
        }
        let mut names = Names::default();
        for text in texts {
            names.push(text);
        }
        Ok(Term::Named(subject, names))
    }
}

/// The only one of them, or all.
fn only(mut terms: Vec<Term>) -> Result<Term, Vec<Term>> {
    match terms.pop() {
        Some(term) if terms.is_empty() => Ok(term),
        last => {
            terms.extend(last);
            Err(terms)
        }
    }
}

fn subject(word: &str) -> Result<Subject, ExpressionError> {
    let attribute = word.strip_prefix("client_attrs.");
    let attribute = attribute.filter(|name| ClientAttributes::can_have(name));
    let attribute = attribute.map(|name| Subject::Attribute(name.into()));
    let known = attribute.or_else(|| Property::named(word).map(Subject::Property));
    known.ok_or_else(|| {
        let known = Property::ALL.map(Property::word).join("`, `");
        ExpressionError(format!(
            "unknown client property `{word}`; supported are `{known}` and `client_attrs.<name>`"
        ))
    })
}

fn network(text: &str) -> Result<IpNet, ExpressionError> {
    rule::network(text)
        .ok_or_else(|| ExpressionError(format!("'{text}' is neither an address nor a network")))
}
