//! Recording and parsing of file system calls with strace.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Calls by which a process writes files, names them, or asks for durability.
const CALLS: &str = "trace=write,pwrite64,writev,pwritev,pwritev2,ftruncate,truncate,fallocate,\
    copy_file_range,sendfile,open,openat,openat2,creat,link,linkat,symlink,symlinkat,rename,\
    renameat,renameat2,unlink,unlinkat,mkdir,mkdirat,rmdir,fsync,fdatasync,sync,syncfs,msync";

/// Runs `binary` under strace, which traces only these calls into `recording`.
///
/// Each call is logged before the process resumes, so its line precedes any effect such as an
/// acknowledgement.
pub(crate) fn command(recording: &Path, binary: &Path) -> Command {
    let mut command = Command::new("strace");
    // No contents of files; each descriptor with its path.
    command.args([
        "-f",
        "--seccomp-bpf",
        "-qq",
        "-ttt",
        "-y",
        "-s",
        "0",
        "-e",
        "signal=none",
        "-e",
        CALLS,
    ]);
    command.arg("-o").arg(recording).arg(binary);
    command
}

/// A system call, possibly unfinished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// Its start as Unix time, or 0 if not recorded.
    pub(crate) at: Duration,
    pub(crate) thread: u32,
    pub(crate) name: String,
    /// As strace writes them.
    pub(crate) arguments: String,
}

/// A parsed line of a recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// An unfinished call, which may never resume.
    Begun(Call),
    /// A resumed call, with its result if it succeeded.
    Ended(Call, Option<u64>),
    /// A call that completed on one line.
    Whole(Call, Option<u64>),
}

/// Reads the lines of a recording in their order.
pub(crate) fn lines(text: &str) -> Vec<Line> {
    let mut open = BTreeMap::new();
    text.lines()
        .filter_map(|line| read(line, &mut open))
        .collect()
}

/// `open` holds each thread's unfinished call and its start time.
fn read(line: &str, open: &mut BTreeMap<u32, (Duration, String)>) -> Option<Line> {
    let (thread, rest) = line.split_once(' ')?;
    let thread = thread.parse().ok()?;
    let (at, rest) = time(rest.trim_start());
    let unfinished = rest.strip_suffix("<unfinished ...>");
    if let Some(begin) = unfinished.or_else(|| rest.strip_suffix("<detached ...>")) {
        open.insert(thread, (at, begin.trim_end().to_owned()));
        return Some(Line::Begun(call(at, thread, begin)?));
    }
    if rest.starts_with("<... ") {
        let (_, end) = rest.split_once("resumed>")?;
        let (at, begin) = open.remove(&thread)?;
        let whole = begin + end;
        let (text, result) = whole.rsplit_once(" = ")?;
        return Some(Line::Ended(call(at, thread, text)?, parse_result(result)));
    }
    let (text, result) = rest.rsplit_once(" = ")?;
    Some(Line::Whole(call(at, thread, text)?, parse_result(result)))
}

/// The time that a line begins with, and the rest of it.
fn time(line: &str) -> (Duration, &str) {
    let timed = line.split_once(' ').and_then(|(time, rest)| {
        let seconds = time.parse().ok()?;
        Some((Duration::try_from_secs_f64(seconds).ok()?, rest))
    });
    timed.unwrap_or((Duration::ZERO, line))
}

fn call(at: Duration, thread: u32, text: &str) -> Option<Call> {
    let (name, arguments) = text.trim_end().split_once('(')?;
    let arguments = arguments.strip_suffix(')').unwrap_or(arguments);
    Some(Call {
        at,
        thread,
        name: name.to_owned(),
        arguments: arguments.to_owned(),
    })
}

fn parse_result(result: &str) -> Option<u64> {
    let digits = result
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(result.len());
    result.get(..digits)?.parse().ok()
}

impl Call {
    /// The file that the first argument, a descriptor, is open on.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        let (_, rest) = self.arguments.split_once('<')?;
        let (path, _) = rest.split_once('>')?;
        Some(PathBuf::from(path))
    }

    /// The path argument at `index`.
    pub(crate) fn path(&self, index: usize) -> Option<PathBuf> {
        self.arguments
            .split('"')
            .skip(1)
            .step_by(2)
            .nth(index)
            .map(PathBuf::from)
    }

    /// The number of bytes that a `write` or `pwrite64` was asked to write.
    pub(crate) fn write_length(&self) -> Option<u64> {
        let from_end = match self.name.as_str() {
            "write" => 0,
            "pwrite64" => 1,
            _ => return None,
        };
        self.arguments.rsplit(", ").nth(from_end)?.parse().ok()
    }

    /// The last argument, a number.
    pub(crate) fn last_number(&self) -> Option<u64> {
        self.arguments.rsplit(", ").next()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_of_one_line_is_read() {
        let text = "71  pwrite64(12</d/a.log>, \"\"..., 4096, 8192)  = 4096\n";
        let [Line::Whole(call, Some(4096))] = &lines(text)[..] else {
            panic!("{:?}", lines(text))
        };
        assert_eq!((call.thread, call.name.as_str()), (71, "pwrite64"));
        assert_eq!(call.file(), Some("/d/a.log".into()));
        assert_eq!(call.last_number(), Some(8192));
    }

    #[test]
    fn a_call_that_others_interrupt_begins_and_ends() {
        let text = "71 12.25 fdatasync(12</d/a.log> <unfinished ...>\n\
                    72 12.5 write(9</d/b>, \"\"..., 7) = 7\n\
                    71 13.0 <... fdatasync resumed>)        = 0\n";
        let lines = lines(text);
        assert!(matches!(&lines[0], Line::Begun(call) if call.name == "fdatasync"));
        assert!(matches!(&lines[1], Line::Whole(call, Some(7)) if call.thread == 72));
        let Line::Ended(sync, Some(0)) = &lines[2] else {
            panic!("{lines:?}")
        };
        assert_eq!(sync.file(), Some("/d/a.log".into()));
        assert_eq!(sync.at, Duration::from_millis(12_250));
    }

    #[test]
    fn failures_have_no_result_and_names_have_two_paths() {
        let text = "71 rename(\"/d/a\", \"/d/b\") = -1 ENOENT (No such file or directory)\n\
                    71 fsync(3</d> <unfinished ...>\n";
        let lines = lines(text);
        let Line::Whole(call, None) = &lines[0] else {
            panic!("{lines:?}")
        };
        assert_eq!(
            (call.path(0), call.path(1)),
            (Some("/d/a".into()), Some("/d/b".into()))
        );
        assert!(matches!(&lines[1], Line::Begun(call) if call.file() == Some("/d".into())));
        assert_eq!(lines.len(), 2);
    }
}
