//! The baseline: one table for each figure, in one TOML file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use super::figure::{Figure, Kind};
use super::judge::{Judgement, Row};

/// The only supported schema version.
const SCHEMA: u32 = 1;

/// Relative changes up to this are not recorded.
const NEGLIGIBLE: f64 = 0.001;

/// The file's header comment.
const HEADER: &str = "\
# What `perf gate` compares with. The values are written by `perf gate --update`;
# tolerances and limits are yours to change. Instruction counts are those of the
# release below, and change only with `--update --release`.
#
# value:     what was measured when the baseline was taken
# tolerance: how much more passes, as a part of the value
# slack:     how much more passes beside that, in the figure's unit
# limit:     the budget of the design, which no update moves

";

/// The contents of the baseline file.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Baseline {
    schema: u32,
    /// The release whose instructions were counted.
    pub(crate) release: Option<String>,
    /// The compiler that built it for that.
    pub(crate) compiler: Option<String>,
    #[serde(default)]
    pub(crate) figures: BTreeMap<String, Bounds>,
}

/// The baseline and bounds of one figure.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bounds {
    pub(crate) value: f64,
    pub(crate) unit: String,
    /// Allowed increase, as a fraction of the value.
    pub(crate) tolerance: f64,
    /// Additional allowed increase, in the figure's unit.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) slack: f64,
    /// The budget; no update moves it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<f64>,
}

impl Default for Baseline {
    fn default() -> Self {
        Self {
            schema: SCHEMA,
            release: None,
            compiler: None,
            figures: BTreeMap::new(),
        }
    }
}

impl Bounds {
    /// The highest passing value, ignoring the limit.
    pub(crate) fn upper_bound(&self) -> f64 {
        self.value * (1.0 + self.tolerance) + self.slack
    }

    /// Below this, the baseline should be updated.
    pub(crate) fn lower_bound(&self) -> f64 {
        self.value * (1.0 - self.tolerance) - self.slack
    }
}

impl Baseline {
    /// Reads the file; empty if there is none.
    pub(crate) fn load(path: &Path) -> Result<Self> {
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
        Self::parse(&text).with_context(|| format!("read {}", path.display()))
    }

    fn parse(text: &str) -> Result<Self> {
        let baseline: Self = toml::from_str(text)?;
        let schema = baseline.schema;
        ensure!(schema == SCHEMA, "schema {schema} is not known");
        for (name, allowed) in &baseline.figures {
            let is_valid = |value: f64| value.is_finite() && value >= 0.0;
            let numbers = [allowed.value, allowed.tolerance, allowed.slack];
            let is_valid = numbers.into_iter().chain(allowed.limit).all(is_valid);
            ensure!(is_valid, "{name} has a negative or non-finite number");
        }
        Ok(baseline)
    }

    /// Names of figures that are not among `all`.
    pub(crate) fn stale(&self, all: &[Figure]) -> Vec<String> {
        let exists = |name: &str| all.iter().any(|figure| figure.name == name);
        let names = self.figures.keys().filter(|name| !exists(name));
        names.cloned().collect()
    }

    /// Adopts the measured values, except instruction counts, and removes `stale` figures. Keeps tolerances and limits.
    /// Returns a line for each figure that changed.
    ///
    /// # Errors
    ///
    /// If a figure was not measured or is over its limit; nothing is changed then.
    pub(crate) fn update(&mut self, rows: &[Row], stale: &[String]) -> Result<Vec<String>> {
        check_adoptable(rows)?;
        let mut changes = Vec::new();
        for name in stale {
            self.figures.remove(name);
            changes.push(format!("{name} was removed"));
        }
        let rows = rows.iter().filter(|row| row.kind != Kind::Instructions);
        changes.extend(rows.filter_map(|row| self.replace(row)));
        Ok(changes)
    }

    /// Adopts the instruction counts as those of `release`, and no other value. Returns a line for each change.
    ///
    /// # Errors
    ///
    /// As [`Self::update`], and if `rows` lacks an instruction count of the baseline.
    pub(crate) fn set_release(
        &mut self,
        rows: &[Row],
        release: &str,
        compiler: &str,
    ) -> Result<Vec<String>> {
        check_adoptable(rows)?;
        let counts = || rows.iter().filter(|row| row.kind == Kind::Instructions);
        for name in self.figures.keys() {
            ensure!(
                !name.ends_with(Kind::Instructions.word()) || counts().any(|it| it.name == *name),
                "{name} was not measured, and all instruction counts are of one release; nothing is updated"
            );
        }
        let mut changes: Vec<_> = counts().filter_map(|row| self.replace(row)).collect();
        let origin = (Some(release.to_owned()), Some(compiler.to_owned()));
        if (&self.release, &self.compiler) != (&origin.0, &origin.1) {
            (self.release, self.compiler) = origin;
            changes.push(format!("instructions are of {release}, with {compiler}"));
        }
        Ok(changes)
    }

    /// Adopts one value and describes the change, if any.
    fn replace(&mut self, row: &Row) -> Option<String> {
        let value = rounded(row.value?);
        let unit = &row.unit;
        let Some(allowed) = self.figures.get_mut(&row.name) else {
            let allowed = Bounds {
                value,
                unit: unit.clone(),
                tolerance: row.kind.tolerance(),
                slack: row.kind.slack(),
                limit: None,
            };
            self.figures.insert(row.name.clone(), allowed);
            return Some(format!("{}: {value} {unit}", row.name));
        };
        let old = allowed.value;
        if (value - old).abs() <= old * NEGLIGIBLE {
            return None;
        }
        allowed.value = value;
        allowed.unit.clone_from(unit);
        let percent = (value - old) / old * 100.0;
        let percent = if old > 0.0 {
            format!(" ({percent:+.1} %)")
        } else {
            String::new()
        };
        Some(format!("{}: {old} -> {value} {unit}{percent}", row.name))
    }

    /// Writes the file.
    pub(crate) fn save(&self, path: &Path) -> Result<()> {
        let text = self.text().context("write the baseline")?;
        fs::write(path, text).with_context(|| format!("write {}", path.display()))
    }

    fn text(&self) -> Result<String> {
        Ok(format!("{HEADER}{}", toml::to_string_pretty(self)?))
    }
}

fn check_adoptable(rows: &[Row]) -> Result<()> {
    for row in rows {
        let name = &row.name;
        match row.judgement {
            Judgement::Failed => bail!("{name} could not be measured; nothing is updated"),
            Judgement::OverLimit => {
                bail!("{name} is over its limit; fix it or edit the limit; nothing is updated")
            }
            Judgement::Better | Judgement::New | Judgement::Within | Judgement::Worse => {}
        }
    }
    Ok(())
}

/// Rounds to three decimals, the useful precision of the counts.
fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_zero(value: &f64) -> bool {
    value.abs() < f64::EPSILON
}

#[cfg(test)]
mod tests;
