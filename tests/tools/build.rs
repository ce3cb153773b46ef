//! Takes the source of the program `guide_service` from its page.

use std::path::Path;
use std::{env, fs};

const PAGE: &str = "../../docs/guide/service.md";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={PAGE}");
    let page = fs::read_to_string(PAGE)?;
    let program = page.split("```").find_map(|block| block.strip_prefix("rust,no_run"));
    let source = Path::new(&env::var("OUT_DIR")?).join("guide_service.rs");
    Ok(fs::write(source, program.ok_or("the page has no program")?)?)
}
