//! Runs the blocks of one page in one shell, and compares what they print with the page.
//!
//! The shell writes to a terminal, because pages show what a reader sees there. It has a home of
//! its own, and none of the caller's variables, so it finds no credentials and no other cluster.

use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

use regex::Regex;
use rustix::process::{Pid, Signal, kill_process_group};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use vivat_testkit::{files, python};

use super::blocks::{Block, Exchange, Language};
use crate::harness::{Account, CONFIG_HOME, Cluster, DEADLINE, Shape};
use crate::programs::ROOT;

/// All that the shell finds in its `PATH`, beside `vivat`.
const TOOLS: &str = "awk bash cat cmp cp cut date diff grep gzip head ls mkdir mv rm sed seq sh \
    sleep sort tail touch tr uniq wc";
/// Any failure ends the script, also within a pipe. So `head` reads all of its input, or the
/// command before it might die of SIGPIPE.
const PROLOGUE: &str = "set -e -o pipefail; head() { command head \"$@\"; cat >/dev/null; }\n";
/// The shell prints this after each step that has ended as it should.
const STEP_END: &str = "<end of step>";
const SIZE: Winsize = Winsize {
    ws_row: 50,
    ws_col: 140,
    ws_xpixel: 0,
    ws_ypixel: 0,
};

/// A piece of the page's script.
struct Step {
    line: usize,
    script: String,
    /// What it must print, if the page shows that.
    shown: Option<String>,
}

