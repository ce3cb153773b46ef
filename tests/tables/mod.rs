//! Collects the names of all tests, for comparison with the tables in `docs/`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the directory of the package.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the names of all test functions in `src`, `tests` and `crates`. A test function follows a line like `#[test]`
/// or `#[tokio::test]`. This includes property tests, which are inside a macro.
pub fn tests() -> BTreeSet<String> {
    let mut folders = vec![root().join("src"), root().join("tests"), root().join("crates")];
    let mut names = BTreeSet::new();
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
        let (inner, files): (Vec<PathBuf>, Vec<PathBuf>) = entries.partition(|path| path.is_dir());
        folders.extend(inner);
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs")) {
            let text = fs::read_to_string(file).unwrap();
            let mut lines = text.lines().map(str::trim);
            while let Some(line) = lines.next() {
                if line.starts_with("#[") && line.ends_with("test]") {
                    let function = lines.by_ref().find(|line| line.contains("fn ")).unwrap_or_default();
                    let name = function.split("fn ").nth(1).and_then(|rest| rest.split('(').next());
                    names.extend(name.map(str::to_owned));
                }
            }
        }
    }
    names
}
