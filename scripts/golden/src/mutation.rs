//! Seeded inputs for decoders.

use std::fs;
use std::panic::catch_unwind;
use std::path::Path;

use rand::distr::uniform::SampleUniform;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::Samples;

const MUTATED_INPUTS: usize = 2_000;
const RANDOM_INPUTS: usize = 200;

/// The memory that a target may use for each byte of input. It holds several decoded and encoded copies.
const BYTES_PER_INPUT_BYTE: u64 = 64;

/// The memory that a target may use for any input.
const FIXED_BYTES: u64 = 32 << 10;

/// A seeded random number generator.
#[derive(Debug)]
pub struct Random(Pcg64Mcg);

impl Random {
    /// The same seed gives the same numbers.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Pcg64Mcg::seed_from_u64(seed))
    }

    /// Any 64 bits.
    pub fn draw(&mut self) -> u64 {
        self.0.random()
    }

    /// Any byte.
    pub fn byte(&mut self) -> u8 {
        self.0.random()
    }

    /// A number below `bound`, which must not be zero.
    pub fn below<T: SampleUniform + PartialOrd + Default>(&mut self, bound: T) -> T {
        self.0.random_range(T::default()..bound)
    }

    fn mutate(&mut self, bytes: &mut Vec<u8>, other: &[u8]) {
        let start = self.below(bytes.len() + 1);
        let end = bytes.len().min(start + (1 << self.below(4)));
        match self.below(8) {
            0 => bytes[start..end].fill(0),
            1 => bytes[start..end].fill(u8::MAX),
            2 => drop(bytes.drain(start..end)),
            3 => bytes.insert(start, self.byte()),
            4 => {
                bytes.truncate(start);
                bytes.extend(&other[self.below(other.len() + 1)..]);
            }
            _ => bytes[start..end].fill_with(|| self.byte()),
        }
    }
}

/// Runs the fuzz target `name` of the crate in `folder` on its corpus, on every prefix of its samples, on mutations of
/// both and on random bytes. `target` returns its peak of allocated bytes. The seed is `PROPTEST_RNG_SEED`.
///
/// # Panics
///
/// If the target panics, or allocates out of proportion to its input.
pub fn check_decoder(folder: &str, name: &str, target: fn(&[u8]) -> u64) {
    let seed = std::env::var("PROPTEST_RNG_SEED");
    let seed = seed.map_or(1, |it| it.parse().expect("the seed is a number"));
    let mut inputs = Samples::open(folder, name).into_bytes();
    assert!(!inputs.is_empty(), "{name} has no samples");
    for sample in &inputs {
        (0..sample.len()).for_each(|end| check(target, &sample[..end], seed));
    }
    let corpus = fs::read_dir(Path::new(folder).join("fuzz/corpus").join(name));
    for file in corpus.expect("the target has a corpus") {
        inputs.push(
            file.and_then(|it| fs::read(it.path()))
                .expect("the corpus is readable"),
        );
    }
    inputs.sort();
    for input in &inputs {
        check(target, input, seed);
    }
    let mut random = Random::new(seed);
    for _ in 0..MUTATED_INPUTS {
        let mut input = inputs[random.below(inputs.len())].clone();
        for _ in 0..=random.below(3) {
            let other = &inputs[random.below(inputs.len())];
            random.mutate(&mut input, other);
        }
        check(target, &input, seed);
    }
    for length in 0..RANDOM_INPUTS {
        let input: Vec<_> = (0..length).map(|_| random.byte()).collect();
        check(target, &input, seed);
    }
}

fn check(target: fn(&[u8]) -> u64, input: &[u8], seed: u64) {
    let allocated = catch_unwind(|| target(input));
    assert!(allocated.is_ok(), "seed {seed}: a panic for {input:02x?}");
    let allocated = allocated.unwrap_or_default();
    assert!(
        allocated <= FIXED_BYTES + BYTES_PER_INPUT_BYTE * input.len() as u64,
        "seed {seed}: {allocated} bytes allocated for {input:02x?}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "seed 7: a panic for [01]")]
    fn a_decoder_that_reads_past_the_end_fails() {
        check(|input| input[1].into(), &[1], 7);
    }

    #[test]
    #[should_panic(expected = "65280 bytes allocated")]
    fn a_decoder_that_trusts_a_length_fails() {
        check(|input| u64::from(input[0]) << 8, &[255], 7);
    }
}
