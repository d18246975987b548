//! Classifies a client's input by its fixed headers.

/// What one read contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputKind {
    /// Only PUBACK, PUBREC, PUBREL and PUBCOMP.
    Acknowledgements,
    /// Those, with exactly one PUBREC, as in lockstep. Many clients pass a message to their application only at the PUBREL that answers it.
    Receipt,
    /// The first other packet is PUBLISH or PINGREQ.
    Traffic,
    /// Anything else.
    Other,
}

impl InputKind {
    /// `bytes` must begin with a packet. They are not validated.
    pub(crate) fn of(mut bytes: &[u8]) -> Self {
        let mut receipts = 0;
        loop {
            receipts += usize::from(bytes.first() == Some(&0x50));
            bytes = match bytes {
                [] if receipts == 1 => return Self::Receipt,
                [] => return Self::Acknowledgements,
                [0x40..=0x7F, length @ ..0x80, rest @ ..] => {
                    rest.get(usize::from(*length)..).unwrap_or_default()
                }
                [0x30..=0x3F | 0xC0, ..] => return Self::Traffic,
                _ => return Self::Other,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::InputKind;

    #[test]
    fn a_request_behind_acknowledgements_counts() {
        let cases: [(&[u8], _); 7] = [
            (&[0x50, 2, 0, 1, 0x50, 2, 0, 2], InputKind::Acknowledgements),
            (
                &[0x40, 2, 0, 1, 0x62, 3, 0, 0x30, 0],
                InputKind::Acknowledgements,
            ),
            (&[0x70, 2, 0, 1, 0x50, 2, 0], InputKind::Receipt),
            (&[0x40, 2, 0, 1, 0x32, 200], InputKind::Traffic),
            (&[0xC0, 0], InputKind::Traffic),
            (&[0x50, 2, 0, 1, 0x82], InputKind::Other),
            (&[0x40, 0x80], InputKind::Other),
        ];
        for (bytes, kind) in cases {
            assert_eq!(InputKind::of(bytes), kind, "{bytes:?}");
        }
    }
}
