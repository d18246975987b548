//! Formulas as an operator writes them.
//!
//! ```text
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

use super::formula::{Condition, DIGESTS, List, Text};
use crate::acl::last_line;
use crate::authn::expression::Property;

/// Formulas within formulas. More: it is refused.
const DEPTH_MAX: usize = 32;

/// All functions that make a text.
const FUNCTIONS: &str =
    "coalesce, concat, hash, iif, jwt_value, lower, nth, rm_prefix, substr, trim and upper";

/// A text that is no formula.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormulaError(String);

/// What is left to be read, and how deep it may still go.
struct Rest<'a> {
    text: &'a str,
    depth: usize,
}

impl FormulaError {
    /// It can't be an attribute's name.
    pub(super) fn name(name: &str) -> Self {
        Self(format!(
            "`{name}` is not a valid attribute name: use at most 64 letters, digits, `_` and `-`"
        ))
    }
}

impl Text {
    /// Reads a formula.
    pub(super) fn parse(text: &str) -> Result<Self, FormulaError> {
        let depth = DEPTH_MAX;
        let mut rest = Rest { text, depth };
        let formula = rest.text()?;
        match rest.text.trim() {
            "" => Ok(formula),
            _ => Err(rest.wrong("the end")),
        }
    }
}

impl<'a> Rest<'a> {
    /// Something else should stand here.
    fn wrong(&self, wanted: &str) -> FormulaError {
        FormulaError(match self.text.trim() {
            "" => format!("expected {wanted}, found the end"),
            rest => format!("expected {wanted}, found `{rest}`"),
        })
    }

    /// Takes a sign, if it is the next.
    fn take(&mut self, sign: char) -> bool {
        let rest = self.text.trim_start().strip_prefix(sign);
        self.text = rest.unwrap_or(self.text);
        rest.is_some()
    }

    fn sign(&mut self, sign: char) -> Result<(), FormulaError> {
        if self.take(sign) {
            return Ok(());
        }
        Err(self.wrong(&format!("`{sign}`")))
    }

