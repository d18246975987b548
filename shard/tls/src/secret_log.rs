//! The TLS key log, with which tools such as Wireshark decrypt captured traffic.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use rustls::KeyLog;
use zeroize::Zeroizing;

use crate::limits::SECRETS_MAX;

/// A lock-free list of key log lines, to which any thread may append.
#[derive(Default)]
pub(crate) struct SecretLog(ArcSwapOption<Line>);

struct Line {
    text: Zeroizing<String>,
    /// The number of earlier lines.
    count: usize,
    earlier: Option<Arc<Self>>,
}

impl SecretLog {
    pub(crate) fn append(&self, line: &str) {
        self.0.rcu(|last| {
            let count = last.as_ref().map_or(0, |last| last.count + 1);
            if count >= SECRETS_MAX {
                return last.clone();
            }
            Some(Arc::new(Line {
                text: Zeroizing::new(line.to_owned()),
                count,
                earlier: last.clone(),
            }))
        });
    }

    /// Removes and returns all lines, oldest first.
    pub(crate) fn take(&self) -> Vec<Zeroizing<String>> {
        let mut lines = Vec::new();
        let mut last = self.0.swap(None);
        while let Some(line) = last.take() {
            lines.push(line.text.clone());
            last.clone_from(&line.earlier);
        }
        lines.reverse();
        lines
    }
}

/// Frees the list iteratively, because a recursive drop could overflow the stack.
impl Drop for SecretLog {
    fn drop(&mut self) {
        self.take();
    }
}

impl fmt::Debug for SecretLog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SecretLog")
    }
}

impl KeyLog for SecretLog {
    fn log(&self, label: &str, client_random: &[u8], secret: &[u8]) {
        let mut line = Zeroizing::new(String::with_capacity(256));
        line.push_str(label);
        for bytes in [client_random, secret] {
            line.push(' ');
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            let digits = digits.filter_map(|digit| char::from_digit(digit.into(), 16));
            line.extend(digits);
        }
        self.append(&line);
    }
}

/// Passes each secret to both the key log and another receiver.
#[derive(Debug)]
pub(crate) struct KeyLogTee {
    pub(crate) other: Arc<dyn KeyLog>,
    pub(crate) log: Arc<SecretLog>,
}

impl KeyLog for KeyLogTee {
    fn log(&self, label: &str, client_random: &[u8], secret: &[u8]) {
        self.other.log(label, client_random, secret);
        self.log.log(label, client_random, secret);
    }
}
