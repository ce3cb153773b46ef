//! Reads the files of the repository. All paths are relative to its root.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the paths of all files with one of these extensions, without hidden folders and build output.
pub(crate) fn files(extensions: &[&str]) -> Vec<String> {
    let (mut folders, mut files) = (vec![String::new()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root().join(&folder)).unwrap().map(Result::unwrap) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if entry.file_type().unwrap().is_dir() {
                if name != "target" && !name.starts_with('.') {
                    folders.push(format!("{folder}{name}/"));
                }
            } else if name.rsplit_once('.').is_some_and(|(_, extension)| extensions.contains(&extension)) {
                files.push(format!("{folder}{name}"));
            }
        }
    }
    assert!(!files.is_empty(), "no file has one of the extensions {extensions:?}");
    files.sort();
    files
}

/// Returns the names of all test functions. A test function follows a line like `#[test]` or `#[tokio::test]`. This
/// includes property tests, which are inside a macro.
pub(crate) fn tests() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for text in files(&["rs"]).iter().map(|file| read(file)) {
        let mut lines = text.lines().map(str::trim);
        while let Some(line) = lines.next() {
            if line.starts_with("#[") && line.ends_with("test]") {
                let function = lines.by_ref().find(|line| line.contains("fn ")).unwrap_or_default();
                let name = function.split("fn ").nth(1).and_then(|rest| rest.split('(').next());
                names.extend(name.map(str::to_owned));
            }
        }
    }
    names
}
