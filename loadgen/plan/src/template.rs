//! String templates with per-client variables.

use core::fmt::{self, Write};
use core::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;

use crate::RunId;
use crate::random::mix;

/// A text with variables, for topics, filters, client ids, credentials and payloads.
///
/// | variable | stands for |
/// | --- | --- |
/// | `${i}` | the client's index in its group, from 0 |
/// | `${i%N}`, `${i/N}` | remainder and quotient of that |
/// | `${n}`, `${n%N}`, `${n/N}` | the same with the client's number in the run |
/// | `${r}` | the run, eight hexadecimal digits |
/// | `${rand:N}` | a number below N, drawn once for each client |
/// | `${s}`, `${s%N}`, `${s/N}` | the message's sequence number, in topics of publishers only |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    text: Box<str>,
    parts: Box<[Part]>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(Box<str>),
    Index(Arithmetic),
    Number(Arithmetic),
    Run,
    Random(u32),
    Sequence(Arithmetic),
}

/// The arithmetic applied to a numeric variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arithmetic {
    Identity,
    Remainder(u32),
    Quotient(u32),
}

/// An invalid template.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TemplateError {
    /// `${` without `}`.
    #[error("`{_0}`: `${{` without `}}`")]
    Open(String),
    /// A variable that does not exist, or that lacks its number.
    #[error("variable `${{{_0}}}` is none of i, i%N, i/N, n, n%N, n/N, r, rand:N, s, s%N and s/N")]
    Variable(String),
}

/// The values of a template's variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TemplateContext {
    /// The client's index in its group.
    pub index: u32,
    /// The client's number in the run.
    pub number: u32,
    /// The run.
    pub run: RunId,
    /// The plan's seed.
    pub seed: u64,
    /// The message's sequence number.
    pub sequence: u32,
}

impl Template {
    /// The client id that clients get by default: run and number, at most 17 characters.
    ///
    /// # Panics
    ///
    /// Never: its text is a template.
    #[must_use]
    pub fn client_id() -> Self {
        "${r}-${n}"
            .parse()
            .expect("both variables of the text exist")
    }

    /// The unexpanded source text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether it differs from message to message.
    #[must_use]
    pub fn has_sequence(&self) -> bool {
        self.parts
            .iter()
            .any(|part| matches!(part, Part::Sequence(_)))
    }

    /// Whether the expansion is the same for all clients.
    #[must_use]
    pub fn is_constant(&self) -> bool {
        let constant = |part: &Part| matches!(part, Part::Literal(_) | Part::Run);
        self.parts.iter().all(constant)
    }

    /// Upper bound on the expanded length in bytes.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        let bytes = |part: &Part| match part {
            Part::Literal(text) => text.len(),
            // The digits of `u32::MAX`.
            Part::Index(_) | Part::Number(_) | Part::Run | Part::Random(_) | Part::Sequence(_) => {
                10
            }
        };
        self.parts.iter().map(bytes).sum()
    }

    /// Expands the variables.
    #[must_use]
    pub fn text(&self, variables: &TemplateContext) -> String {
        let mut out = String::with_capacity(self.bytes_max());
        // Writing to a string cannot fail.
        let _ = self.write(variables, &mut out);
        out
    }

    /// The template in a password or a path; `None` if `text` has no variables, or only looks as if.
    pub(crate) fn detect(text: &str) -> Option<Self> {
        text.contains("${").then(|| text.parse().ok())?
    }

    /// Writes the expansion to `out`.
    pub(crate) fn write(&self, variables: &TemplateContext, out: &mut impl Write) -> fmt::Result {
        for (at, part) in (0..).zip(&self.parts) {
            let number = match part {
                Part::Literal(text) => {
                    out.write_str(text)?;
                    continue;
                }
                Part::Run => {
                    write!(out, "{}", variables.run)?;
                    continue;
                }
                Part::Index(arithmetic) => arithmetic.apply(variables.index),
                Part::Number(arithmetic) => arithmetic.apply(variables.number),
                Part::Random(bound) => {
                    let client = u64::from(variables.number) << 8 | at;
                    (mix(variables.seed ^ mix(client)) >> 32) as u32 % bound
                }
                Part::Sequence(arithmetic) => arithmetic.apply(variables.sequence),
            };
            write!(out, "{number}")?;
        }
        Ok(())
    }
}

