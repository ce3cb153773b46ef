//! Compares the errors, the defaults and the quoted messages in the manual with the library's sources.

use quorate::client::ClientOptions;
use quorate::peer::{Limits, Timing};

use crate::markdown::{assert_lists, code, rows, section};
use crate::repository::{files, read};

const ERRORS: &str = "docs/reference/errors.md";
const OPTIONS: &str = "docs/reference/options.md";

/// Returns the variants of the enum `name` in a file.
fn variants(file: &str, name: &str) -> Vec<syn::Variant> {
    let found = syn::parse_file(&read(file)).unwrap().items.into_iter().find_map(|item| match item {
        syn::Item::Enum(item) if item.ident == name => Some(item.variants.into_iter().collect()),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("{file} has no enum {name}"))
}

#[test]
fn every_error_is_listed() {
    let page = read(ERRORS);
    for (name, file) in [
        ("ClientError", "src/client/error.rs"),
        ("RecipeError", "src/recipes/error.rs"),
        ("ConnectError", "src/remote/error.rs"),
        ("StartError", "src/server/error.rs"),
        ("ReplicaError", "src/server/error.rs"),
    ] {
        let listed = rows(section(&page, name), "error").into_iter().map(|row| row[0]);
        assert_lists(
            ERRORS,
            listed,
            variants(file, name).iter().map(|variant| format!("`{}`", variant.ident)),
        );
    }
}

#[test]
fn every_error_code_is_listed_with_its_number() {
    let page = read(ERRORS);
    let listed = rows(section(&page, "ErrorCode"), "error").into_iter().map(|row| row[..2].join(" "));
    let codes = variants("src/types/error_code.rs", "ErrorCode").into_iter().map(|variant| {
        let code: quorate::ErrorCode = serde_json::from_value(variant.ident.to_string().into()).unwrap();
        format!("`{code:?}` {}", code.number())
    });
    assert_lists(ERRORS, listed, codes);
}

#[test]
fn every_option_is_listed_with_its_default() {
    let page = read(OPTIONS);
    for (name, defaults) in [
        ("ClientOptions", format!("{:#?}", ClientOptions::new([0; 32]))),
        ("Timing", format!("{:#?}", Timing::default())),
        ("Limits", format!("{:#?}", Limits::default())),
    ] {
        let fields = defaults.lines().filter_map(|line| line.trim().trim_end_matches(',').split_once(": "));
        let fields = fields.filter(|(field, _)| *field != "seed");
        let listed = rows(section(&page, name), "field").into_iter().map(|row| row[..2].join(" "));
        assert_lists(OPTIONS, listed, fields.map(|(field, default)| format!("`{field}` `{default}`")));
    }
}

#[test]
fn every_setting_of_the_builder_is_listed() {
    let (page, source) = (read(OPTIONS), read("src/server/builder.rs"));
    let listed = rows(section(&page, "ServerBuilder"), "method").into_iter().map(|row| row[0]);
    let methods =
        source.lines().filter_map(|line| line.trim().strip_prefix("pub fn ")?.split_once(['(', '<']));
    assert_lists(OPTIONS, listed, methods.map(|(name, _)| format!("`{name}`")));
}

/// In a quoted message, `…` stands for any text.
#[test]
fn quoted_messages_are_in_the_sources() {
    let is_product = |file: &&String| !file.contains("test") && !file.starts_with("crates/sim/");
    let sources: String = files(&["rs"]).iter().filter(is_product).map(|file| read(file)).collect();
    // Joins the lines of long string literals.
    let sources: String = sources.split("\\\n").map(str::trim_start).collect();
    let mut unknown = Vec::new();
    let pages = [
        "docs/operate/monitoring.md",
        "docs/operate/troubleshooting.md",
        "server/docs/members.md",
        "server/docs/troubleshooting.md",
    ];
    for page in pages.map(read) {
        let pieces = rows(&page, "message").into_iter().flat_map(|row| code(row[0]));
        let pieces = pieces.flat_map(|message| message.split('…')).map(str::trim);
        unknown.extend(pieces.filter(|piece| !sources.contains(piece)).map(str::to_owned));
    }
    assert!(unknown.is_empty(), "no source has these messages: {unknown:#?}");
}
