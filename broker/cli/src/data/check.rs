//! `skein data check --data-dir FOLDER`.

use std::io::Write;

use serde_json::json;
use store_model::{Family, Finding};
use store_rocks::{Checked, Options, check};

use super::{CliError, REPAIR, records_json, write_records};
use crate::{DataFolder, Outcome};

/// Checks the store, and prints record counts and findings.
pub(super) fn data_check(folder: &DataFolder, out: &mut dyn Write) -> Result<Outcome, CliError> {
    let store = folder.store();
    let mut checked =
        check(&store, Options::default()).map_err(|error| CliError::with_sources(&error))?;
    checked.damaged_files.extend(folder.state_damage()?);
    if folder.json {
        writeln!(out, "{:#}", checked_json(&checked))?;
    } else {
        write_lines(&checked, out)?;
        let folder = store.display();
        match finding_count(&checked) {
            0 => writeln!(out, "{folder}: sound")?,
            count => writeln!(out, "{folder}: {count} findings")?,
        }
    }
    Ok(if finding_count(&checked) == 0 {
        Outcome::Done
    } else {
        Outcome::Refused
    })
}

fn finding_count(checked: &Checked) -> u64 {
    let records = checked.check.wrong + checked.check.records_of(Family::Quarantine);
    records + checked.damaged_blocks + checked.damaged_files.len() as u64
}

fn checked_json(checked: &Checked) -> serde_json::Value {
    let check = &checked.check;
    let finding = |one: &Finding| {
        let (family, key) = (one.family.name(), hex::encode(&one.key));
        json!({ "family": family, "key": key, "wrong": one.wrong.to_string() })
    };
    json!({
        "sound": finding_count(checked) == 0,
        "sessions": check.sessions,
        "records": records_json(|family| check.records_of(family)),
        "wrong": check.wrong,
        "damaged_blocks": checked.damaged_blocks,
        "damaged_files": checked.damaged_files,
        "findings": check.findings.iter().map(finding).collect::<Vec<_>>(),
        "quarantined": check.quarantined.iter().map(finding).collect::<Vec<_>>(),
    })
}

fn write_lines(checked: &Checked, out: &mut dyn Write) -> Result<(), CliError> {
    let check = &checked.check;
    write_records(|family| check.records_of(family), Family::ALL, out)?;
    writeln!(out, "{} live sessions", check.sessions)?;
    let quarantined = check.records_of(Family::Quarantine);
    for (findings, total, state) in [
        (&check.findings, check.wrong, ""),
        (&check.quarantined, quarantined, " (quarantined)"),
    ] {
        for one in findings {
            let (family, key) = (one.family.name(), hex::encode(&one.key));
            writeln!(out, "{family} {key}{state}: {}", one.wrong)?;
        }
        let more = total - findings.len() as u64;
        if more > 0 {
            writeln!(out, "and {more} more")?;
        }
    }
    if checked.damaged_blocks > 0 {
        let count = checked.damaged_blocks;
        writeln!(out, "{count} reads hit a damaged table block")?;
    }
    for damage in &checked.damaged_files {
        writeln!(out, "{damage}")?;
    }
    if finding_count(checked) > 0 {
        writeln!(out, "{REPAIR}")?;
    }
    Ok(())
}
