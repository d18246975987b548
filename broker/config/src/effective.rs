//! Effective values.

use crate::changes::segments;
use crate::decoder::Decoder;
use crate::document::parse_value;
use crate::environment::{merged, wrap};
use crate::field::Section as _;
use crate::{Config, Origin};

/// A key with its effective value and origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    /// The key as an operator writes it: `listeners.tcp.default.bind`.
    pub path: String,
    /// The value as HOCON.
    pub text: String,
    /// Where the value was set.
    pub origin: Origin,
}

impl Effective {
    /// The values that these keys and HOCON texts set, masked as those of a loaded configuration are. Invalid ones are left out.
    #[must_use]
    pub fn set_by<'a>(changes: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<Self> {
        let origin = Origin::Change {
            by: "".into(),
            at: "".into(),
        };
        let nodes = changes
            .filter_map(|(key, text)| wrap(segments(key)?, parse_value(text, &origin).ok()?).ok());
        let mut decoder = Decoder::new(Vec::new);
        let fields = decoder.fields(merged(nodes.map(Ok)).ok());
        Config::read(fields, &mut decoder);
        decoder.values.retain(|value| value.origin == origin);
        decoder.values
    }
}
