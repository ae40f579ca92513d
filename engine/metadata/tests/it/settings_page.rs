//! Checks that `docs/reference/settings.md` matches the setting definitions. Regenerate it with
//! `UPDATE_DOCS=1 cargo test --workspace --test it settings_page`.

use std::path::Path;

#[test]
fn settings_reference_matches_the_setting_definitions() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/settings.md");
    let page = metadata::config::docs::page();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &page).expect("a writable page");
    }
    let kept = std::fs::read_to_string(&path).expect("the page");
    assert!(
        kept == page,
        "docs/reference/settings.md is stale: run UPDATE_DOCS=1 cargo test --workspace --test it settings_page"
    );
}
