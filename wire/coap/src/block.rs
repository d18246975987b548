//! The value of the Block1 and Block2 options, RFC 7959 section 2.2.

/// One block of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    number: u32,
    /// Whether more blocks follow.
    pub more: bool,
    exponent: u8,
}

impl Block {
    /// The block that holds `offset`, in the largest block size up to `size_max`, from 16 to 1024.
    ///
    /// Block numbers have 20 bits, so `offset` must be below 16 MiB.
    #[must_use]
    pub fn at(offset: usize, size_max: usize) -> Self {
        let exponent = (0..=6)
            .rfind(|exponent| 16 << exponent <= size_max)
            .unwrap_or(0);
        let number = u32::try_from(offset >> (exponent + 4)).unwrap_or(u32::MAX) & 0xf_ffff;
        Self {
            number,
            more: false,
            exponent,
        }
    }

    /// Decodes an option value; `None` if it has more than 24 bits or the reserved size.
    #[must_use]
    pub fn from_value(value: u32) -> Option<Self> {
        let exponent = (value & 7) as u8;
        (exponent < 7 && value < 1 << 24).then_some(Self {
            number: value >> 4,
            more: value & 8 != 0,
            exponent,
        })
    }

    /// The option value.
    #[must_use]
    pub fn value(self) -> u32 {
        (self.number << 4) | (u32::from(self.more) << 3) | u32::from(self.exponent)
    }

    /// The block size in bytes.
    #[must_use]
    pub const fn size(self) -> usize {
        16 << self.exponent
    }

    /// Where the block begins in the body.
    #[must_use]
    pub const fn offset(self) -> usize {
        self.number as usize * self.size()
    }

    /// This block of `body`, with [`Self::more`] set if further blocks follow; `None` if it lies past the end.
    #[must_use]
    pub fn cut(self, body: &[u8]) -> Option<(Self, &[u8])> {
        let rest = body
            .get(self.offset()..)
            .filter(|rest| !rest.is_empty() || self.number == 0)?;
        let more = rest.len() > self.size();
        Some((
            Self { more, ..self },
            rest.get(..self.size()).unwrap_or(rest),
        ))
    }
}