/// Runs the blocks, and returns an error for the first that fails or prints something else.
pub fn run(blocks: &[Block]) -> Result<(), String> {
    let cluster = blocks.iter().any(|block| block.needs_cluster).then(|| {
        Cluster::start(Shape {
            // The fewest that `vivat cluster check` can compare.
            masters: 2,
            ..Shape::default()
        })
    });
    let mut steps = shell_steps(blocks, cluster.as_ref());
    steps.extend(python_step(blocks));

    let mut script = PROLOGUE.to_owned();
    for step in &steps {
        script.extend([&step.script, "\nprintf '", STEP_END, "'\n"]);
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut shell = isolated_shell(dir.path());
    shell.args(["-c", &script]);
    let printed = run_in_terminal(shell);

    let outputs: Vec<&str> = printed.split(STEP_END).collect();
    let steps_ended = outputs.len() - 1;
    for (index, (step, output)) in steps.iter().zip(outputs).enumerate() {
        let problem = if index == steps_ended {
            "fails or does not end"
        } else if step
            .shown
            .as_ref()
            .is_some_and(|shown| !matches(shown, output))
        {
            "prints something else"
        } else {
            continue;
        };
        return Err(format!(
            "line {}:\n{}\n{problem}:\n{output}",
            step.line, step.script
        ));
    }
    Ok(())
}

fn shell_steps(blocks: &[Block], cluster: Option<&Cluster>) -> Vec<Step> {
    let mut steps = Vec::new();
    for block in blocks {
        let line = block.line;
        let mut add = |script, shown| {
            steps.push(Step {
                line,
                script,
                shown,
            })
        };
        if let Some(cluster) = cluster.filter(|_| block.needs_cluster) {
            let (masters, config) = (cluster.addresses(), cluster.path(CONFIG_HOME));
            let config = config.display();
            add(
                format!("export VIVAT_CLUSTER={masters} XDG_CONFIG_HOME='{config}'"),
                None,
            );
        }
        match block.language {
            Language::Shell => add(block.text.clone(), None),
            Language::Console => {
                for Exchange { mut command, shown } in block.exchanges() {
                    if shown.contains("error:") {
                        command = format!("if {command}then exit; fi");
                    }
                    add(command, Some(shown));
                }
            }
            Language::Toml => {
                let is_job = block.text.contains("[[step]]");
                let command = if is_job {
                    "vivat run"
                } else {
                    "vivat config view --config"
                };
                add(with_file(command, "example.toml", &block.text), None);
            }
            Language::Python => {}
        }
    }
    steps
}

/// Joins the Python blocks, because later ones use the variables of earlier ones.
fn python_step(blocks: &[Block]) -> Option<Step> {
    let blocks = blocks
        .iter()
        .filter(|block| block.language == Language::Python);
    let line = blocks.clone().next()?.line;
    let text: String = blocks.map(|block| block.text.as_str()).collect();
    let python = python::with_modules(
        "cloudpickle==3.* pandas pyarrow",
        "cloudpickle, pandas, pyarrow.parquet",
    )?;
    let command = format!("PYTHONPATH='{ROOT}/python' '{}' -B", python.display());
    Some(Step {
        line,
        script: with_file(&command, "example.py", &text),
        shown: None,
    })
}

/// Returns a script that writes a file and passes it to a command.
fn with_file(command: &str, name: &str, text: &str) -> String {
    format!("cat >{name} <<'END_OF_FILE'\n{text}END_OF_FILE\n{command} {name}")
}

/// Fills `dir` with the samples and the tools, and returns a shell that knows only those.
fn isolated_shell(dir: &Path) -> Command {
    // A worker that is root runs commands as other users, who must reach the tools.
    fs::set_permissions(dir, Permissions::from_mode(0o755)).expect("the test owns it");
    let [bin, home, temporary, checkout] = ["bin", "home", "tmp", "checkout"].map(|name| {
        fs::create_dir(dir.join(name)).expect("the test owns it");
        dir.join(name)
    });
    for samples in ["data/input", "data/jobs", "data/expected"] {
        files::copy(&Path::new(ROOT).join(samples), &checkout.join(samples));
    }

    symlink(env!("CARGO_BIN_EXE_vivat"), bin.join("vivat")).expect("the test owns it");
    let path = std::env::var_os("PATH").unwrap_or_default();
    for tool in TOOLS.split(' ') {
        let found = std::env::split_paths(&path)
            .map(|folder| folder.join(tool))
            .find(|file| file.is_file())
            .unwrap_or_else(|| panic!("{tool} is not in PATH"));
        symlink(found, bin.join(tool)).expect("the test owns it");
    }

    let mut shell = Command::new(bin.join("bash"));
    shell
        .current_dir(checkout)
        .env_clear()
        .envs([("PATH", bin), ("HOME", home), ("TMPDIR", temporary)])
        .envs([("TERM", "dumb"), ("NO_COLOR", "1"), ("LANG", "C.UTF-8")]);
    shell
}

/// Returns what the shell has printed until its end or the deadline. Kills what it has started.
fn run_in_terminal(mut shell: Command) -> String {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let outer = openpt(flags).expect("the system has terminals");
    unlockpt(&outer).expect("it was just opened");
    let inner = ioctl_tiocgptpeer(&outer, flags).expect("it is unlocked");
    tcsetwinsize(&inner, SIZE).expect("terminals have a size");
    let mut child = shell
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(inner.try_clone().expect("descriptors can be copied"))
        .stderr(inner)
        .spawn()
        .expect("bash can be started");
    // The command holds the terminal open, so the reader would never see its end.
    drop(shell);

    let (is_reading, reading) = mpsc::channel::<()>();
    let reader = thread::spawn(move || {
        let mut printed = Vec::new();
        // A terminal reports its end as an error.
        let _closed = File::from(outer).read_to_end(&mut printed);
        drop(is_reading);
        printed
    });
    let _ended_or_late = reading.recv_timeout(DEADLINE);
    // The shell is not reaped yet, so no other group can have its id.
    let _gone = kill_process_group(Pid::from_child(&child), Signal::KILL);
    Account::current().wait(&mut child);
    let printed = reader.join().expect("reading does not panic");
    String::from_utf8_lossy(&printed).replace('\r', "")
}

/// Compares word by word, so that a page may wrap a long line. `...` matches any text.
fn matches(shown: &str, output: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let pieces: Vec<String> = shown
        .split("...")
        .map(|piece| regex::escape(&words(piece)))
        .collect();
    let pattern = Regex::new(&format!("^{}$", pieces.join(".*"))).expect("it is escaped");
    pattern.is_match(&words(output))
}
