//! Finds and decodes values in scanned JSON.

use super::scan::{Shape, Span, unescape};
use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::value::{Entry, into_map};
use crate::{JsonError, Value};

/// Passing a member or an element costs about as much as reading this many bytes.
const SKIP_COST: usize = 2;

/// A value in a scanned document, not decoded yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Node<'a> {
    /// The whole document.
    text: &'a [u8],
    /// The value's own span, then those of its content.
    spans: &'a [Span],
}

impl<'a> Node<'a> {
    pub(super) const fn root(text: &'a [u8], spans: &'a [Span]) -> Self {
        Self { text, spans }
    }

    pub(crate) fn is_container(self) -> bool {
        matches!(self.shape(), Shape::Array | Shape::Object)
    }

    /// Whether the document has what only this scanner accepts: `nan`, `inf` or a trailing NUL.
    pub(super) fn is_lenient(self) -> bool {
        let is_not_finite = |span: &Span| {
            span.shape == Shape::Null && !self.text[span.start as usize..].starts_with(b"null")
        };
        self.text.ends_with(&[0]) || self.spans.iter().any(is_not_finite)
    }

    /// The value of the last member called `key`, if this is an object.
    pub(crate) fn member(self, cx: &Context<'a>, key: &[u8]) -> Result<Option<Self>> {
        if self.shape() != Shape::Object {
            return Ok(None);
        }
        let (mut rest, mut found, mut cost) = (&self.spans[1..], None, 0);
        while let [name, value, ..] = rest {
            cost += SKIP_COST;
            let is_escaped = name.shape == Shape::EscapedString;
            if is_escaped || (name.end - name.start) as usize == key.len() {
                cost += key.len() / 8;
                let name = Self {
                    spans: rest,
                    ..self
                }
                .string(cx)?;
                // Most keys differ in the first byte, which saves the call of `memcmp`.
                if name.first() == key.first() && name == key {
                    found = Some(rest);
                }
            }
            rest = &rest[1 + value.size as usize..];
        }
        cx.read(cost)?;
        Ok(found.map(|spans| Self { spans, ..self }.child(1)))
    }

    /// The element at the position that `position` computes from the length, if this is an array.
    pub(crate) fn element(
        self,
        cx: &Context<'a>,
        position: impl FnOnce(usize) -> Option<usize>,
    ) -> Result<Option<Self>> {
        if self.shape() != Shape::Array {
            return Ok(None);
        }
        let length = self.children().count();
        cx.read(SKIP_COST * length)?;
        Ok(position(length).and_then(|at| self.children().nth(at)))
    }

    /// The value with everything in it.
    pub(crate) fn decode(self, cx: &Context<'a>) -> Result<Value<'a>> {
        cx.step(self.spans.len() / 2)?;
        cx.read(self.source().len())?;
        self.build(cx)
    }

    fn build(self, cx: &Context<'a>) -> Result<Value<'a>> {
        Ok(match self.shape() {
            Shape::Null => Value::Null,
            Shape::False => Value::Bool(false),
            Shape::True => Value::Bool(true),
            Shape::Number => Value::parse_number(self.source()).ok_or(JsonError::Range)?,
            Shape::String | Shape::EscapedString => Value::String(self.string(cx)?),
            Shape::Array => {
                let items = cx.allocate(self.children().count())?;
                for (item, child) in items.iter_mut().zip(self.children()) {
                    *item = child.build(cx)?;
                }
                Value::Array(items)
            }
            Shape::Object => {
                let entries = cx.allocate::<Entry<'a>>(self.children().count() / 2)?;
                for (at, child) in self.children().enumerate() {
                    if at % 2 == 0 {
                        entries[at / 2].0 = child.string(cx)?;
                    } else {
                        entries[at / 2].1 = child.build(cx)?;
                    }
                }
                into_map(entries)
            }
        })
    }

    fn string(self, cx: &Context<'a>) -> Result<&'a [u8]> {
        match self.shape() {
            Shape::String => Ok(self.source()),
            _ => unescaped(cx, self.source()),
        }
    }

    fn shape(self) -> Shape {
        self.spans[0].shape
    }

    fn source(self) -> &'a [u8] {
        &self.text[self.spans[0].start as usize..self.spans[0].end as usize]
    }

    fn child(self, at: usize) -> Self {
        let spans = &self.spans[at..][..self.spans[at].size as usize];
        Self { spans, ..self }
    }

    /// The elements of an array, or the keys and values of an object in turn.
    fn children(self) -> impl Iterator<Item = Self> {
        let mut at = 1;
        core::iter::from_fn(move || {
            let child = (at < self.spans.len()).then(|| self.child(at))?;
            at += child.spans.len();
            Some(child)
        })
    }
}

fn unescaped<'a>(cx: &Context<'a>, mut rest: &[u8]) -> Result<&'a [u8]> {
    let mut text = Buffer::new(cx);
    while let Some(at) = memchr::memchr(b'\\', rest) {
        let (character, length) = unescape(&rest[at..]).expect("the scan checked each escape");
        text.extend(&rest[..at])?;
        text.push_char(character)?;
        rest = &rest[at + length..];
    }
    text.extend(rest)?;
    Ok(text.finish())
}
