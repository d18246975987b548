//! `skein acl`: manages ACL rules, and translates those of other brokers.

mod running;

use std::io::{self, Read, Write};

use broker_access::{Translation, rules_of_emqx, rules_of_mosquitto};

use crate::broker::{outcome, require_local};
use crate::{Outcome, RulesCommand, RulesOrigin};

/// Bytes of another broker's ACL file. More: refused.
const INPUT_BYTES_MAX: usize = 128 << 20;

/// Runs `skein acl`.
///
/// # Errors
///
/// If an I/O stream fails, or the input is not text.
pub fn rules(
    command: &RulesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut impl Read,
    out: &mut impl Write,
    stderr: &mut impl Write,
) -> io::Result<Outcome> {
    let RulesCommand::Import {
        from: Some(from),
        broker,
        ..
    } = command
    else {
        return outcome(running::rules(command, environment, out, stderr), stderr);
    };
    if let Err(error) = require_local(&broker.api, "--from only translates; import its output") {
        return outcome(Err(error), stderr);
    }
    let text = broker_config::text_of(input, INPUT_BYTES_MAX)
        .map_err(|error| io::Error::new(error.kind(), format!("standard input: {error}")))?;
    let translated = match from {
        RulesOrigin::Emqx => rules_of_emqx(&text),
        RulesOrigin::Mosquitto => rules_of_mosquitto(&text),
    };
    match translated {
        Ok(Translation { rules, warnings }) => {
            for warning in warnings {
                writeln!(stderr, "skein: warning: {warning}")?;
            }
            if rules.is_empty() && !text.trim().is_empty() {
                writeln!(stderr, "skein: no rules found in standard input")?;
                return Ok(Outcome::Refused);
            }
            out.write_all(rules.as_bytes())?;
            Ok(Outcome::Done)
        }
        Err(errors) => {
            for error in errors {
                writeln!(stderr, "skein: {error}")?;
            }
            Ok(Outcome::Refused)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerArguments;

    #[test]
    fn translation_prints_rules_and_diagnostics() {
        let command = RulesCommand::Import {
            encoding: None,
            file: None,
            from: Some(RulesOrigin::Mosquitto),
            dry_run: false,
            broker: BrokerArguments::default(),
        };
        for (text, outcome, written, diagnostics) in [
            (
                "\u{feff}# ours\rpattern read a/%u\r",
                Outcome::Done,
                "allow all subscribe a/${username}\n",
                "skein: warning: line 2: a subscription wider than this topic (such as `#`) is refused, \
                 where Mosquitto accepts it and delivers the permitted messages\n",
            ),
            (
                "user bob",
                Outcome::Refused,
                "",
                "skein: no rules found in standard input\n",
            ),
            (
                "hello",
                Outcome::Refused,
                "",
                "skein: line 1: `hello` is neither `user`, `topic` nor `pattern`\n",
            ),
        ] {
            let (mut out, mut stderr) = (Vec::new(), Vec::new());
            let ended = rules(&command, [], &mut text.as_bytes(), &mut out, &mut stderr);
            assert_eq!(ended.expect("in-memory I/O"), outcome);
            assert_eq!(out, written.as_bytes());
            assert_eq!(stderr, diagnostics.as_bytes());
        }
    }
}
