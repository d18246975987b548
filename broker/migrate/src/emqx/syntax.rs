//! EMQX's dialect of HOCON.
//!
//! The standard's parser refuses or misreads it: `@` needs no quotes, white space separates fields and items, `"""~` starts
//! an indented text, and the keys 1, 2 and so on address the items of a list.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::MigrationError;
use crate::limits::{DEPTH_MAX, FILES_MAX, INPUT_BYTES_MAX};
use crate::section::{Fields, indexed, scalar, text};

/// Reads files and values within common bounds. An error names the line.
pub(crate) struct Reader<'a> {
    environment: &'a BTreeMap<String, String>,
    bytes: usize,
    files: usize,
}

struct Parser<'a, 'b> {
    reader: &'a mut Reader<'b>,
    rest: &'a str,
    /// Where included files are.
    folder: PathBuf,
    /// The top-level fields so far, which substitutions see.
    root: Value,
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(environment: &'a BTreeMap<String, String>) -> Self {
        Self {
            environment,
            bytes: 0,
            files: 0,
        }
    }

    /// How many files have been read, including those that others include.
    pub(crate) const fn files(&self) -> usize {
        self.files
    }

    /// The object in a file that stands `depth` levels deep.
    pub(crate) fn file(&mut self, path: &Path, depth: usize) -> Result<Value, String> {
        self.files += 1;
        if self.files > FILES_MAX {
            return Err(format!("more than {FILES_MAX} files are included"));
        }
        let text = read(path)?;
        let folder = path.parent().unwrap_or(path);
        self.parse(&text, folder, |parser| {
            if parser.eat("{") {
                parser.fields(Some("}"), depth, true)?;
            }
            parser.fields(None, depth, true)?;
            Ok(parser.root.take())
        })
    }

    /// The value of an environment variable. What is not a list, an object or quoted is taken literally.
    pub(crate) fn variable(&mut self, text: &str) -> Result<Value, String> {
        if !text.trim_start().starts_with(['[', '{', '"']) {
            return Ok(scalar(text.trim()));
        }
        self.parse(text, Path::new(""), |parser| {
            let value = parser.value(0)?;
            parser.skip();
            let rest = parser.rest.is_empty().then_some(value);
            rest.ok_or_else(|| "unexpected text after the value".to_owned())
        })
    }

    fn parse(
        &mut self,
        text: &str,
        folder: &Path,
        read: impl FnOnce(&mut Parser<'_, '_>) -> Result<Value, String>,
    ) -> Result<Value, String> {
        self.count_bytes(text.len())?;
        let mut parser = Parser {
            reader: self,
            rest: text,
            folder: folder.to_owned(),
            root: json!({}),
        };
        read(&mut parser).map_err(|why| {
            let done = &text[..text.len() - parser.rest.len()];
            format!("line {}: {why}", done.matches('\n').count() + 1)
        })
    }

    fn count_bytes(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        if self.bytes > INPUT_BYTES_MAX {
            return Err(format!(
                "the configuration is larger than {INPUT_BYTES_MAX} bytes"
            ));
        }
        Ok(())
    }
}

/// The text of a file in any common encoding.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let file = std::fs::File::open(path);
    let text = file.and_then(|file| broker_config::text_of(file, INPUT_BYTES_MAX));
    text.map_err(|error| format!("can't be read: {error}"))
}

/// An empty file is more likely a failed copy than a broker without any restriction.
pub(crate) fn refuse_empty(path: &Path) -> Result<(), MigrationError> {
    if read(path).is_ok_and(|text| text.trim().is_empty()) {
        return Err(MigrationError::new(path.display(), "the file is empty"));
    }
    Ok(())
}

