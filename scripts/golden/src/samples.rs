//! A committed file of golden samples, with a name and a value in each line.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// The samples of one test, which must use each of them once before it drops them.
///
/// With `SKEIN_ADD_SAMPLES=1`, missing samples are appended to the file. Existing ones are never changed.
#[derive(Debug)]
pub struct Samples {
    path: PathBuf,
    /// `None` once a sample is used.
    lines: BTreeMap<String, Option<String>>,
    may_add: bool,
}

impl Samples {
    /// Opens `tests/samples/NAME.txt` in the folder of a crate.
    #[must_use]
    pub fn open(folder: &str, name: &str) -> Self {
        let path = Path::new(folder).join(format!("tests/samples/{name}.txt"));
        // Without the file, every sample is reported as missing.
        let text = fs::read_to_string(&path).unwrap_or_default();
        let may_add = std::env::var_os("SKEIN_ADD_SAMPLES").is_some_and(|it| it == "1");
        Self::parse(path, &text, may_add)
    }

    fn parse(path: PathBuf, text: &str, may_add: bool) -> Self {
        let mut lines = BTreeMap::new();
        for line in text.lines() {
            let (name, value) = line.split_once(' ').unwrap_or((line, ""));
            let earlier = lines.insert(name.to_owned(), Some(value.to_owned()));
            assert!(earlier.is_none(), "two samples are named {name}");
        }
        Self {
            path,
            lines,
            may_add,
        }
    }

    /// Compares `encoded` with a sample, and returns the sample for decoding.
    ///
    /// # Panics
    ///
    /// If the sample differs or is missing.
    pub fn pin(&mut self, name: &str, encoded: &[u8]) -> Vec<u8> {
        unhex(&self.pin_text(name, &hex::encode(encoded)))
    }

    /// Like [`Self::pin`], for one line of text.
    ///
    /// # Panics
    ///
    /// If the sample differs or is missing.
    pub fn pin_text(&mut self, name: &str, encoded: &str) -> String {
        let sample = self.text(name, || encoded.to_owned());
        assert_eq!(
            encoded,
            sample,
            "{name} differs from its sample in {}",
            self.path.display()
        );
        sample
    }

    /// Returns a sample without comparing it. `create` is called only to add a missing one.
    ///
    /// # Panics
    ///
    /// If the sample is missing and may not be added.
    pub fn text(&mut self, name: &str, create: impl FnOnce() -> String) -> String {
        if let Some(sample) = self.lines.insert(name.to_owned(), None) {
            return sample.expect("a test uses each name once");
        }
        let path = self.path.display();
        assert!(
            self.may_add,
            "{path} has no sample {name}; add it with SKEIN_ADD_SAMPLES=1"
        );
        let sample = create();
        let folder = self.path.parent().expect("the file is in a folder");
        fs::create_dir_all(folder)
            .and_then(|()| File::options().append(true).create(true).open(&self.path))
            .and_then(|mut file| file.write_all(format!("{name} {sample}\n").as_bytes()))
            .expect("the samples are writable");
        sample
    }

    /// The bytes of all unused samples.
    #[must_use]
    pub fn into_bytes(mut self) -> Vec<Vec<u8>> {
        let unused = self.lines.values_mut().filter_map(Option::take);
        unused.map(|text| unhex(&text)).collect()
    }
}

impl Drop for Samples {
    fn drop(&mut self) {
        // Otherwise, renaming a sample would replace it.
        self.lines.retain(|_, value| value.is_some());
        assert!(
            self.lines.is_empty() || std::thread::panicking(),
            "the samples {:?} in {} are not tested",
            self.lines.keys(),
            self.path.display()
        );
    }
}

fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text).expect("hexadecimal digits")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(may_add: bool) -> Samples {
        Samples::parse(PathBuf::new(), "ping 00ff\n", may_add)
    }

    #[test]
    #[should_panic(expected = "ping differs from its sample")]
    fn a_changed_encoding_fails_even_while_samples_are_added() {
        samples(true).pin("ping", &[0, 254]);
    }

    #[test]
    #[should_panic(expected = "has no sample pong")]
    fn a_missing_sample_fails() {
        samples(false).pin("pong", &[0, 255]);
    }

    #[test]
    #[should_panic(expected = "are not tested")]
    fn an_unused_sample_fails() {
        drop(samples(true));
    }
}
