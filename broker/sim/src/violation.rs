//! Property violations.

use core::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A property that did not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property's name: its file below `property/`.
    pub property: &'static str,
    /// What was seen instead.
    pub text: String,
}

impl Violation {
    /// A violation of `property`.
    pub(crate) const fn new(property: &'static str, text: String) -> Self {
        Self { property, text }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.text)
    }
}

/// The result of a check.
pub(crate) type Checked = Result<(), Violation>;

/// Reports a panic in `run` as a violation.
pub(crate) fn catch_panic<T>(run: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Violation::new(
            "panics",
            text.unwrap_or("a panic").to_owned(),
        ))
    })
}

/// Returns a violation unless `holds`; `text` is evaluated lazily.
pub(crate) fn ensure(
    holds: bool,
    property: &'static str,
    text: impl FnOnce() -> String,
) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(property, text()))
    }
}
