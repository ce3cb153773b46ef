//! Checks that the manual teaches with programs, and that the doc tests run them.

use crate::repository::{files, read};

/// Returns the code of the first Rust block of a page.
fn first_program(page: &str) -> Option<&str> {
    let (_, block) = page.split_once("```rust")?;
    let (_, code) = block.split_once('\n')?;
    code.split("```").next()
}

#[test]
fn every_page_with_a_program_is_a_doc_test() {
    let included = read("examples/lib.rs");
    let mut pages = files(&["md"]);
    pages.retain(|page| first_program(&read(page)).is_some() && !included.contains(page));
    // The changelog also shows code for earlier releases.
    pages.retain(|page| page != "CHANGELOG.md");
    assert!(pages.is_empty(), "add {pages:?} to examples/lib.rs");
}

#[test]
fn every_page_of_the_guide_opens_with_a_program() {
    let folders = ["docs/guide/", "docs/extend/", "docs/test/"];
    let mut pages = files(&["md"]);
    pages.retain(|page| folders.iter().any(|folder| page.starts_with(folder)));
    assert!(pages.len() > 10, "only {} pages were found", pages.len());
    pages.retain(|page| {
        let text = read(page);
        let opening: String = text.split_inclusive("\n## ").take(2).collect();
        first_program(&opening).is_none()
    });
    assert!(pages.is_empty(), "{pages:?} have no program before their second section");
}

#[test]
fn all_front_pages_show_the_same_first_program() {
    let readme = read("README.md");
    let program = first_program(&readme).unwrap();
    assert_eq!(first_program(&read("docs/start/first-service.md")), Some(program));
    let api = read("src/lib.rs").replace("//! ", "").replace("//!", "");
    assert!(api.contains(program), "src/lib.rs has a different first program");
}
