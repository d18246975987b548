//! Durations and sizes as configuration values.

use super::{ByteCount, Interval, Value};
use crate::node::Scalar;

/// Parts of the names of durations that need a unit, because reading seconds as milliseconds could lose data.
const UNIT_REQUIRED: [&str; 4] = ["expir", "lifetime", "recover_after", "retention"];

/// Whether the field `name` is a duration that needs a unit, and `scalar` is a nonzero number without one.
pub(crate) fn lacks_required_unit<T: Value>(name: &str, scalar: &Scalar) -> bool {
    UNIT_REQUIRED.iter().any(|&part| name.contains(part))
        && T::kind().starts_with(Interval::SYNTAX)
        && Interval::from_setting(&scalar.raw) != scalar.raw.parse::<Interval>().ok()
}

impl Value for Interval {
    fn kind() -> String {
        Self::SYNTAX.to_owned()
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        Self::from_setting(&scalar.raw)
    }
}

impl Value for ByteCount {
    fn kind() -> String {
        "a number of bytes (`B`, `KB`, `MB`, `GB`; 1KB is 1024 bytes), such as `1MB`".to_owned()
    }

    fn parse(scalar: &Scalar) -> Option<Self> {
        // Small enough to be exact as a JSON number.
        Self::from_setting(&scalar.raw).filter(|count| count.0 < 1 << 53)
    }
}
