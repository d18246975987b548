//! The programs that are measured, built by cargo as users build them.

use std::collections::BTreeMap;
use std::env;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use crate::interrupt::Interrupt;

/// A program of this workspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Program {
    pub(crate) package: &'static str,
    pub(crate) target: Target,
}

/// Which of the package's programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Bench(&'static str),
    Bin(&'static str),
    Example(&'static str),
}

/// The broker as users have it.
pub(crate) const BROKER: Program = Program {
    package: "broker-server",
    target: Target::Bin("skein"),
};

/// The load generator as users have it.
pub(crate) const GENERATOR: Program = Program {
    package: "loadgen-cli",
    target: Target::Bin("loadgen"),
};

/// Where the programs built so far are.
#[derive(Debug, Default)]
pub(crate) struct Programs(BTreeMap<Program, PathBuf>);

/// A line of what cargo says of its work.
#[derive(Deserialize)]
struct Line {
    reason: String,
    #[serde(default)]
    manifest_path: String,
    target: Option<LineTarget>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct LineTarget {
    name: String,
}

impl Programs {
    /// Builds these, see [`Self::build`].
    ///
    /// # Errors
    ///
    /// If one does not compile, or somebody interrupts.
    pub(crate) fn of(
        programs: impl IntoIterator<Item = Program>,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        let mut built = Self::default();
        for program in programs {
            built.build(program)?;
            interrupt.check()?;
        }
        Ok(built)
    }

    /// Builds a program with the release profile, unless that was done before.
    ///
    /// Features of libraries, and with them the figures, must not depend on what else is measured. So a binary has those
    /// of its package, as users build it. Benchmarks have those of the workspace, with which they share what is compiled.
    ///
    /// # Errors
    ///
    /// If it does not compile; the compiler has said why.
    fn build(&mut self, program: Program) -> Result<()> {
        if self.0.contains_key(&program) {
            return Ok(());
        }
        let Program { package, target } = program;
        let own = ["build", "--release", "--package", package];
        let (verb, kind, name) = match target {
            Target::Bench(name) => (&["bench", "--no-run", "--workspace"][..], "--bench", name),
            Target::Bin(name) => (&own[..], "--bin", name),
            Target::Example(name) => (&own[..], "--example", name),
        };
        eprintln!("perf: building {name} of {package}");
        let output = Command::new(tool("CARGO", "cargo"))
            .args(verb)
            .args(["--locked", "--quiet", kind, name])
            .arg("--message-format=json-render-diagnostics")
            .current_dir(root())
            .env_clear()
            .envs(env::vars_os().filter(|(name, _)| !is_about_this_package(name)))
            // An incremental build is split finely, and slower for it.
            .env("CARGO_INCREMENTAL", "0")
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output()
            .context("run cargo")?;
        ensure!(
            output.status.success(),
            "{name} of {package} does not build, see above"
        );
        let said = String::from_utf8_lossy(&output.stdout);
        let Some(path) = executable(&said, package, name) else {
            bail!("cargo does not say where {name} of {package} is");
        };
        self.0.insert(program, path);
        Ok(())
    }

    /// Where a program is.
    ///
    /// # Errors
    ///
    /// If it was not built.
    pub(crate) fn path(&self, program: Program) -> Result<&Path> {
        let path = self.0.get(&program).map(PathBuf::as_path);
        path.with_context(|| format!("{program:?} was not built"))
    }
}

/// The compiler's version, `rustc 1.95.0 (59807616e 2026-04-14)`.
///
/// # Errors
///
/// If there is none.
pub(crate) fn compiler() -> Result<String> {
    let output = Command::new(tool("RUSTC", "rustc"))
        .arg("--version")
        .current_dir(root())
        .output()
        .context("run rustc")?;
    ensure!(output.status.success(), "rustc does not tell its version");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The tool that cargo names to programs that it runs, else the one on the path.
fn tool(variable: &str, name: &str) -> OsString {
    env::var_os(variable).unwrap_or_else(|| name.into())
}

/// Whether a variable is one with which cargo tells a program that it runs about its package. The build script of `ring` watches
/// them: passed on, they would have all that needs it compiled anew, and once more by the next build without them.
fn is_about_this_package(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// The workspace.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A package's program of this name among the lines that cargo said.
fn executable(said: &str, package: &str, name: &str) -> Option<PathBuf> {
    // A package's name is its path.
    let manifest = format!("-{package}-Cargo.toml");
    let lines = said
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let mut built = lines.filter(|line: &Line| {
        let is_named = line
            .target
            .as_ref()
            .is_some_and(|target| target.name == name);
        let is_its = line.manifest_path.replace('/', "-").ends_with(&manifest);
        line.reason == "compiler-artifact" && is_named && is_its
    });
    built.find_map(|line| line.executable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_is_found_among_libraries_and_others() {
        let said = r#"{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":null}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"other"},"executable":"/a/other-1"}
{"reason":"compiler-artifact","manifest_path":"/a/c/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-2"}
{"reason":"compiler-artifact","manifest_path":"/a/b/Cargo.toml","target":{"name":"cost"},"executable":"/a/cost-1"}
{"reason":"build-script-executed","package_id":"x"}
{"reason":"build-finished","success":true}
"#;
        assert_eq!(executable(said, "a-b", "cost"), Some("/a/cost-1".into()));
        assert_eq!(executable(said, "a-b", "none"), None);
    }

    #[test]
    fn the_compiler_tells_its_version() {
        assert!(compiler().unwrap().starts_with("rustc "));
    }
}
