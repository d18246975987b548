//! Moving a plugin or an ExHook server in its list.

use serde::Deserialize;
use utoipa::ToSchema;

use crate::request::{Audited, Problem};

/// A place in the order of calls
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = HookPosition)]
pub(crate) struct Position {
    /// `front`, `rear`, `before:NAME` or `after:NAME`
    position: String,
}

impl Audited for Position {}

impl Position {
    /// Moves the item at `index` to this position.
    pub(crate) fn apply<T>(
        &self,
        items: &mut Vec<T>,
        index: usize,
        has_name: impl Fn(&T, &str) -> bool,
    ) -> Result<(), Problem> {
        let item = items.remove(index);
        let find = |name| {
            let found = items.iter().position(|item| has_name(item, name));
            found.ok_or_else(|| Problem::bad_request(format!("no other is called `{name}`")))
        };
        let index = match (self.position.as_str(), self.position.split_once(':')) {
            ("front", _) => 0,
            ("rear", _) => items.len(),
            (_, Some(("before", name))) => find(name)?,
            (_, Some(("after", name))) => find(name)? + 1,
            _ => {
                let why = "position: expected `front`, `rear`, `before:NAME` or `after:NAME`";
                return Err(Problem::bad_request(why));
            }
        };
        items.insert(index, item);
        Ok(())
    }
}
