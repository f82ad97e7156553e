//! Tests of the files of secrets.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::symlink;

use super::source::BROKEN_GRACE;
use super::*;

fn text(token: &str) -> String {
    format!("owners = ['ada']\n[env]\nTOKEN = '{token}'\n")
}

fn token_at(source: &Source, now: Instant) -> Option<String> {
    Some(source.snapshot(now, SCAN_INTERVAL).get("api")?.env["TOKEN"].clone())
}

#[test]
fn mistakes_are_explained_without_a_word_of_the_file() {
    for (text, expected) in [
        ("[env]\nA = hunter2", "line 2: invalid TOML"),
        ("[env]\nA = 'hunter2", "line 2: invalid TOML"),
        ("\nhunter2 = 'x'", "line 2: expected `owners`"),
        ("owners = 'hunter2'", "line 1: write owners"),
        ("owners = ['hunter2!']", "line 1: write owners"),
        ("[env]\nA = 'hunter2'", "names no owners"),
        ("owners = 'all'\n[env]", "no variables"),
        ("[env]\nA = ['hunter2']", "in quotes"),
        ("[env]\n'hunter2=' = 'x'", "name the variable"),
        ("[env]\nA = \"hunter2\\u0000\"", "zero byte"),
        ("[env]\nurls = 's3://hunter2'", "above [env]"),
        ("urls = []", "leave it out"),
        ("urls = ['s3://b', 'https://hunter2/']", "URL 2 must begin"),
        ("urls = ['s3://ada:hunter2@b']", "no bucket"),
        ("urls = ['s3://']", "no bucket"),
        ("urls = ['s3://b/*']", "write a prefix"),
        ("urls = ['s3://b/../hunter2']", "`..`"),
    ] {
        let problem = format::from_toml("api", text.as_bytes(), true).unwrap_err();
        assert!(
            problem.contains(expected) && !problem.contains("hunter2"),
            "{text}: {problem}"
        );
    }
}

#[test]
fn job_gets_the_variables_of_its_owners_secrets_that_have_no_urls() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("api.toml", text("hunter2")),
        ("other.toml", text("other")),
        ("lake.toml", format!("urls = ['s3://b']\n{}", text("key"))),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let secrets = Secrets::from_folder(folder.path()).unwrap();
    let variables = |second: &str, owner: &str| {
        secrets
            .for_job(vec!["api".into(), second.into()], owner.parse().ok())
            .variables()
    };

    assert_eq!(
        variables("lake", "ada"),
        Ok([("TOKEN".into(), "hunter2".into())].into())
    );
    assert_matches!(variables("other", "ada"), Err(SecretError::Clash { .. }));
    for stranger in ["bob", ""] {
        assert_matches!(
            variables("lake", stranger),
            Err(SecretError::Unavailable { .. })
        );
    }
    assert!(!format!("{secrets:?}").contains("hunter2"));
}

#[test]
fn broken_file_keeps_its_last_version_only_for_a_while() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("api.toml");
    let source = Source::from_folder(folder.path()).unwrap();
    let mut now = Instant::now();
    for (written, later, expected) in [
        (text("one"), SCAN_INTERVAL, Some("one")),
        (text("two"), Duration::ZERO, Some("one")),
        (text("two"), SCAN_INTERVAL, Some("two")),
        ("owners = ['a".into(), SCAN_INTERVAL, Some("two")),
        (String::new(), BROKEN_GRACE, None),
        (text("new"), SCAN_INTERVAL, Some("new")),
    ] {
        fs::write(&path, written).unwrap();
        now += later;
        assert_eq!(token_at(&source, now).as_deref(), expected);
    }
    fs::remove_file(&path).unwrap();
    assert_eq!(token_at(&source, now + SCAN_INTERVAL), None);
}

#[test]
fn links_of_kubernetes_are_followed_but_none_out_of_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    let mount = |token: &str| {
        let version = format!("..{token}");
        fs::create_dir(root.join(&version)).unwrap();
        fs::write(root.join(&version).join("api.toml"), text(token)).unwrap();
        symlink(version, root.join("..new")).unwrap();
        fs::rename(root.join("..new"), root.join("..data")).unwrap();
    };
    mount("one");
    symlink("..data/api.toml", root.join("api.toml")).unwrap();
    let (source, now) = (Source::from_folder(root).unwrap(), Instant::now());
    let first = source.snapshot(now, SCAN_INTERVAL);
    let later = now + Duration::from_mins(1);
    assert!(Arc::ptr_eq(&first, &source.snapshot(later, SCAN_INTERVAL)));
    let linked = Source::from_folder(&root.join("..data")).unwrap();
    mount("two");
    assert_eq!(token_at(&linked, later).unwrap(), "two");
    assert_eq!(token_at(&source, later + SCAN_INTERVAL).unwrap(), "two");

    symlink("../api.toml", root.join("..one/outer.toml")).unwrap();
    let error = Secrets::from_folder(&root.join("..one")).unwrap_err();
    assert!(error.to_string().contains("outside the folder"), "{error}");
}
