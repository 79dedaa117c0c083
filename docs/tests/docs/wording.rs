//! Checks that the manual uses standard terms.

use docs::discouraged_terms;

use crate::pages::pages;

#[test]
fn pages_use_standard_terms() {
    let mut messages = Vec::new();
    for (page, text) in pages() {
        messages.extend(discouraged_terms(&text).iter().map(|term| format!("{}: {term}", page.display())));
    }
    assert!(messages.is_empty(), "{}", messages.join("\n"));
}

#[test]
fn terms_are_found_in_prose_only() {
    assert_eq!(discouraged_terms("Open both Folders."), ["\"folders\": write \"directory\""]);
    assert_eq!(discouraged_terms("It stops at\n    once, and [refuses](a.md) more.").len(), 2);

    let exempt = "Use `sync-folder`, --folder or [this](a.md#folder).\n```\nfolder\n```\nConnection refused, recommend";
    assert_eq!(discouraged_terms(exempt), [""; 0]);
}