impl<'a> Parser<'a, '_> {
    /// Skips white space and comments.
    fn skip(&mut self) {
        self.rest = self.rest.trim_start();
        while self.rest.starts_with('#') || self.rest.starts_with("//") {
            let line_end = self.rest.find('\n').unwrap_or(self.rest.len());
            self.rest = self.rest[line_end..].trim_start();
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip();
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.chars().next() {
            Some(found) => format!("expected {what}, found `{found}`"),
            None => format!("expected {what}, found the end"),
        }
    }

    /// Reads fields up to `end`, into the root or into the result.
    fn fields(&mut self, end: Option<&str>, depth: usize, is_root: bool) -> Result<Value, String> {
        let mut object = json!({});
        loop {
            while self.eat(",") {}
            match end {
                Some(end) if self.eat(end) => return Ok(object),
                Some(_) if self.rest.is_empty() => return Err(self.expected("`}`")),
                None if self.rest.is_empty() => return Ok(object),
                _ => {}
            }
            let field = self.field(depth)?;
            merge(if is_root { &mut self.root } else { &mut object }, field);
        }
    }

    fn field(&mut self, depth: usize) -> Result<Value, String> {
        let path = self.key()?;
        if depth + path.len() > DEPTH_MAX {
            return Err(too_deep());
        }
        let has_value = self.eat("=") || self.eat(":") || self.rest.starts_with('{');
        if !has_value && path == ["include"] {
            return self.include(depth + 1);
        }
        if !has_value {
            let what = format!("`=` after `{}`", path.join("."));
            return Err(self.expected(&what) + "; a value with spaces needs double quotes");
        }
        let value = self.value(depth + path.len())?;
        Ok(nest(&path, value))
    }

    /// A missing file is an error, although EMQX skips it: it might hold restrictions.
    fn include(&mut self, depth: usize) -> Result<Value, String> {
        let is_required = self.eat("required(");
        if !self.rest.starts_with('"') {
            return Err(self.expected("a quoted file name"));
        }
        let name = self.quoted()?;
        if is_required && !self.eat(")") {
            return Err(self.expected("`)`"));
        }
        let path = self.folder.join(name);
        let included = self.reader.file(&path, depth);
        included.map_err(|why| format!("{}: {why}", path.display()))
    }

    fn key(&mut self) -> Result<Vec<String>, String> {
        let mut path = Vec::new();
        loop {
            if self.rest.starts_with('"') {
                path.push(self.quoted()?);
            } else {
                let word = self.word();
                let parts = word.split('.').filter(|part| !part.is_empty());
                path.extend(parts.map(str::to_owned));
                if word.is_empty() {
                    break;
                }
            }
        }
        if path.is_empty() {
            return Err(self.expected("a key"));
        }
        Ok(path)
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest;
        let ends = |(at, it): &(usize, char)| {
            it.is_whitespace() || "{}[],:=\"#$".contains(*it) || rest[*at..].starts_with("//")
        };
        let end = rest.char_indices().find(ends);
        let word;
        (word, self.rest) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
        word
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if self.eat("{") {
            return self.fields(Some("}"), depth, false);
        }
        if self.eat("[") {
            let mut items = Vec::new();
            while !self.eat("]") {
                items.push(self.value(depth + 1)?);
                self.eat(",");
            }
            return Ok(items.into());
        }
        // Adjacent parts are concatenated.
        let mut value = self.part(depth)?;
        while self
            .rest
            .starts_with(|it: char| !it.is_whitespace() && !"{}[],:=#/".contains(it))
        {
            let part = self.part(depth)?;
            self.reader.count_bytes(text(&value).len())?;
            value = (text(&value) + &text(&part)).into();
        }
        if self.rest.trim_start().starts_with(['=', ':']) {
            return Err("a value is missing, or needs double quotes".to_owned());
        }
        Ok(value)
    }

    fn part(&mut self, depth: usize) -> Result<Value, String> {
        if self.rest.starts_with('"') {
            return self.quoted().map(Value::from);
        }
        if let Some(rest) = self.rest.strip_prefix("${") {
            let (name, rest) = rest.split_once('}').ok_or("`${` is not closed")?;
            self.rest = rest;
            return self.substitute(name, depth);
        }
        match self.word() {
            "" => Err(self.expected("a value")),
            "null" => Ok(Value::Null),
            word => Ok(scalar(word)),
        }
    }

    /// The value of an earlier key of the file, or of a variable.
    fn substitute(&mut self, written: &str, depth: usize) -> Result<Value, String> {
        let name = written.trim_start_matches('?');
        let mut path = name.split('.');
        let earlier = path.try_fold(&self.root, |value, name| value.get(name));
        let variable = || self.reader.environment.get(name).map(|text| scalar(text));
        match earlier.cloned().or_else(variable) {
            Some(value) if depth + nesting_depth(&value) > DEPTH_MAX => Err(too_deep()),
            Some(value) => self.reader.count_bytes(text(&value).len()).map(|()| value),
            None if name != written => Ok(Value::Null),
            None => Err(format!(
                "`${{{name}}}` is neither an earlier key nor an environment variable"
            )),
        }
    }

    fn quoted(&mut self) -> Result<String, String> {
        if let Some(rest) = self.rest.strip_prefix("\"\"\"") {
            let (block, rest) = rest.split_once("\"\"\"").ok_or("`\"\"\"` is not closed")?;
            self.rest = rest.trim_start_matches('"');
            let block = [block, &rest[..rest.len() - self.rest.len()]].concat();
            return Ok(block.strip_prefix("~\n").map(unindent).unwrap_or(block));
        }
        let (mut text, mut chars) = (String::new(), self.rest[1..].chars());
        loop {
            match chars.next() {
                None | Some('\n') => return Err("a quote is not closed".to_owned()),
                Some('"') => break,
                Some('\\') => match chars.next() {
                    Some(same @ ('"' | '\\' | '/')) => text.push(same),
                    Some('b') => text.push('\u{8}'),
                    Some('f') => text.push('\u{c}'),
                    Some('n') => text.push('\n'),
                    Some('r') => text.push('\r'),
                    Some('t') => text.push('\t'),
                    Some('u') => {
                        let digits: String = chars.by_ref().take(4).collect();
                        let code = u32::from_str_radix(&digits, 16).ok();
                        text.push(
                            code.and_then(char::from_u32)
                                .ok_or("invalid `\\u` escape")?,
                        );
                    }
                    _ => return Err("invalid escape; write a backslash as `\\\\`".to_owned()),
                },
                Some(other) => text.push(other),
            }
        }
        self.rest = chars.as_str();
        Ok(text)
    }
}

