//! The guard against variants without a sample.

/// Asserts that each pattern matches one of the values. It does not compile unless the patterns are exhaustive.
///
/// Variants that nodes do not exchange follow `=> except`.
#[macro_export]
macro_rules! assert_every_variant {
    ($values:expr, $($variant:pat),+ $(,)? $(=> except $unsent:pat)?) => {{
        let mut missing = vec![$(stringify!($variant)),+];
        for value in $values {
            let found = match value {
                $($variant => stringify!($variant),)+
                $($unsent => "",)?
            };
            missing.retain(|variant| *variant != found);
        }
        assert!(missing.is_empty(), "no sample of {missing:?}");
    }};
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "no sample of [\"None\"]")]
    fn a_variant_without_a_sample_fails() {
        assert_every_variant!([Some(1), Some(2)], Some(_), None);
    }
}
