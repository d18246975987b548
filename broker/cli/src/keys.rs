//! `skein keys`: lines for the file that `api.key_file` names.

use std::io::{self, Write};

use broker_api::KeyLine;

use crate::{KeysCommand, Outcome};

/// Runs `skein keys`: prints the key file line to `out`, and the secret, which is derived from
/// `random` and never stored, to `errors`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn keys(
    command: &KeysCommand,
    random: [u8; 32],
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let KeysCommand::Make {
        name,
        role,
        scopes,
        tenant,
        until,
    } = command;
    let rights = ((*role).into(), scopes.iter().copied().collect());
    let made = KeyLine::new(name, rights, until.as_deref(), random);
    match made.and_then(|(line, secret)| Ok((line.with_tenant(tenant.as_deref())?, secret))) {
        Ok((line, secret)) => {
            writeln!(out, "{line}")?;
            writeln!(errors, "The secret, which is shown only now: {secret}")?;
            Ok(Outcome::Done)
        }
        Err(problem) => {
            writeln!(errors, "skein: {problem}")?;
            Ok(Outcome::Refused)
        }
    }
}

#[cfg(test)]
mod tests {
    use broker_api::{Keys, Scope};

    use super::*;
    use crate::KeyRole;

    #[test]
    fn the_key_line_parses_and_omits_the_secret() {
        let make = |name: &str, scopes: &[Scope], until: Option<&str>| {
            let command = KeysCommand::Make {
                name: name.to_owned(),
                role: KeyRole::Viewer,
                scopes: scopes.to_vec(),
                tenant: None,
                until: until.map(str::to_owned),
            };
            let (mut out, mut errors) = (Vec::new(), Vec::new());
            let outcome = keys(&command, [7; 32], &mut out, &mut errors);
            let text = |bytes| String::from_utf8(bytes).expect("text");
            (outcome.expect("memory"), text(out), text(errors))
        };
        let (outcome, line, stderr) = make("ada", &[], None);
        assert_eq!(outcome, Outcome::Done);
        assert_eq!(Keys::parse(&line).expect("valid").len(), 1);
        let secret = stderr.trim_end().rsplit(' ').next().expect("a word");
        assert!(
            secret.len() > 40 && !line.contains(secret),
            "{line}{stderr}"
        );
        let (_, line, _) = make("ada", &[Scope::Publish, Scope::Audit], None);
        assert!(line.ends_with(":viewer:audit,publish\n"), "{line}");
        for (name, until) in [("a:b", None), ("ada", Some("soon"))] {
            let (outcome, line, stderr) = make(name, &[], until);
            assert_eq!((outcome, &*line), (Outcome::Refused, ""), "{stderr}");
        }
    }
}