fn too_deep() -> String {
    format!("keys, lists and includes are nested more than {DEPTH_MAX} levels deep")
}

fn nesting_depth(value: &Value) -> usize {
    let members = value.as_object().into_iter().flat_map(Fields::values);
    let children = members.chain(value.as_array().into_iter().flatten());
    children.map(|it| 1 + nesting_depth(it)).max().unwrap_or(0)
}

fn unindent(block: &str) -> String {
    let lines = block.strip_suffix('~').unwrap_or(block).split('\n');
    let spaces = |line: &str| line.len() - line.trim_start_matches(' ').len();
    let filled = lines.clone().filter(|line| !line.trim().is_empty());
    let indent = filled.map(spaces).min().unwrap_or(0);
    let lines = lines.map(|line| &line[spaces(line).min(indent)..]);
    lines.collect::<Vec<_>>().join("\n")
}

/// `value` below the objects that `path` names.
pub(crate) fn nest(path: &[String], value: Value) -> Value {
    let wrap = |value, name: &String| Fields::from_iter([(name.clone(), value)]).into();
    path.iter().rev().fold(value, wrap)
}

/// Lays `over` on top: objects merge, numbered keys merge into a list, `null` changes nothing, and all else replaces.
pub(crate) fn merge(below: &mut Value, over: Value) {
    if let Some(items) = below.as_array_mut()
        && let Some(changes) = over.as_object().and_then(indexed)
    {
        for (number, change) in changes {
            match items.get_mut(number.saturating_sub(1)) {
                Some(item) => merge(item, change.clone()),
                None => items.push(change.clone()),
            }
        }
        return;
    }
    let Value::Object(fields) = over else {
        *below = over;
        return;
    };
    if !below.is_object() {
        *below = json!({});
    }
    for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
        merge(&mut below[name], value);
    }
}
