//! Collects the built application and the manual: the guide, its translations, and the files that they link to.
//!
//! Files of `broker/docs` keep their paths below that folder, and all others go below `source`. Links are rewritten to match.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Component, Path, PathBuf};
use std::{env, fs, io};

/// The repository, from this crate. Other paths are relative to it.
const ROOT: &str = "../..";

const DIST: &str = "broker/dashboard/dist";

const DOCS: &str = "broker/docs";

/// Every page in these folders is included, with anything that it links to.
const GUIDES: [&str; 2] = ["broker/docs/guide", "broker/docs/zh-CN"];

/// Other pages bring only these along. Their links to source code become plain text.
const PAGES_AND_IMAGES: [&str; 3] = ["md", "png", "svg"];

/// What is included of a linked folder, where a user may also have build output or keys.
const EXAMPLES: [&str; 5] = ["json", "md", "rs", "ts", "yml"];

/// The name and content of each file.
type Files = Vec<(PathBuf, Vec<u8>)>;

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    embed(&out, "dist", application()?)?;
    embed(&out, "manual", manual()?)?;
    Ok(())
}

/// Writes `{table}.rs`, a slice of names and contents.
fn embed(out: &Path, table: &str, files: Files) -> io::Result<()> {
    let mut entries = Vec::new();
    for (name, content) in files {
        let name = name.display().to_string();
        let copy = format!("{table}-{}", entries.len());
        fs::write(out.join(&copy), content)?;
        entries.push(format!("({name:?}, include_bytes!({copy:?}))"));
    }
    let source = format!("&[{}]", entries.join(",\n"));
    fs::write(out.join(format!("{table}.rs")), source)
}

#[expect(clippy::disallowed_methods, reason = "a build script reads files")]
fn application() -> Result<Files, Box<dyn Error>> {
    let folder = Path::new(DIST);
    println!("cargo::rerun-if-changed={}", on_disk(folder).display());
    let mut files = Files::new();
    for path in files_below(folder, |_| true)? {
        files.push((path.strip_prefix(folder)?.into(), fs::read(on_disk(&path))?));
    }
    Ok(files)
}

fn manual() -> Result<Files, Box<dyn Error>> {
    let mut pending = Vec::new();
    for folder in GUIDES.map(Path::new) {
        println!("cargo::rerun-if-changed={}", on_disk(folder).display());
        pending.extend(files_below(folder, |it| has_extension(it, &["md"]))?);
    }
    let (mut seen, mut files) = (BTreeSet::new(), Files::new());
    while let Some(path) = pending.pop() {
        if !seen.insert(path.clone()) {
            continue;
        }
        println!("cargo::rerun-if-changed={}", on_disk(&path).display());
        let content = content_of(&path, &mut pending);
        let content = content.map_err(|error| format!("{}: {error}", path.display()))?;
        files.push((name_of(&path), content));
    }
    Ok(files)
}

/// What the manual has for a file or a folder. Adds the targets of its links to `linked`.
#[expect(clippy::disallowed_methods, reason = "a build script reads files")]
fn content_of(path: &Path, linked: &mut Vec<PathBuf>) -> io::Result<Vec<u8>> {
    if on_disk(path).is_dir() {
        let mut lines = vec![format!("# `{}`\n\n", path.display())];
        for file in files_below(path, |it| has_extension(it, &EXAMPLES))? {
            lines.push(format!("- [`{0}`]({0})\n", link_between(path, &file)));
            linked.push(file);
        }
        Ok(lines.concat().into())
    } else if has_extension(path, &["md"]) {
        Ok(rewrite_links(path, &fs::read_to_string(on_disk(path))?, linked).into())
    } else {
        fs::read(on_disk(path))
    }
}

/// Rewrites the links that name a file. `xtask tidy` reports those whose file is missing.
fn rewrite_links(page: &Path, mut text: &str, linked: &mut Vec<PathBuf>) -> String {
    let is_guide = GUIDES.iter().any(|folder| page.starts_with(folder));
    let mut result = String::new();
    while let Some((before, rest)) = text.split_once("](")
        && let Some((link, after)) = rest.split_once(')')
    {
        let (file, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        match resolve(page, file) {
            None => result.extend([before, "](", link, ")"]),
            Some(target) if is_guide || has_extension(&target, &PAGES_AND_IMAGES) => {
                result.extend([before, "](", &link_between(page, &target), anchor, ")"]);
                linked.push(target);
            }
            Some(_) => {
                let (before, label) = before.rsplit_once('[').unwrap_or((before, ""));
                result.extend([before, label]);
            }
        }
        text = after;
    }
    result + text
}

/// The file or folder of the repository that `link` on `page` names, if there is one.
fn resolve(page: &Path, link: &str) -> Option<PathBuf> {
    let mut path = page.parent()?.to_owned();
    for part in Path::new(link).components() {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => path.pop().then_some(())?,
            Component::CurDir => {}
            Component::Prefix(_) | Component::RootDir => return None,
        }
    }
    (!link.is_empty() && on_disk(&path).exists()).then_some(path)
}

/// The path in the manual. A folder becomes a page that lists its files.
fn name_of(path: &Path) -> PathBuf {
    let inside = path.strip_prefix(DOCS);
    let mut name = inside.map_or_else(|_| Path::new("source").join(path), Path::to_owned);
    if on_disk(path).is_dir() {
        name.push("index.md");
    }
    name
}

/// The relative link from `page` to `target`, once both are in the manual.
fn link_between(page: &Path, target: &Path) -> String {
    let (page, target) = (name_of(page), name_of(target));
    let mut folders = page.ancestors().skip(1).enumerate();
    let common = folders.find_map(|(up, folder)| Some((up, target.strip_prefix(folder).ok()?)));
    let (up, rest) = common.expect("the empty path is a prefix of every relative path");
    format!("{}{}", "../".repeat(up), rest.display())
}

/// Sorted, so that the build is reproducible.
fn files_below(folder: &Path, is_wanted: fn(&Path) -> bool) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(on_disk(folder))? {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_string_lossy().starts_with('.') || name == "node_modules" || name == "target" {
            continue;
        }
        let path = folder.join(name);
        if entry.file_type()?.is_dir() {
            files.extend(files_below(&path, is_wanted)?);
        } else if is_wanted(&path) {
            files.insert(path);
        }
    }
    Ok(files)
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let found = path.extension().unwrap_or_default();
    extensions.iter().any(|extension| found == *extension)
}

fn on_disk(path: &Path) -> PathBuf {
    Path::new(ROOT).join(path)
}
