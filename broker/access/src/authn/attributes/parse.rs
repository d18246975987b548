//! The parser for attribute formulas.
//!
//! ```text
//! attribute = "jwt_values" "(" ( "password" | "username" ) "," claims ")" | text
//! text      = "'" ... "'" | '"' ... '"' | property
//!           | ( "coalesce" | "concat" ) "(" text { "," text } ")"
//!           | ( "lower" | "upper" | "trim" ) "(" text ")"
//!           | "hash" "(" function "," text ")"
//!           | "iif" "(" condition "," text "," text ")"
//!           | "jwt_value" "(" ( "password" | "username" ) "," claims ")"
//!           | "nth" "(" number "," list ")"
//!           | "rm_prefix" "(" text "," prefix ")"
//!           | "substr" "(" text "," number [ "," number ] ")"
//! list      = ( "regex_extract" | "split" | "tokens" ) "(" text "," argument ")"
//! condition = "regex_match" "(" text "," expression ")" | "str_eq" "(" text "," text ")" | text
//! ```

use regex::Regex;

use super::formula::{Condition, DIGESTS, Formula, List};
use crate::acl::{admit_pattern, last_line};
use crate::authn::expression::Property;

/// Maximum nesting depth. Deeper formulas are rejected.
const DEPTH_MAX: usize = 32;

/// The functions that return a string, for error messages.
const FUNCTIONS: &str =
    "coalesce, concat, hash, iif, jwt_value, lower, nth, rm_prefix, substr, trim and upper";

/// An invalid formula or attribute name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormulaError(String);

/// The remaining input and nesting budget.
struct Parser<'a> {
    text: &'a str,
    depth: usize,
    /// The attributes that the expression has referred to so far.
    references: Vec<Box<str>>,
}

/// The expression of an attribute.
pub(super) enum Definition {
    /// `jwt_values`, with the claim's path.
    Claim(Box<str>),
    /// A formula, and the attributes that it refers to.
    Formula(Formula, Vec<Box<str>>),
}

impl FormulaError {
    /// The error for a formula that refers to a list.
    pub(super) fn list(name: &str) -> Self {
        Self(format!(
            "`client_attrs.{name}` comes from `jwt_values`, so no other expression can use it"
        ))
    }

    /// The error for an invalid attribute name.
    pub(super) fn name(name: &str) -> Self {
        Self(format!(
            "`{name}` is not a valid attribute name: use at most 64 letters, digits, `_` and `-`"
        ))
    }
}

impl Definition {
    pub(super) fn parse(text: &str) -> Result<Self, FormulaError> {
        let depth = DEPTH_MAX;
        let mut parser = Parser {
            text,
            depth,
            references: Vec::new(),
        };
        let definition = if parser.word() == "jwt_values" {
            parser.require('(')?;
            let path = parser.claim("jwt_values")?;
            parser.require(')')?;
            Self::Claim(path)
        } else {
            parser.text = text;
            let formula = parser.formula()?;
            Self::Formula(formula, core::mem::take(&mut parser.references))
        };
        match parser.text.trim() {
            "" => Ok(definition),
            _ => Err(parser.syntax_error("the end")),
        }
    }
}

impl<'a> Parser<'a> {
    /// A syntax error at the current position.
    fn syntax_error(&self, expected: &str) -> FormulaError {
        FormulaError(match self.text.trim() {
            "" => format!("expected {expected}, found the end"),
            rest => format!("expected {expected}, found `{rest}`"),
        })
    }

    /// Consumes `symbol` if it comes next.
    fn take(&mut self, symbol: char) -> bool {
        let rest = self.text.trim_start().strip_prefix(symbol);
        self.text = rest.unwrap_or(self.text);
        rest.is_some()
    }

    fn require(&mut self, symbol: char) -> Result<(), FormulaError> {
        if self.take(symbol) {
            return Ok(());
        }
        Err(self.syntax_error(&format!("`{symbol}`")))
    }

