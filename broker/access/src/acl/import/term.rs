//! A parser for the subset of Erlang terms used in ACL files.

/// An Erlang term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Term {
    Atom(String),
    List(Vec<Term>),
    Number(u64),
    Text(String),
    Tuple(Vec<Term>),
}

/// Maximum nesting depth. Deeper terms are a syntax error.
const DEPTH_MAX: usize = 16;

/// Parses dot-terminated terms, each with its starting line. Fails with the line of the syntax
/// error.
pub(super) fn terms(text: &str) -> Result<Vec<(usize, Term)>, usize> {
    let mut reader = Reader { text, line: 1 };
    let mut terms = Vec::new();
    loop {
        reader.skip_trivia();
        if reader.text.is_empty() {
            return Ok(terms);
        }
        let line = reader.line;
        let term = reader.term(0).filter(|_| reader.consume('.'));
        terms.push((line, term.ok_or(reader.line)?));
    }
}

struct Reader<'a> {
    text: &'a str,
    line: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let next = self.text.chars().next()?;
        self.text = &self.text[next.len_utf8()..];
        self.line += usize::from(next == '\n');
        Some(next)
    }

    /// Skips white space and comments.
    fn skip_trivia(&mut self) {
        while let Some(next) = self.text.chars().next() {
            if next == '%' {
                while self.text.chars().next().is_some_and(|next| next != '\n') {
                    self.next();
                }
            } else if next.is_whitespace() {
                self.next();
            } else {
                return;
            }
        }
    }

    fn consume(&mut self, expected: char) -> bool {
        self.skip_trivia();
        let is_next = self.text.starts_with(expected);
        if is_next {
            self.next();
        }
        is_next
    }

    fn term(&mut self, depth: usize) -> Option<Term> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.consume('{') {
            return self.items('}', depth).map(Term::Tuple);
        }
        if self.consume('[') {
            return self.items(']', depth).map(Term::List);
        }
        if self.consume('"') {
            return self.quoted('"').map(Term::Text);
        }
        if self.consume('\'') {
            return self.quoted('\'').map(Term::Atom);
        }
        if let Some(rest) = self.text.strip_prefix("<<\"") {
            self.text = rest;
            let text = self.quoted('"')?;
            // An encoding may follow: <<"x"/utf8>>.
            let rest = self.text.strip_prefix("/utf8").unwrap_or(self.text);
            self.text = rest.strip_prefix(">>")?;
            return Some(Term::Text(text));
        }
        let is_word = |next: char| next.is_ascii_alphanumeric() || next == '_' || next == '@';
        let end = self.text.find(|next| !is_word(next));
        let (word, rest) = self.text.split_at(end.unwrap_or(self.text.len()));
        self.text = rest;
        match word.chars().next()? {
            '0'..='9' => word.parse().ok().map(Term::Number),
            'a'..='z' => Some(Term::Atom(word.to_owned())),
            _ => None,
        }
    }

    fn items(&mut self, end: char, depth: usize) -> Option<Vec<Term>> {
        let mut items = Vec::new();
        if self.consume(end) {
            return Some(items);
        }
        loop {
            items.push(self.term(depth + 1)?);
            if self.consume(end) {
                return Some(items);
            }
            if !self.consume(',') {
                return None;
            }
        }
    }

    /// Reads and unescapes a string, up to and including the closing quote.
    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.next()? {
                next if next == quote => return Some(text),
                '\\' => text.push(match self.next()? {
                    'n' => '\n',
                    't' => '\t',
                    same @ ('"' | '\'' | '\\') => same,
                    // Other escapes are rare and denote characters that do not occur in names.
                    _ => return None,
                }),
                next => text.push(next),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_read() {
        let text =
            "%% ours\n{allow, 'and', [\"a\\\\.b\", <<\"\u{fc}\"/utf8>>, 1, []]}. % more\n\n{x}.";
        let atom = |text: &str| Term::Atom(text.to_owned());
        let string = |text: &str| Term::Text(text.to_owned());
        let list = vec![
            string("a\\.b"),
            string("\u{fc}"),
            Term::Number(1),
            Term::List(vec![]),
        ];
        let first = Term::Tuple(vec![atom("allow"), atom("and"), Term::List(list)]);
        let second = Term::Tuple(vec![atom("x")]);
        assert_eq!(terms(text), Ok(vec![(2, first), (4, second)]));
    }

    #[test]
    fn syntax_errors_have_a_line_number() {
        for (text, line) in [
            ("{allow, all}", 1),
            ("{a}.\n{b", 2),
            ("\"a", 1),
            ("{a b}.", 1),
            ("X.", 1),
            ("{a,}.", 1),
            (&*"[".repeat(100), 1),
        ] {
            assert_eq!(terms(text), Err(line), "{text}");
        }
    }
}