    /// Letters, digits, dots and lines; there may be none.
    fn word(&mut self) -> &'a str {
        let rest = self.text.trim_start();
        let is_letter = |letter: char| letter.is_alphanumeric() || "_.-".contains(letter);
        let end = rest.find(|letter| !is_letter(letter));
        let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
        self.text = rest;
        word
    }

    /// A text in quotes, if it is the next.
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

    /// A comma, and behind it a text in quotes that stays as it is.
    fn argument(&mut self) -> Result<&'a str, FormulaError> {
        self.sign(',')?;
        let text = self.quoted()?.filter(|text| !text.is_empty());
        text.ok_or_else(|| self.wrong("a quoted string"))
    }

    fn number(&mut self) -> Result<usize, FormulaError> {
        let before = self.text;
        let number = self.word().parse().ok();
        number.ok_or_else(|| {
            self.text = before;
            self.wrong("a number")
        })
    }

    fn regex(&mut self) -> Result<Regex, FormulaError> {
        let text = self.argument()?;
        Regex::new(text).map_err(|error| {
            let reason = last_line(&error.to_string());
            FormulaError(format!(
                "'{text}' is not a valid regular expression: {reason}"
            ))
        })
    }

    fn text(&mut self) -> Result<Text, FormulaError> {
        let deeper = self.depth.checked_sub(1);
        self.depth = deeper.ok_or_else(|| FormulaError("it is nested too deeply".to_owned()))?;
        let before = self.text;
        let text = match self.quoted()? {
            Some(text) => Text::Literal(text.into()),
            None => match self.word() {
                "" => return Err(self.wrong("a quoted string, a property or a function")),
                word if self.take('(') => {
                    let text = self.call(word, before)?;
                    self.sign(')')?;
                    text
                }
                word => property(word)?,
            },
        };
        self.depth += 1;
        Ok(text)
    }

    fn boxed(&mut self) -> Result<Box<Text>, FormulaError> {
        self.text().map(Box::new)
    }

    /// What stands behind the name of a function and a bracket.
    fn call(&mut self, function: &str, before: &'a str) -> Result<Text, FormulaError> {
        Ok(match function {
            "coalesce" => Text::First(self.several()?),
            "concat" => Text::Joined(self.several()?),
            "hash" => {
                let name = self.word();
                let digest = DIGESTS.into_iter().find(|digest| *digest == name);
                let digest = digest.ok_or_else(|| {
                    FormulaError(format!(
                        "the first argument of `hash` must be one of {}",
                        DIGESTS.join(", ")
                    ))
                })?;
                self.sign(',')?;
                Text::Hash(digest, self.boxed()?)
            }
            "iif" => {
                let condition = self.condition()?;
                self.sign(',')?;
                let one = self.text()?;
                self.sign(',')?;
                Text::OneOf(Box::new((condition, one, self.text()?)))
            }
            "jwt_value" => match self.word() {
                "password" | "username" => Text::Claim(self.argument()?.into()),
                _ => {
                    return Err(FormulaError(
                        "the first argument of `jwt_value` must be `password`".to_owned(),
                    ));
                }
            },
            "lower" => Text::Lower(self.boxed()?),
            "nth" => {
                let number = self.number()?;
                if number == 0 {
                    return Err(FormulaError("`nth` counts from 1".to_owned()));
                }
                self.sign(',')?;
                Text::Nth(number, Box::new(self.list()?))
            }
            "rm_prefix" => Text::Without(self.boxed()?, self.argument()?.into()),
            "substr" => {
                let text = self.boxed()?;
                self.sign(',')?;
                let from = self.number()?;
                let length = if self.take(',') {
                    self.number()?
                } else {
                    usize::MAX
                };
                Text::Part(text, from, length)
            }
            "trim" => Text::Trimmed(self.boxed()?),
            "upper" => Text::Upper(self.boxed()?),
            "regex_extract" | "split" | "tokens" => {
                self.text = before;
                return Err(self.wrong("a single string, as in `nth(1, ...)`"));
            }
            _ => {
                let problem = format!("unknown function `{function}`; supported are {FUNCTIONS}");
                return Err(FormulaError(problem));
            }
        })
    }

    /// Texts with commas between them, at least one; all of them may stand in square brackets.
    fn several(&mut self) -> Result<Vec<Text>, FormulaError> {
        let is_bracketed = self.take('[');
        let mut texts = vec![self.text()?];
        while self.take(',') {
            texts.push(self.text()?);
        }
        if is_bracketed {
            self.sign(']')?;
        }
        Ok(texts)
    }

    fn list(&mut self) -> Result<List, FormulaError> {
        let before = self.text;
        let function = self.word();
        if !["regex_extract", "split", "tokens"].contains(&function) {
            self.text = before;
            return Err(self.wrong("`tokens`, `split` or `regex_extract`"));
        }
        self.sign('(')?;
        let text = self.text()?;
        let list = match function {
            "regex_extract" => List::Groups(text, self.regex()?),
            "split" => List::Split(text, self.argument()?.into()),
            _ => List::Tokens(text, self.argument()?.into()),
        };
        self.sign(')')?;
        Ok(list)
    }

    fn condition(&mut self) -> Result<Condition, FormulaError> {
        let before = self.text;
        let function = self.word();
        if !["regex_match", "str_eq"].contains(&function) {
            self.text = before;
            return self.text().map(Condition::There);
        }
        self.sign('(')?;
        let text = self.text()?;
        let condition = if function == "str_eq" {
            self.sign(',')?;
            Condition::Same(text, self.text()?)
        } else {
            Condition::Matches(text, self.regex()?)
        };
        self.sign(')')?;
        Ok(condition)
    }
}

fn property(word: &str) -> Result<Text, FormulaError> {
    if let Some(name) = word.strip_prefix("user_property.") {
        return Ok(Text::UserProperty(name.into()));
    }
    if let Some(name) = word.strip_prefix("client_attrs.") {
        return Ok(Text::Attribute(name.into()));
    }
    let name = match word {
        "cn" => "cert_common_name",
        "dn" => "cert_subject",
        _ => word,
    };
    let property = Property::named(name);
    property.map(Text::Property).ok_or_else(|| {
        let known = Property::ALL.map(Property::word).join("`, `");
        FormulaError(format!(
            "unknown client property `{word}`; supported are `{known}`, `user_property.<name>` and `client_attrs.<name>`"
        ))
    })
}
