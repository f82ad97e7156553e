//! Searches all that Vivat writes for files that another user can read.
//!
//! Every process runs with `umask 000`. The inputs, a secret, a password and a signed URL have
//! marks, which show that the search looks at the right places at the right time. The other user
//! must find no file at all, because a compressed one would hide its mark.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::geteuid;
use tempfile::TempDir;
use vivat_testkit::{files, python};

use crate::each::write;
use crate::each_cluster::run;
use crate::faults::await_true;
use crate::harness::{
    Cluster, DEADLINE, Extras, Process, Shape, Terminal, binary, command_of, describe, output_of,
};
use crate::other_users::NOBODY;

const INPUT: &str = "mark-of-the-input";
const SECRET: &str = "mark-of-the-secret";
const PASSWORD: &str = "mark-of-the-password";
const SIGNATURE: &str = "mark-of-the-signature";

/// Copies its input and its secret into its working directory, and waits for the file `$2`.
const HOLD: &str =
    r#"cat "$1" >copy; echo "$TOKEN" >>copy; until [ -e "$2" ]; do sleep 0.05; done; rm copy"#;

/// Keeps a cache and items, and waits in a function for the file that its argument names.
const FLOW: &str = r#"
import os, sys, time, vivat
go = sys.argv[1]
def hold(line):
    with open("copy", "w") as copy:
        copy.write("held " + line)
    while not os.path.exists(go):
        time.sleep(0.05)
    os.remove("copy")
    return line
lines = vivat.files("pay.csv").map(str.strip).cache()
assert lines.union(vivat.items(list(lines.collect()))).map(hold).count() == 4
"#;

/// A cluster, and a user with a home and a temporary directory.
struct Machine {
    cluster: Cluster,
    user: TempDir,
    /// The files that are no concern of the search, because the test has written them.
    own_files: BTreeSet<PathBuf>,
}

