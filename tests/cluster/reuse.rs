//! Which results `--reuse` keeps, and which it makes again (S17, S19 and S20).
//! `python/tests/test_reuse_model.py` searches the same for local files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use serde_json::json;
use vivat_testkit::moto::{Moto, create_bucket};

use crate::each::{Folder, SHOUT, counts, results, write};
use crate::each_cluster::{run, start};

fn shout(inputs: &str, output: &str) -> String {
    format!("each {inputs} --output {output} --reuse -o json {SHOUT}")
}

#[test]
fn result_gives_its_name_up_only_if_its_input_is_gone_or_copied() {
    let folder = Folder::new(&[("in/a.jpg", "a"), ("copy/a.png", "b"), ("more/a.png", "c")]);
    let dir = folder.dir.path();
    folder.run(&shout("in/a.jpg", "out"), 0);
    fs::remove_file(dir.join("in/a.jpg")).unwrap();
    write(dir, "in/a.png", "b");
    folder.run(&shout("in/a.png", "out"), 0);
    folder.run(&shout("copy", "out"), 0);
    folder.refuses(&shout("more", "out"), 1, "delete that result");
    assert_eq!(results(&dir.join("out")), json!({"a.up": "B"}));

    fs::remove_file(dir.join("out/a.up")).unwrap();
    folder.run(&shout("more", "out"), 0);
    assert_eq!(results(&dir.join("out")), json!({"a.up": "C"}));
}

#[test]
fn repaired_input_alone_leaves_what_a_failed_job_has_finished() {
    let folder = Folder::new(&[("in/a", "a"), ("in/x/z", "bad")]);
    let dir = folder.dir.path();
    folder.run(&shout("in --max-running 1", "out"), 1);
    write(dir, "in/x/z", "z");
    folder.run(&shout("in/x/z", "out"), 0);
    assert_eq!(counts(&folder.run(&shout("in", "out"), 0)), [0, 2, 0]);
    assert_eq!(
        results(&dir.join("out")),
        json!({"a.up": "A", "x/z.up": "Z"})
    );
}

#[test]
fn record_without_the_hash_of_its_program_gains_it_without_a_run() {
    let mut folder = Folder::new(&[("in/a", "a"), ("bin/label", "#!/bin/sh\necho old")]);
    let dir = folder.dir.path().to_owned();
    for path in [dir.clone(), dir.join("bin/label")] {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    let path = format!("{}/bin:/usr/bin:/bin", dir.display());
    folder.environment.push(("PATH", path));
    let line = "each in --output out --reuse -o json --stdout {name} -- label";
    folder.run(line, 0);

    let mut manifest = folder.manifest();
    let recipe = manifest["inputs"][0]["made_with"].as_object_mut().unwrap();
    recipe.remove("programs").unwrap();
    write(&dir, "out/_manifest.json", manifest.to_string());
    assert_eq!(counts(&folder.run(line, 0)), [0, 1, 0]);

    write(&dir, "bin/label", "#!/bin/sh\necho new");
    folder.refuses(&format!("job plan {line}"), 0, "\"command_changed\": 1");
    folder.run(line, 0);
    assert_eq!(results(&dir.join("out")), json!({"a": "new\n"}));
}

#[test]
fn uploads_drop_only_what_is_gone_from_a_named_folder_with_files() {
    let cluster = start(1, 1, &["--files=/usr/share"]);
    let after = |inputs: &str| {
        run(&cluster, &shout(inputs, "vivat://loud"), 0);
        String::from_utf8(cluster.run(&["data", "cat", "loud"])).unwrap()
    };
    for name in ["a", "b", "x/c", "y/d"] {
        write(
            cluster.dir(),
            &format!("in/{name}"),
            &name[name.len() - 1..],
        );
    }
    assert_eq!(after("in"), "ABCD");
    for name in ["in/b", "in/y/d"] {
        fs::remove_file(cluster.path(name)).unwrap();
    }
    assert_eq!(after("in/a in/x"), "ABCD");
    assert_eq!(after("in"), "ACD");

    run(
        &cluster,
        "each in --output vivat://loud --reuse -- true {out}",
        2,
    );
    run(&cluster, "each in -- sed -i s/a/b/ {}", 2);
    fs::remove_dir(cluster.path("in/y")).unwrap();
    assert_eq!(after("in"), "AC");
}

#[test]
fn objects_lose_their_results_only_below_a_named_prefix() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "raw");
    let mut folder = Folder::new(&[("in/a", "a"), ("in/b", "b"), ("in/x/c", "c")]);
    folder.environment = Moto::environment(moto.port(), "a secret of the test").to_vec();
    let out = folder.dir.path().join("out");
    let upload = "each in --output s3://raw/in --reuse --stdout {name} -- cat";
    folder.run(upload, 0);
    folder.run(&shout("s3://raw/in/", "out"), 0);

    fs::remove_file(folder.dir.path().join("in/b")).unwrap();
    folder.run(upload, 0);
    folder.run(&shout("s3://raw/in/x/c", "out"), 0);
    assert_eq!(
        results(&out),
        json!({"a.up": "A", "b.up": "B", "x/c.up": "C"})
    );
    folder.run(&shout("s3://raw/in", "out"), 0);
    assert_eq!(results(&out), json!({"a.up": "A", "x/c.up": "C"}));
}
