//! Reads the parts of Markdown that the manual uses. The tests of the program use this file too.

/// Returns the lines outside of code blocks.
pub(crate) fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the text between a heading of the second level and the next one.
pub(crate) fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let found = page.split("\n## ").find_map(|section| section.strip_prefix(heading)?.strip_prefix('\n'));
    found.unwrap_or_else(|| panic!("there is no section `{heading}`"))
}

/// Returns the cells of each row, of all tables whose first column has this title.
pub(crate) fn rows<'a>(text: &'a str, title: &str) -> Vec<Vec<&'a str>> {
    let cells = |line: &'a str| line.trim_matches('|').split('|').map(str::trim).collect::<Vec<_>>();
    let (mut lines, mut rows) = (prose(text), Vec::new());
    while lines.any(|line| line.starts_with(&format!("| {title} |"))) {
        rows.extend(lines.by_ref().skip(1).take_while(|line| line.starts_with('|')).map(cells));
    }
    assert!(!rows.is_empty(), "there is no table with the column `{title}`");
    rows
}

/// Returns the pieces of text in backticks.
pub(crate) fn code(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Fails unless a page lists exactly the items of the source. The message names each difference.
#[track_caller]
pub(crate) fn assert_lists(
    page: &str,
    listed: impl IntoIterator<Item = impl ToString>,
    source: impl IntoIterator<Item = impl ToString>,
) {
    let listed: Vec<_> = listed.into_iter().map(|item| item.to_string()).collect();
    let source: Vec<_> = source.into_iter().map(|item| item.to_string()).collect();
    assert!(!source.is_empty(), "nothing was found in the source of {page}");
    let missing = source.iter().filter(|item| !listed.contains(item)).map(|item| format!("add:    {item}"));
    let stale = listed.iter().filter(|item| !source.contains(item)).map(|item| format!("remove: {item}"));
    let changes: Vec<_> = missing.chain(stale).collect();
    assert!(changes.is_empty(), "{page} is out of date\n{}", changes.join("\n"));
}