impl Machine {
    fn start() -> Self {
        let user = tempfile::tempdir().expect("a temporary directory");
        let path = |name: &str| user.path().join(name).display().to_string();
        for name in ["home", "tmp", "project", "gates"] {
            fs::create_dir(path(name)).expect("the test owns it");
        }
        let launcher = format!(
            "#!/bin/sh\numask 000\nexport HOME='{}' TMPDIR='{}'\nexec '{}' \"$@\"\n",
            path("home"),
            path("tmp"),
            binary().display()
        );
        write(user.path(), "vivat", launcher);
        set_mode(&user.path().join("vivat"), 0o755);
        write(user.path(), "project/pay.csv", format!("name\n{INPUT}\n"));
        write(user.path(), "project/flow.py", FLOW);
        let secret = format!("owners = \"all\"\n[env]\nTOKEN = \"{SECRET}\"\n");
        write(user.path(), "secrets/token.toml", secret);

        let extras = Extras {
            binary: Some(path("vivat").into()),
            client: Some(path("vivat").into()),
            worker_args: vec![
                format!("--secrets={}", path("secrets")),
                format!("--command-reads={}", path("gates")),
            ],
            ..Extras::default()
        };
        let cluster = Cluster::start_with(Shape::ONE_MASTER, &extras);
        for open in [user.path(), cluster.dir()] {
            set_mode(open, 0o755);
        }
        let mut own_files = BTreeSet::from_iter(files::below(user.path()));
        // Where the standard error of a process goes is up to whoever starts it.
        own_files
            .extend(["master-0.log", "worker-0.log", "worker-1.log"].map(|log| cluster.path(log)));
        Self {
            cluster,
            user,
            own_files,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.user.path().join(name)
    }

    /// Returns a command that runs a program in the user's project, without a cluster.
    fn command(&self, program: &Path) -> Command {
        let mut command = command_of(Path::new("sh"), &self.path("project"));
        command
            .args(["-c", r#"umask 000; exec "$@""#, "sh"])
            .arg(program)
            .env("HOME", self.path("home"))
            .env("TMPDIR", self.path("tmp"))
            .env("VIVAT_COMMAND_READS", self.path("gates"));
        command
    }

    /// Returns the files that Vivat has written, without the results that were asked for.
    fn written(&self) -> Vec<PathBuf> {
        let mut found = [self.user.path(), self.cluster.dir()]
            .map(files::below)
            .concat();
        found.retain(|file| {
            !self.own_files.contains(file)
                && !["results", "gates", "logs"]
                    .iter()
                    .any(|name| file.starts_with(self.path(name)))
        });
        found
    }

    /// Waits until each mark is in a file below a folder. Then lets the other user search.
    fn search(&self, folder: &Path, marks: &[&str]) {
        for mark in marks {
            await_true(&format!("`{mark}` is below {}", folder.display()), || {
                self.written()
                    .iter()
                    .filter(|file| file.starts_with(folder) && file.is_file())
                    .filter_map(|file| fs::read(file).ok())
                    .any(|bytes| memchr::memmem::find(&bytes, mark.as_bytes()).is_some())
            });
        }
        let open = open_to_another_user(&self.written());
        assert!(open.is_empty(), "another user can read or write:\n{open}");
    }

    /// Runs a command whose last argument is a gate, and searches while it waits there.
    fn search_during(&self, name: &str, mut command: Command, folder: &Path, marks: &[&str]) {
        let gate = self.path("gates").join(name);
        command.arg(&gate);
        fs::create_dir_all(self.path("logs")).expect("the test owns it");
        let mut process = Process::spawn(name, command, &self.path("logs").join(name));
        self.search(folder, marks);
        fs::write(gate, "").expect("the test owns it");
        assert!(process.await_end(DEADLINE).success(), "{}", process.log());
        self.search(folder, &[]);
    }

    fn search_local_jobs(&self) {
        for (name, flags) in [("embedded", &[][..]), ("sequential", &["--sequential"])] {
            let mut command = self.command(binary());
            command
                .env("TOKEN", SECRET)
                .args([
                    "run",
                    "exec",
                    "pay.csv",
                    "--secret",
                    "TOKEN",
                    "-p",
                    "shell=true",
                ])
                .args(flags)
                .args([
                    "-p",
                    &format!(
                        "mapper=set -- /dev/stdin {}/{name}; {HOLD}",
                        self.path("gates").display()
                    ),
                ])
                .arg("--name");
            self.search_during(name, command, &self.path("tmp"), &[INPUT, SECRET]);
        }
    }

    fn search_cluster(&self) {
        let input = self.path("project/pay.csv");
        run(
            &self.cluster,
            &format!("data put pay {}", input.display()),
            0,
        );
        let silent = TcpListener::bind("127.0.0.1:0").expect("there are ports");
        let address = silent.local_addr().expect("it is bound");
        let url = format!("http://{address}/pay.csv?signature={SIGNATURE}");
        let job = self.cluster.submit_line(&["submit", "word-count", &url]);
        run(&self.cluster, &format!("job cancel {job}"), 0);
        let query = format!("select 'postgres://ada:{PASSWORD}@db/shop' as url");
        self.cluster.run(&["sql", &query]);
        self.search(&self.cluster.master_dir(0), &[PASSWORD, SIGNATURE]);

        let mut command = command_of(&self.path("vivat"), self.cluster.dir());
        command
            .args(["--cluster", &self.cluster.addresses()])
            .args([
                "each",
                "vivat://pay",
                "--secret",
                "token",
                "--stdout",
                "nothing",
                "--output",
            ])
            .arg(self.path("results/each"))
            .args(["--", "sh", "-c", HOLD, "sh", "{}"]);
        self.search_during("cluster", command, self.cluster.dir(), &[INPUT, SECRET]);
    }

    fn search_prompt(&self) {
        let mut terminal = Terminal::start(&self.cluster, &["sql"]);
        terminal.await_text(0, |text| text.contains("sql> "));
        terminal.press(&format!("select upper('{INPUT}');\r"));
        terminal.await_text(0, |text| text.contains(&INPUT.to_uppercase()));
        self.search(&self.cluster.path("vivat"), &[INPUT]);
    }

    fn search_flow(&self) {
        let modules = "cloudpickle, pandas, pyarrow.parquet";
        let Some(python) = python::with_modules("cloudpickle==3.* pandas pyarrow", modules) else {
            return;
        };
        let mut command = self.command(&python);
        command
            .args(["-B", "flow.py"])
            .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/python"))
            .env("VIVAT_BINARY", binary());
        self.search_during("flow", command, &self.path("tmp"), &[INPUT, "held "]);
    }
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the test owns it");
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").mode() & 0o777
}

/// Returns a line for each of these files that another user can read or write. They get the paths,
/// so a directory that they may enter without listing it hides nothing.
fn open_to_another_user(files: &[PathBuf]) -> String {
    let script = r#"for file; do if [ -r "$file" ] || [ -w "$file" ]; then echo "$file"; fi; done"#;
    let mut search = command_of(Path::new("sh"), Path::new("/"));
    search
        .args(["-c", script, "sh"])
        .args(files)
        .uid(NOBODY)
        .gid(NOBODY);
    let found = output_of(&mut search);
    assert!(found.status.success(), "{}", describe(&found));
    String::from_utf8_lossy(&found.stdout).into_owned()
}

#[test]
fn another_user_can_read_only_the_results_that_were_asked_for() {
    if !geteuid().is_root() {
        return vivat_testkit::skip("only root can search as another user");
    }
    let machine = Machine::start();
    machine.search_local_jobs();
    machine.search_cluster();
    machine.search_prompt();
    machine.search_flow();

    let result = machine.path("results/each/nothing");
    assert_eq!(mode(&result), 0o666, "a result follows the umask");
    assert!(!open_to_another_user(&[result]).is_empty());
}

#[test]
fn directories_that_an_older_release_has_left_open_are_closed_at_the_next_start() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.kill_master(0);
    cluster.kill_worker(0);
    let names = [
        "master-0",
        "master-0/log",
        "master-0/snapshots",
        "worker-0",
        "worker-0/store",
    ];
    let folders = names.map(|name| cluster.path(name));
    for folder in &folders {
        set_mode(folder, 0o2775);
    }
    cluster.restart_master(0);
    cluster.restart_worker(0);
    await_true("the directories are closed", || {
        folders.iter().all(|folder| mode(folder) & 0o067 == 0)
    });
    cluster.assert_serves_another_job();
}

/// Kubernetes gives a volume to root and the pod's `fsGroup`, so the worker cannot change its mode.
#[test]
fn worker_keeps_its_data_private_on_a_volume_that_it_cannot_close() {
    if !geteuid().is_root() {
        return vivat_testkit::skip("only root can start workers as another user");
    }
    let cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    set_mode(cluster.dir(), 0o755);
    let volume = cluster.path("volume");
    cluster.identify_worker(Path::new("volume"), "pod");
    let user = NOBODY - 1;
    chown(volume.join("identity.pem"), Some(user), None).expect("root may");
    chown(&volume, Some(0), Some(user)).expect("root may");
    set_mode(&volume, 0o2775);

    let start = || {
        let mut worker = command_of(binary(), cluster.dir());
        worker
            .args([
                "worker",
                "--dir",
                "volume",
                "--cluster",
                &cluster.addresses(),
            ])
            .uid(user)
            .gid(user);
        Process::spawn("pod", worker, &cluster.path("pod.log"))
    };
    // Whoever has made this directory could read the shuffle.
    fs::create_dir(volume.join("segments")).expect("root may");
    set_mode(&volume.join("segments"), 0o777);
    let mut refusing = start();
    assert!(!refusing.await_end(DEADLINE).success());
    assert!(
        refusing.log().contains("all users may enter it"),
        "{}",
        refusing.log()
    );

    fs::remove_dir(volume.join("segments")).expect("it is empty");
    let _worker = start();
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    write(cluster.dir(), "pay.csv", INPUT);
    run(&cluster, "data put pay pay.csv", 0);

    let blocks = files::below(&volume.join("store/blocks"));
    assert!(!blocks.is_empty());
    assert_eq!(open_to_another_user(&blocks), "");
}
