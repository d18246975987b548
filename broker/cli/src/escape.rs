//! Escapes untrusted text, so that it cannot inject terminal control sequences.

use std::io::{self, Write};
use std::mem;

use crate::{
    Command, DevicesCommand, OperateCommand, RetainedCommand, RulesCommand, TraceCommand,
    UsersCommand,
};

/// A writer that shows control and bidirectional formatting characters as `\u001b`, which leaves
/// JSON valid and its value unchanged, and bytes that are not UTF-8 as `\xff`. Line ends and tabs pass.
#[derive(Debug)]
pub struct Escaped<W> {
    out: W,
    is_enabled: bool,
    /// The first bytes of a character whose rest has not been written yet: three at most.
    partial: Vec<u8>,
}

impl<W: Write> Escaped<W> {
    /// Escapes everything that is written to `out`.
    pub const fn new(out: W) -> Self {
        Self {
            out,
            is_enabled: true,
            partial: Vec::new(),
        }
    }

    /// The standard output of `command`. A payload, a trace or an export is escaped only on a
    /// terminal, so that a file or a pipe gets its exact bytes.
    pub fn for_command(out: W, command: &Command, is_terminal: bool) -> Self {
        let is_data = matches!(
            command,
            Command::Acl(RulesCommand::Export { .. } | RulesCommand::Import { .. })
                | Command::Config(_)
                | Command::Describe(_)
                | Command::Devices(DevicesCommand::Enrol(_))
                | Command::Operate(OperateCommand::Trace(TraceCommand::Show { .. }))
                | Command::Request(_)
                | Command::Retained(RetainedCommand::Show { .. })
                | Command::Subscribe(_)
                | Command::Users(
                    UsersCommand::Export { .. }
                        | UsersCommand::Generate { .. }
                        | UsersCommand::Hash { .. }
                )
        );
        // It sends escape sequences itself, and its widgets drop those in the text.
        let is_full_screen =
            matches!(command, Command::Operate(OperateCommand::Top(top)) if !top.once);
        Self {
            is_enabled: !is_full_screen && (is_terminal || !is_data),
            ..Self::new(out)
        }
    }

    fn write_text(&mut self, text: &str) -> io::Result<()> {
        let mut start = 0;
        for (at, found) in text.match_indices(is_unsafe) {
            if !text[at..].starts_with("\r\n") {
                self.out.write_all(&text.as_bytes()[start..at])?;
                for unit in found.encode_utf16() {
                    write!(self.out, "\\u{unit:04x}")?;
                }
                start = at + found.len();
            }
        }
        self.out.write_all(&text.as_bytes()[start..])
    }

    fn write_partial(&mut self) -> io::Result<()> {
        let partial = mem::take(&mut self.partial);
        write!(self.out, "{}", partial.escape_ascii())
    }
}

impl<W: Write> Write for Escaped<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_enabled {
            return self.out.write(bytes);
        }
        let mut all = mem::take(&mut self.partial);
        all.extend_from_slice(bytes);
        for chunk in all.utf8_chunks() {
            self.write_partial()?;
            self.write_text(chunk.valid())?;
            self.partial = chunk.invalid().to_vec();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_partial()?;
        self.out.flush()
    }
}

/// A client ID, user name or topic that stays on its line and in its column.
pub(crate) fn one_line(text: &str) -> String {
    let text = text.replace('\n', "\\n").replace('\r', "\\r");
    text.replace('\t', "\\t")
}

/// Whether a terminal may act on the character, or reorder the text around it.
fn is_unsafe(character: char) -> bool {
    let is_bidirectional = matches!(
        character,
        '\u{061C}' | '\u{200E}' | '\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}'
    );
    is_bidirectional || (character.is_control() && !matches!(character, '\n' | '\t'))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::Cli;

    fn escaped(bytes: &[u8], piece: usize) -> String {
        let mut out = Escaped::new(Vec::new());
        for piece in bytes.chunks(piece) {
            out.write_all(piece).unwrap();
        }
        out.flush().unwrap();
        String::from_utf8(out.out).unwrap()
    }

    #[test]
    fn controls_and_invalid_bytes_are_shown_however_the_writes_are_cut() {
        let bytes = [
            "a\x1b[2J\u{9b}\u{202e}\r\x7f\tzoë🧶\n".as_bytes(),
            b"\x9b!\xe2\x80",
        ]
        .concat();
        let expected = "a\\u001b[2J\\u009b\\u202e\\u000d\\u007f\tzoë🧶\n\\x9b!\\xe2\\x80";
        for piece in 1..=bytes.len() {
            assert_eq!(escaped(&bytes, piece), expected, "{piece}");
        }
        assert_eq!(escaped(b"a\r\n", 3), "a\r\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({"clientid": "a\\\u{202e}\u{9b}\x1b"});
        let shown = escaped(value.to_string().as_bytes(), 64);
        assert!(shown.is_ascii(), "{shown}");
        assert_eq!(shown.parse::<serde_json::Value>().unwrap(), value);
    }

    #[test]
    fn data_reaches_a_pipe_unchanged() {
        for (line, on_terminal, on_pipe) in [
            ("skein clients list", true, true),
            ("skein retained show a", true, false),
            ("skein top --once", true, true),
            ("skein top", false, false),
        ] {
            let command = Cli::parse_from(line.split(' ')).into_command();
            let is_enabled = |tty| Escaped::for_command(io::sink(), &command, tty).is_enabled;
            assert_eq!(
                [true, false].map(is_enabled),
                [on_terminal, on_pipe],
                "{line}"
            );
        }
    }
}
