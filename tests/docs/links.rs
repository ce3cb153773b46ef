//! Checks that links, and paths of pages in comments and messages, lead to a file and a heading.

use std::fs;
use std::path::{Path, PathBuf};

use crate::markdown::prose;
use crate::repository::{files, read, root};

/// Returns the targets of a page's links within the repository.
fn targets(page: &str) -> Vec<&str> {
    let targets = prose(page).flat_map(|line| line.split("](").skip(1));
    targets.filter_map(|rest| rest.split(')').next()).filter(|target| !target.contains("://")).collect()
}

/// Returns the anchor of a heading: its words in lower case, joined by hyphens.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
}

/// Returns the file to which a target in the file `from` leads, if that file and the target's heading exist.
fn resolve(from: &Path, target: &str) -> Option<PathBuf> {
    let (path, wanted) = target.split_once('#').unwrap_or((target, ""));
    let file = if path.is_empty() { from.to_owned() } else { from.parent()?.join(path) };
    let is_wanted = |line: &str| line.starts_with('#') && anchor(line) == wanted;
    let has_heading = wanted.is_empty() || prose(&fs::read_to_string(&file).ok()?).any(is_wanted);
    file.canonicalize().ok().filter(|_| has_heading)
}

#[test]
fn links_lead_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for page in files(&["md"]) {
        let (file, text) = (root().join(&page), read(&page));
        let targets = targets(&text).into_iter().filter(|target| resolve(&file, target).is_none());
        broken.extend(targets.map(|target| format!("{page}: {target}")));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Returns the files to which a page links.
fn linked_from(page: &str) -> Vec<PathBuf> {
    targets(&read(page)).into_iter().filter_map(|target| resolve(&root().join(page), target)).collect()
}

#[test]
fn each_manual_has_an_index_of_all_its_pages() {
    let file = |page: &str| root().join(page).canonicalize().unwrap();
    for (entry, folder) in
        [("README.md", "docs/"), ("README.md", "server/docs/"), ("CONTRIBUTING.md", "internals/")]
    {
        let index = format!("{folder}README.md");
        assert!(linked_from(entry).contains(&file(&index)), "{entry} has no link to {index}");
        let linked = linked_from(&index);
        let mut pages = files(&["md"]);
        pages.retain(|page| page.starts_with(folder) && *page != index && !linked.contains(&file(page)));
        assert!(pages.is_empty(), "{index} has no link to {pages:#?}");
    }
}

/// A source names a page by its path from the root of the repository, or from its own folder or one above that.
#[test]
fn pages_that_the_sources_name_exist() {
    let is_in_path = |letter: char| letter.is_alphanumeric() || "/.-_#".contains(letter);
    let (mut named, mut broken) = (0, Vec::new());
    for source in files(&["rs", "py", "sh", "toml", "js", "html"]) {
        let (file, text) = (root().join(&source), read(&source));
        let words = text.split(|letter| !is_in_path(letter)).map(|word| word.trim_end_matches('.'));
        for target in words.filter(|word| word.split('#').next().unwrap().ends_with(".md")) {
            named += 1;
            let mut starts = file.ancestors().take_while(|start| *start != root());
            if target != ".md"
                && !starts.any(|start| resolve(start, target.trim_start_matches('/')).is_some())
            {
                broken.push(format!("{source}: {target}"));
            }
        }
    }
    assert!(named > 0 && broken.is_empty(), "{broken:#?}");
}

#[test]
fn map_of_zab_leads_to_items_that_exist() {
    let page = read("src/zab/mod.rs");
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with("// |") && line.contains('`')).collect();
    assert!(rows.len() > 20, "the map was not found");
    for row in rows {
        let quoted: Vec<_> = row.split('`').skip(1).step_by(2).collect();
        let [file, name] = quoted[..] else { panic!("{row}") };
        let source = read(&format!("src/zab/{file}"));
        let forms = [format!("fn {name}("), format!(" {name} {{"), format!(" {name}: ")];
        assert!(forms.iter().any(|form| source.contains(form)), "{file} does not define {name}");
    }
}
