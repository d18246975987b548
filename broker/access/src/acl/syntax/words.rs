//! Splits a line into commas and words. A word may be quoted, with the escapes `\"` and `\\`.

use std::collections::VecDeque;

/// A word without its quotes and leading tilde.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Word {
    pub(super) text: String,
    /// Whether a leading tilde marks it as a regular expression.
    pub(super) is_pattern: bool,
    is_quoted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Comma,
    Word(Word),
}

/// The unconsumed tokens of a line.
#[derive(Clone, Debug)]
pub(super) struct Words {
    tokens: VecDeque<Token>,
    last: Option<Token>,
}

impl Word {
    /// The text, unless quotes or a tilde prevent it from being a keyword.
    pub(super) fn keyword(&self) -> Option<&str> {
        (!self.is_quoted && !self.is_pattern).then_some(&self.text)
    }
}

impl Words {
    pub(super) fn tokenize(line: &str) -> Result<Self, String> {
        let mut tokens = VecDeque::new();
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            if first == ',' {
                tokens.push_back(Token::Comma);
                rest = rest[1..].trim_start();
                continue;
            }
            let body = rest.strip_prefix('~');
            let is_pattern = body.is_some();
            let body = body.unwrap_or(rest);
            let (text, is_quoted, after) = if let Some(body) = body.strip_prefix('"') {
                let (text, after) = quoted(body)?;
                (text, true, after)
            } else {
                let end = body.find(|c: char| c == ',' || c.is_whitespace());
                let (text, after) = body.split_at(end.unwrap_or(body.len()));
                (text.to_owned(), false, after)
            };
            if is_quoted && !after.is_empty() && !after.starts_with([' ', '\t', ',']) {
                return Err("something follows a closing quote without a space".to_owned());
            }
            tokens.push_back(Token::Word(Word {
                text,
                is_pattern,
                is_quoted,
            }));
            rest = after.trim_start();
        }
        Ok(Self { tokens, last: None })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    fn next(&mut self) -> Option<Word> {
        if !matches!(self.tokens.front(), Some(Token::Word(_))) {
            return None;
        }
        self.last = self.tokens.pop_front();
        match &self.last {
            Some(Token::Word(word)) => Some(word.clone()),
            Some(Token::Comma) | None => None,
        }
    }

    /// Consumes the next word, and returns it if it can be a keyword.
    pub(super) fn next_keyword(&mut self) -> Option<&str> {
        self.next()?;
        match &self.last {
            Some(Token::Word(word)) => word.keyword(),
            Some(Token::Comma) | None => None,
        }
    }

    /// Consumes the next word as a topic, in which a tilde is literal.
    pub(super) fn next_topic(&mut self) -> Option<String> {
        let word = self.next()?;
        let tilde = if word.is_pattern { "~" } else { "" };
        Some(format!("{tilde}{}", word.text))
    }

    /// Consumes the next word if it is the keyword `text`.
    pub(super) fn take(&mut self, text: &str) -> bool {
        let is_next =
            matches!(self.tokens.front(), Some(Token::Word(word)) if word.keyword() == Some(text));
        if is_next {
            self.last = self.tokens.pop_front();
        }
        is_next
    }

    pub(super) fn take_comma(&mut self) -> bool {
        let is_next = self.tokens.front() == Some(&Token::Comma);
        if is_next {
            self.last = self.tokens.pop_front();
        }
        is_next
    }

    pub(super) fn ends_with_comma(&self) -> bool {
        self.last == Some(Token::Comma)
    }

    /// Consumes a non-empty, comma-separated list of words.
    pub(super) fn list(&mut self, after: &str) -> Result<Vec<Word>, String> {
        let missing = || format!("something is missing after `{after}`");
        let mut list = vec![self.next().ok_or_else(missing)?];
        while self.take_comma() {
            list.push(self.next().ok_or("something is missing after a comma")?);
        }
        Ok(list)
    }
}

/// Returns the unescaped text before the closing quote, and the input after it.
fn quoted(body: &str) -> Result<(String, &str), String> {
    let mut text = String::new();
    let mut characters = body.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Ok((text, &body[at + 1..])),
            '\\' => match characters.next() {
                Some((_, escaped @ ('"' | '\\'))) => text.push(escaped),
                // Preserve the escapes of regular expressions.
                Some((_, other)) => text.extend(['\\', other]),
                None => break,
            },
            other => text.push(other),
        }
    }
    Err("a quote is not closed".to_owned())
}
