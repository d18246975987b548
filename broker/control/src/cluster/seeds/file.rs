//! The seed file, which may be rewritten at any time.

use std::io;
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;
use tracing::{info, warn};

/// Maximum size of the file. A larger one is rejected.
const BYTES_MAX: usize = 64 << 10;

/// A seed file and its last accepted content.
#[derive(Debug)]
pub(super) struct SeedsFile {
    path: PathBuf,
    seeds: Vec<String>,
    /// The result of the last read, and whether it has been processed.
    last: Option<(Result<String, String>, bool)>,
}

impl SeedsFile {
    pub(super) const fn new(path: PathBuf) -> Self {
        Self {
            path,
            seeds: Vec::new(),
            last: None,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Names or addresses with ports.
    pub(super) fn seeds(&self) -> &[String] {
        &self.seeds
    }

    /// Reads the file, and returns whether the seeds changed.
    pub(super) async fn poll(&mut self) -> bool {
        let path = self.path.clone();
        let read = spawn_blocking(move || read(&path)).await;
        let read = read.map_err(io::Error::other).flatten();
        self.update(read.map_err(|error| error.to_string()))
    }

    /// Processes a read, and returns whether the seeds changed. Except at first, content must be read twice in a row, in case
    /// the file is being written. Invalid content leaves the seeds unchanged.
    fn update(&mut self, content: Result<String, String>) -> bool {
        let is_first = self.last.is_none();
        match &mut self.last {
            Some((last, is_done)) if *last == content => {
                if core::mem::replace(is_done, true) {
                    return false;
                }
            }
            last => {
                *last = Some((content.clone(), is_first));
                if !is_first {
                    return false;
                }
            }
        }
        let file = self.path.display();
        match content.and_then(|text| parse(&text)) {
            Ok(seeds) => {
                let has_changed = seeds != self.seeds;
                if has_changed {
                    let count = seeds.len();
                    info!(code = "seeds_read", %file, count, "Seed file loaded");
                }
                self.seeds = seeds;
                has_changed
            }
            Err(problem) => {
                warn!(code = "seeds_not_read", %file, problem, "Could not read the seed file; the previous seeds stay in use");
                false
            }
        }
    }
}

/// The names and addresses in a seeds file.
///
/// # Errors
///
/// Why it can't be read, or which line is wrong.
pub fn read_seeds(path: &Path) -> Result<Vec<String>, String> {
    parse(&read(path).map_err(|error| error.to_string())?)
}

fn read(path: &Path) -> io::Result<String> {
    broker_config::text_of(broker_config::open_regular(path)?, BYTES_MAX)
}

/// Parses one `host:port` per line. Blank lines are ignored, and `#` starts a comment.
fn parse(text: &str) -> Result<Vec<String>, String> {
    let mut seeds = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let seed = line.split('#').next().unwrap_or_default().trim();
        if seed.is_empty() {
            continue;
        }
        if !broker_config::has_port(seed) || seed.contains(char::is_whitespace) {
            return Err(format!(
                "line {number} is not a host name or address with a port"
            ));
        }
        seeds.push(seed.to_owned());
    }
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> SeedsFile {
        SeedsFile::new("seeds".into())
    }

    /// Simulates a read of `text`, and returns whether the seeds changed.
    fn update(file: &mut SeedsFile, text: &str) -> bool {
        file.update(Ok(text.to_owned()))
    }

    #[test]
    fn a_line_is_an_address_a_comment_or_nothing() {
        let text =
            "# all of them\n10.0.0.1:7946\n\n  north.example.org:7946  # the new one\n[::1]:1";
        let seeds = ["10.0.0.1:7946", "north.example.org:7946", "[::1]:1"];
        assert_eq!(parse(text), Ok(seeds.map(str::to_owned).into()));
        for text in ["10.0.0.1", "a:1\n10.0.0.2:79461", "a:1 b:1", ":1"] {
            let problem = parse(text).expect_err(text);
            assert!(problem.contains(&format!("line {}", text.lines().count())));
        }
    }

    #[test]
    fn new_content_applies_after_two_identical_reads() {
        let mut file = file();
        assert!(
            update(&mut file, "a:1\nb:1\n"),
            "the first read applies immediately"
        );
        assert!(!update(&mut file, "a:1\n"));
        assert!(!update(&mut file, "a:1\nc:1\n"));
        assert_eq!(file.seeds(), ["a:1", "b:1"]);
        assert!(update(&mut file, "a:1\nc:1\n"));
        assert!(!update(&mut file, "a:1\nc:1\n"));
        assert_eq!(file.seeds(), ["a:1", "c:1"]);
    }

    #[test]
    fn a_missing_or_invalid_file_keeps_the_previous_seeds() {
        let mut file = file();
        update(&mut file, "a:1\n");
        for content in [Err("it is gone".to_owned()), Ok("a\n".to_owned())] {
            for _ in 0..3 {
                assert!(!file.update(content.clone()));
            }
            assert_eq!(file.seeds(), ["a:1"]);
        }
    }

    #[test]
    fn a_file_that_is_too_long_is_not_read() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = folder.path().join("seeds");
        let line = "a:1\n";
        for (lines, is_read) in [(BYTES_MAX / 4, true), (BYTES_MAX / 4 + 1, false)] {
            std::fs::write(&path, line.repeat(lines)).expect("written");
            assert_eq!(read(&path).is_ok(), is_read);
        }
    }
}
