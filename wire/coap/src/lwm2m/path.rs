//! Paths in a device's object tree.

use std::fmt;
use std::str::FromStr;

use super::PayloadError;

/// Up to four ids: object, object instance, resource and resource instance. Displays as `/3/0/1`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    ids: [u16; 4],
    length: u8,
}

impl Path {
    /// The ids, outermost first.
    #[must_use]
    pub fn ids(&self) -> &[u16] {
        self.ids.split_at(self.length.into()).0
    }

    /// The path one level down; `None` below a resource instance.
    #[must_use]
    pub fn child(mut self, id: u16) -> Option<Self> {
        *self.ids.get_mut(usize::from(self.length))? = id;
        self.length += 1;
        Some(self)
    }

    /// The first `depth` ids, or all if there are fewer.
    #[must_use]
    pub fn prefix(self, depth: usize) -> Self {
        let ids = self.ids().iter().take(depth);
        ids.fold(Self::default(), |path, id| path.child(*id).unwrap_or(path))
    }

    /// Whether this is `base` or lies below it.
    #[must_use]
    pub fn starts_with(self, base: Self) -> bool {
        self.ids().starts_with(base.ids())
    }
}

impl FromStr for Path {
    type Err = PayloadError;

    /// Slashes at the beginning and the end are optional.
    fn from_str(text: &str) -> Result<Self, PayloadError> {
        let mut segments = text.trim_start_matches('/').split_terminator('/');
        let path = segments.try_fold(Self::default(), |path, id| path.child(id.parse().ok()?));
        path.ok_or_else(|| PayloadError::Path(text.chars().take(64).collect()))
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.length == 0 {
            return f.write_str("/");
        }
        self.ids().iter().try_for_each(|id| write!(f, "/{id}"))
    }
}
