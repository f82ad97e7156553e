//! `vivat top` in a terminal: it follows the cluster, and leaves the terminal as it was.

use std::fs;

use crate::faults::await_true;
use crate::harness::{Cluster, Shape, Terminal};

const CTRL_C: &str = "\u{3}";
/// Shows again what was on the terminal before.
const LEAVE: &str = "\u{1b}[?1049l";

#[test]
fn top_shows_changes_and_leaves_the_terminal_as_it_was() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("a.txt"), "one\n").expect("the test owns it");
    for (ended_before, key) in [(0, "q"), (1, CTRL_C)] {
        let mut terminal = Terminal::start(&cluster, &["top", "--every=100ms"]);
        let await_ended = |terminal: &Terminal, jobs: u32| {
            let shown = format!(" {jobs} finished");
            await_true(&shown, || terminal.printed().contains(&shown));
        };
        await_ended(&terminal, ended_before);
        let amid = terminal.settings();
        let output = format!("--output=out-{ended_before}");
        cluster.run(&["submit", "--wait", "sort", "a.txt", &output]);
        await_ended(&terminal, ended_before + 1);

        terminal.press(key);
        await_true("top ends", || terminal.exit_status().is_some());
        let status = terminal.exit_status().expect("awaited just now");
        assert!(status.success(), "{key:?}: {status}");
        await_true("the old content is back", || {
            terminal.printed().ends_with(LEAVE)
        });
        assert_eq!(terminal.settings(), terminal.before, "{key:?}");
        assert_ne!(amid, terminal.before, "{key:?} would need the return key");
    }
}
