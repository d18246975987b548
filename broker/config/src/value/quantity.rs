//! Durations and sizes as configuration values.

use super::{ByteCount, Interval, Value};
use crate::node::Scalar;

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