impl Arithmetic {
    const fn apply(self, number: u32) -> u32 {
        match self {
            Self::Identity => number,
            Self::Remainder(by) => number % by,
            Self::Quotient(by) => number / by,
        }
    }
}

fn variable(name: &str) -> Result<Part, TemplateError> {
    let invalid = || TemplateError::Variable(name.to_owned());
    let above_zero = |text: &str| text.parse().ok().filter(|&number: &u32| number > 0);
    let parse_arithmetic = |rest: &str| match rest.split_at_checked(1) {
        None => Some(Arithmetic::Identity),
        Some(("%", by)) => above_zero(by).map(Arithmetic::Remainder),
        Some(("/", by)) => above_zero(by).map(Arithmetic::Quotient),
        Some(_) => None,
    };
    let part = match name {
        "r" => Some(Part::Run),
        _ => {
            if let Some(bound) = name.strip_prefix("rand:") {
                above_zero(bound).map(Part::Random)
            } else if let Some(rest) = name.strip_prefix('i') {
                parse_arithmetic(rest).map(Part::Index)
            } else if let Some(rest) = name.strip_prefix('n') {
                parse_arithmetic(rest).map(Part::Number)
            } else if let Some(rest) = name.strip_prefix('s') {
                parse_arithmetic(rest).map(Part::Sequence)
            } else {
                None
            }
        }
    };
    part.ok_or_else(invalid)
}

impl FromStr for Template {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((literal, after)) = rest.split_once("${") {
            if !literal.is_empty() {
                parts.push(Part::Literal(literal.into()));
            }
            let closed = after.split_once('}');
            let (name, tail) = closed.ok_or_else(|| TemplateError::Open(text.to_owned()))?;
            parts.push(variable(name)?);
            rest = tail;
        }
        if !rest.is_empty() {
            parts.push(Part::Literal(rest.into()));
        }
        Ok(Self {
            text: text.into(),
            parts: parts.into(),
        })
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for Template {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Template {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(template: &str, variables: &TemplateContext) -> String {
        template
            .parse::<Template>()
            .expect("a template")
            .text(variables)
    }

    #[test]
    fn variables_are_filled_in() {
        let variables = TemplateContext {
            index: 7,
            number: 1007,
            run: RunId(0xbeef),
            seed: 3,
            sequence: 5,
        };
        assert_eq!(text("dev/${i}/t", &variables), "dev/7/t");
        assert_eq!(text("${i%3}/${i/3}${n}", &variables), "1/21007");
        assert_eq!(text("${r}-${n%10}/${n/10}", &variables), "0000beef-7/100");
        assert_eq!(text("a${s}", &variables), "a5");
        assert_eq!(text("${s%3}/${s/3}", &variables), "2/1");
        assert_eq!(text("$SYS/{i}$", &variables), "$SYS/{i}$");
    }

    #[test]
    fn random_variables_are_constant_per_client() {
        let drawn = |number, sequence| {
            let variables = TemplateContext {
                number,
                sequence,
                ..TemplateContext::default()
            };
            text("${rand:1000000}", &variables)
        };
        assert_eq!(drawn(1, 0), drawn(1, 9));
        assert_ne!(drawn(1, 0), drawn(2, 0));
        let below = (0..200).map(|number| {
            let variables = TemplateContext {
                number,
                ..TemplateContext::default()
            };
            text("${rand:4}", &variables)
                .parse::<u32>()
                .expect("a number")
        });
        let seen = below.fold([0; 4], |mut seen, drawn| {
            seen[drawn as usize] += 1;
            seen
        });
        assert!(seen.iter().all(|&times| times > 20), "{seen:?}");
    }

    #[test]
    fn invalid_templates_are_refused() {
        let parse = str::parse::<Template>;
        assert!(matches!(parse("a${i"), Err(TemplateError::Open(_))));
        for name in [
            "", "x", "i%", "i%0", "i+1", "rand", "rand:", "rand:0", "no", "id",
        ] {
            let expected = TemplateError::Variable(name.to_owned());
            assert_eq!(parse(&format!("a${{{name}}}")), Err(expected));
        }
    }

    #[test]
    fn a_template_tells_what_it_depends_on() {
        let parse = |text: &str| text.parse::<Template>().expect("a template");
        assert!(parse("a/${r}").is_constant() && !parse("a/${i}").is_constant());
        assert!(parse("a/${s}").has_sequence() && !parse("a/${i}").has_sequence());
    }
}
