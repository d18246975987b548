//! Where each of EMQX's settings was written, for error messages.

use serde_json::Value;

use crate::MigrationError;

/// A file or a variable, and its settings.
pub(super) struct Layer {
    pub(super) name: String,
    /// A higher precedence overrides a lower one.
    pub(super) precedence: u8,
    pub(super) settings: Value,
}

/// All layers, of which later ones override earlier ones.
pub(super) struct Origins(pub(super) Vec<Layer>);

impl Origins {
    /// The file or variable that sets `key`, or else most of the path to it.
    pub(super) fn of(&self, key: &str) -> Option<&str> {
        let depth = |layer: &Layer| descend(&layer.settings, key).count();
        let layer = self.0.iter().max_by_key(|layer| depth(layer))?;
        (depth(layer) >= parts(key).count().min(2)).then_some(&layer.name)
    }

    /// Adds its origin to each error about a setting.
    pub(super) fn annotate(&self, mut failure: MigrationError) -> MigrationError {
        for error in &mut failure.errors {
            if let Some(origin) = self.of(&error.subject) {
                error.message.extend([" (set in ", origin, ")"]);
            }
        }
        failure
    }
}

/// The value of a key as messages write it, such as `authentication[0].from`.
pub(super) fn value_at<'a>(settings: &'a Value, key: &str) -> Option<&'a Value> {
    descend(settings, key).nth(parts(key).count() - 1)
}

fn parts(key: &str) -> impl Iterator<Item = &str> {
    key.split(['.', '['])
}

/// The values on the path to `key`, as far as they exist.
fn descend<'a>(settings: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    parts(key).scan(settings, |place, part| {
        let parent: &'a Value = place;
        let index = part
            .strip_suffix(']')
            .and_then(|it| it.parse::<usize>().ok());
        *place = match index {
            None => parent.get(part)?,
            Some(index) if parent.is_array() => parent.get(index)?,
            // A list may be an object with the keys 1, 2 and so on, or its only item.
            Some(index) => {
                let numbered = parent.get(index.saturating_add(1).to_string());
                numbered.or((index == 0).then_some(parent))?
            }
        };
        Some(*place)
    })
}
