//! Detects encoding changes that would break compatibility with other releases.

use std::fmt::{Debug, Write as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{decode, encode};

/// A list of the variants ("kinds") of record enums, each with the encoded bytes of one example.
#[derive(Default)]
pub(crate) struct FormatList(String);

impl FormatList {
    /// Adds the kinds of `T`. `examples` has one example of each kind, in the order of declaration.
    #[track_caller]
    pub(crate) fn add<T: Serialize + DeserializeOwned + Debug + PartialEq>(&mut self, examples: &[T]) {
        let name = std::any::type_name::<T>().rsplit("::").next().unwrap();
        for (number, example) in (0..).zip(examples) {
            let encoded = encode(example).unwrap();
            let text = format!("{example:?}");
            assert_eq!(
                encoded.first(),
                Some(&number),
                "{name}: the example of kind {number} is missing: {text}"
            );
            assert_eq!(&decode::<T>(&encoded).unwrap(), example);
            let kind = text.split(|c: char| !c.is_alphanumeric()).next().unwrap();
            self.add_record(&format!("{name}::{kind}"), example);
        }
        let next = decode::<T>(&[examples.len() as u8]).map_err(|error| error.to_string());
        assert!(
            next.as_ref().is_err_and(|error| error.contains("variant")),
            "{name}: add an example of {next:?}"
        );
    }

    /// Adds one line with the encoded bytes of `example`.
    pub(crate) fn add_record(&mut self, name: &str, example: &impl Serialize) {
        write!(self.0, "{name} ").unwrap();
        for byte in encode(example).unwrap().iter() {
            write!(self.0, "{byte:02x}").unwrap();
        }
        self.0.push('\n');
    }

    /// Like [`add`](Self::add), for a type whose kinds have no fields.
    #[track_caller]
    pub(crate) fn add_plain<T: Serialize + DeserializeOwned + Debug + PartialEq>(&mut self) {
        let kinds: Vec<T> = (0..u8::MAX).map_while(|number| decode(&[number]).ok()).collect();
        self.add(&kinds);
    }

    /// Compares the list with the one in the file `path`, which is relative to the folder of the library.
    #[track_caller]
    pub(crate) fn compare(self, path: &str) {
        let file = source_file(path);
        if std::env::var_os("QUORATE_REWRITE").is_some() {
            return std::fs::write(file, self.0).unwrap();
        }
        let known = std::fs::read_to_string(file).unwrap();
        let changed = known.lines().zip(self.0.lines()).find(|(before, now)| before != now);
        assert!(
            self.0 == known,
            "{path} differs, first at {changed:?}. Do not change an existing kind, because other releases would fail \
             to read it. Add a new kind at the end instead (internals/formats.md). \
             Write new kinds to the file with QUORATE_REWRITE=1"
        );
    }
}

/// Returns the file or folder at `path` within the library's folder.
pub(crate) fn source_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}