    /// Consumes a possibly empty run of letters, digits, `_`, `.` and `-`.
    fn word(&mut self) -> &'a str {
        let rest = self.text.trim_start();
        let is_letter = |letter: char| letter.is_alphanumeric() || "_.-".contains(letter);
        let end = rest.find(|letter| !is_letter(letter));
        let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
        self.text = rest;
        word
    }

    /// Consumes a string literal if one comes next.
    fn quoted(&mut self) -> Result<Option<&'a str>, FormulaError> {
        for quote in ['\'', '"'] {
            if self.take(quote) {
                let ended = self.text.split_once(quote);
                let problem =
                    || FormulaError(format!("a string that begins with {quote} is not closed"));
                let (text, rest) = ended.ok_or_else(problem)?;
                self.text = rest;
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    /// Consumes a comma and a non-empty string literal.
    fn argument(&mut self) -> Result<&'a str, FormulaError> {
        self.require(',')?;
        let text = self.quoted()?.filter(|text| !text.is_empty());
        text.ok_or_else(|| self.syntax_error("a quoted string"))
    }

    fn number(&mut self) -> Result<usize, FormulaError> {
        let before = self.text;
        let number = self.word().parse().ok();
        number.ok_or_else(|| {
            self.text = before;
            self.syntax_error("a number")
        })
    }

    fn regex(&mut self) -> Result<Regex, FormulaError> {
        let text = self.argument()?;
        admit_pattern().map_err(FormulaError)?;
        Regex::new(text).map_err(|error| {
            let reason = last_line(&error.to_string());
            FormulaError(format!(
                "'{text}' is not a valid regular expression: {reason}"
            ))
        })
    }

    fn formula(&mut self) -> Result<Formula, FormulaError> {
        let deeper = self.depth.checked_sub(1);
        self.depth = deeper.ok_or_else(|| FormulaError("it is nested too deeply".to_owned()))?;
        let before = self.text;
        let text = match self.quoted()? {
            Some(text) => Formula::Literal(text.into()),
            None => match self.word() {
                "" => return Err(self.syntax_error("a quoted string, a property or a function")),
                word if self.take('(') => {
                    let text = self.call(word, before)?;
                    self.require(')')?;
                    text
                }
                word => property(word)?,
            },
        };
        if let Formula::Attribute(name) = &text {
            self.references.push(name.clone());
        }
        self.depth += 1;
        Ok(text)
    }

    fn boxed(&mut self) -> Result<Box<Formula>, FormulaError> {
        self.formula().map(Box::new)
    }

    /// Parses the arguments of `function`, after the opening parenthesis.
    fn call(&mut self, function: &str, before: &'a str) -> Result<Formula, FormulaError> {
        Ok(match function {
            "coalesce" => Formula::Coalesce(self.arguments()?),
            "concat" => Formula::Concat(self.arguments()?),
            "hash" => {
                let name = self.word();
                let digest = DIGESTS.into_iter().find(|digest| *digest == name);
                let digest = digest.ok_or_else(|| {
                    FormulaError(format!(
                        "the first argument of `hash` must be one of {}",
                        DIGESTS.join(", ")
                    ))
                })?;
                self.require(',')?;
                Formula::Hash(digest, self.boxed()?)
            }
            "iif" => {
                let condition = self.condition()?;
                self.require(',')?;
                let one = self.formula()?;
                self.require(',')?;
                Formula::If(Box::new((condition, one, self.formula()?)))
            }
            "jwt_value" => Formula::Claim(self.claim(function)?),
            "jwt_values" => {
                let problem = "`jwt_values` gives a list, so it must be the whole expression";
                return Err(FormulaError(problem.to_owned()));
            }
            "lower" => Formula::Lower(self.boxed()?),
            "nth" => {
                let number = self.number()?;
                if number == 0 {
                    return Err(FormulaError("`nth` counts from 1".to_owned()));
                }
                self.require(',')?;
                Formula::Nth(number, Box::new(self.list()?))
            }
            "rm_prefix" => Formula::StripPrefix(self.boxed()?, self.argument()?.into()),
            "substr" => {
                let text = self.boxed()?;
                self.require(',')?;
                let from = self.number()?;
                let length = if self.take(',') {
                    self.number()?
                } else {
                    usize::MAX
                };
                Formula::Substring(text, from, length)
            }
            "trim" => Formula::Trim(self.boxed()?),
            "upper" => Formula::Upper(self.boxed()?),
            "regex_extract" | "split" | "tokens" => {
                self.text = before;
                return Err(self.syntax_error("a single string, as in `nth(1, ...)`"));
            }
            _ => {
                let problem = format!("unknown function `{function}`; supported are {FUNCTIONS}");
                return Err(FormulaError(problem));
            }
        })
    }

    /// Parses the arguments of `jwt_value` or `jwt_values`, and returns the path.
    fn claim(&mut self, function: &str) -> Result<Box<str>, FormulaError> {
        match self.word() {
            "password" | "username" => Ok(self.argument()?.into()),
            _ => Err(FormulaError(format!(
                "the first argument of `{function}` must be `password`"
            ))),
        }
    }

    /// Parses one or more comma-separated formulas, optionally in square brackets.
    fn arguments(&mut self) -> Result<Vec<Formula>, FormulaError> {
        let is_bracketed = self.take('[');
        let mut formulas = vec![self.formula()?];
        while self.take(',') {
            formulas.push(self.formula()?);
        }
        if is_bracketed {
            self.require(']')?;
        }
        Ok(formulas)
    }

    fn list(&mut self) -> Result<List, FormulaError> {
        let before = self.text;
        let function = self.word();
        if !["regex_extract", "split", "tokens"].contains(&function) {
            self.text = before;
            return Err(self.syntax_error("`tokens`, `split` or `regex_extract`"));
        }
        self.require('(')?;
        let text = self.formula()?;
        let list = match function {
            "regex_extract" => List::Captures(text, self.regex()?),
            "split" => List::Split(text, self.argument()?.into()),
            _ => List::Tokens(text, self.argument()?.into()),
        };
        self.require(')')?;
        Ok(list)
    }

    fn condition(&mut self) -> Result<Condition, FormulaError> {
        let before = self.text;
        let function = self.word();
        if !["regex_match", "str_eq"].contains(&function) {
            self.text = before;
            return self.formula().map(Condition::Exists);
        }
        self.require('(')?;
        let text = self.formula()?;
        let condition = if function == "str_eq" {
            self.require(',')?;
            Condition::Equal(text, self.formula()?)
        } else {
            Condition::Matches(text, self.regex()?)
        };
        self.require(')')?;
        Ok(condition)
    }
}

fn property(word: &str) -> Result<Formula, FormulaError> {
    if let Some(name) = word.strip_prefix("user_property.") {
        return Ok(Formula::UserProperty(name.into()));
    }
    if let Some(name) = word.strip_prefix("client_attrs.") {
        return Ok(Formula::Attribute(name.into()));
    }
    let name = match word {
        "cn" => "cert_common_name",
        "dn" => "cert_subject",
        _ => word,
    };
    let property = Property::named(name);
    property.map(Formula::Property).ok_or_else(|| {
        let supported = Property::ALL.map(Property::name).join("`, `");
        FormulaError(format!(
            "unknown client property `{word}`; supported are `{supported}`, `user_property.<name>` and `client_attrs.<name>`"
        ))
    })
}
