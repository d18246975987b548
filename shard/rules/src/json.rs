//! JSON: one validating pass builds an index, and values are decoded only on demand.
//!
//! The pass covers the whole text. Stopping at the wanted key would accept a truncated payload,
//! and would miss a later duplicate of the key, which is the one that counts.

mod document;
mod scan;
mod search;
mod write;

use core::cell::{OnceCell, RefCell};

pub(crate) use document::Node;
use scan::{Span, scan};
pub(crate) use write::{to_lossy_json, write_json, write_text};

use crate::JsonError;
use crate::context::Context;
use crate::error::Result;
use crate::limits::{JSON_BYTES_MAX, RETAINED_BYTES_MAX};

/// Scanning a byte costs about as much as reading this many.
const SCAN_COST: usize = 2;

/// The index of the current payload, and the buffer for the next scan.
#[derive(Debug, Default)]
pub(crate) struct Indexes {
    payload: OnceCell<(Vec<Span>, Result<(), JsonError>)>,
    spare_for_payload: RefCell<Vec<Span>>,
    other: RefCell<Vec<Span>>,
}

impl Indexes {
    /// Forgets the payload.
    pub(crate) fn reset(&mut self) {
        if let Some((spans, _)) = self.payload.take() {
            *self.spare_for_payload.get_mut() = spans;
        }
        for spans in [self.spare_for_payload.get_mut(), self.other.get_mut()] {
            if spans.capacity() * size_of::<Span>() > RETAINED_BYTES_MAX {
                *spans = Vec::new();
            }
        }
    }
}

/// The root of the JSON document in `text`.
///
/// The payload is scanned once for all rules. That scan is charged to none of them, so the result
/// of a rule does not depend on which rules ran before it.
pub(crate) fn parse<'a>(cx: &Context<'a>, text: &'a [u8]) -> Result<Node<'a>> {
    if text.len() > JSON_BYTES_MAX {
        return Err(JsonError::TooLarge.into());
    }
    let indexes = cx.indexes;
    let payload = cx.event.payload();
    if payload.is_some_and(|payload| core::ptr::eq(payload, text)) {
        let (spans, result) = indexes.payload.get_or_init(|| {
            let mut spans = indexes.spare_for_payload.take();
            let result = scan(text, &mut spans);
            (spans, result)
        });
        (*result)?;
        return Ok(Node::root(text, spans));
    }
    cx.read(SCAN_COST * text.len())?;
    let mut spans = indexes.other.borrow_mut();
    scan(text, &mut spans)?;
    Ok(Node::root(text, cx.copy(&spans)?))
}

/// `text` for a strict parser: encoded again if it uses an extension that only [`parse`] accepts,
/// otherwise unchanged.
pub(crate) fn standardized<'a>(cx: &Context<'a>, text: &'a [u8]) -> Result<&'a [u8]> {
    match parse(cx, text) {
        Ok(node) if node.is_lenient() => cx.to_json(&node.decode(cx)?),
        Ok(_) | Err(_) => Ok(text),
    }
}
