//! Enforces the project's rules by reading manifests and sources.
//!
//! A rule that is only written in a document, such as what one crate must not know
//! about another, is soon broken. Here each rule is a function that takes files and
//! returns violations. Each rule has a test with a bad sample, which shows that the
//! rule can still fail. A violation is one line with the place, the problem, and the
//! reason for the rule.

mod breaks;
mod circles;
mod code;
mod documents;
mod features;
mod impls;
mod manifests;
mod passes;
mod sources;
mod tree;

use tree::Tree;

fn assert_none(violations: &[String]) {
    assert!(
        violations.is_empty(),
        "{} violation(s):\n{}\n",
        violations.len(),
        violations.join("\n")
    );
}

#[test]
fn every_crate_depends_only_on_what_it_may_know() {
    assert_none(&manifests::check(&Tree::load()));
}

#[test]
fn every_member_takes_the_lints_of_the_workspace() {
    assert_none(&manifests::check_lints(&Tree::load()));
}

#[test]
fn cargo_run_and_cargo_test_share_what_they_build() {
    assert_none(&features::check_sharing());
}

#[test]
fn tests_of_one_crate_share_the_build_of_the_workspace() {
    assert_none(&features::check_single_crates());
}

#[test]
fn first_command_builds_no_tables() {
    assert_none(&features::check_lite());
}

#[test]
fn crates_with_examples_in_their_docs_run_them() {
    assert_none(&manifests::check_doc_tests(&Tree::load()));
}

#[test]
fn quick_build_covers_every_crate_of_the_product() {
    let config = include_str!("../../.cargo/quick.toml");
    assert_none(&manifests::check_quick_build(&Tree::load(), config));
}

#[test]
fn heavy_crates_are_leaves() {
    assert_none(&manifests::check_leaves(&Tree::load()));
}

#[test]
fn release_builds_have_no_features_of_tests() {
    assert_none(&features::check_shipped());
    assert_none(&features::check_commands(&Tree::load()));
}

#[test]
fn foreign_types_stop_at_their_module() {
    assert_none(&sources::check_boundaries(&Tree::load()));
}

#[test]
fn modules_do_not_import_each_other_in_rings() {
    assert_none(&circles::check(&Tree::load()));
}

#[test]
fn methods_of_a_type_are_in_few_files() {
    assert_none(&impls::check(&Tree::load()));
}

#[test]
fn sources_keep_to_the_style_sheet() {
    assert_none(&sources::check_style(&Tree::load()));
}

#[test]
fn each_pass_over_a_query_names_its_tests() {
    assert_none(&passes::check(&Tree::load()));
}

#[test]
fn links_between_documents_lead_somewhere() {
    assert_none(&documents::check_links(&Tree::load()));
}

#[test]
fn pages_of_the_manual_are_listed() {
    assert_none(&documents::check_index(&Tree::load()));
}

#[test]
fn pages_that_messages_and_releases_name_exist() {
    assert_none(&documents::check_named_pages(&Tree::load()));
}

#[test]
fn each_break_of_the_last_release_is_in_the_changelog() {
    assert_none(&breaks::check(&breaks::Texts {
        breaks: include_str!("../surface/breaks.txt"),
        released: include_str!("../surface/released.txt"),
        changelog: include_str!("../../CHANGELOG.md"),
    }));
}
