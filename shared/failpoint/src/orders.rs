//! Reads the orders for failpoints and carries them out.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Signal, getpid, kill_process};

const VARIABLE: &str = "VIVAT_FAILPOINTS";
/// How often a waiting process polls the file.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// What happens to the process at the point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Kill,
    Panic,
    Error,
    Full,
    /// Lasts until there is no order for the point.
    Wait,
    Sleep(Duration),
}

/// Which passes of a point an order applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Passes {
    /// Every pass in this process, except that this many are let through first.
    After(u64),
    /// A single pass, over all processes.
    Once,
}

/// One line of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FailpointOrder<'a> {
    line: &'a str,
    action: Action,
    passes: Passes,
}

/// Carries out the order for this point, if there is one.
pub fn obey(name: &dyn Display) -> io::Result<()> {
    static FILE: OnceLock<Option<PathBuf>> = OnceLock::new();
    let file = FILE.get_or_init(|| std::env::var_os(VARIABLE).map(PathBuf::from));
    let Some(file) = file else { return Ok(()) };
    let name = name.to_string();
    match claim(file, &name) {
        Some(action) => carry_out(file, &name, action),
        None => Ok(()),
    }
}

/// Finds the order for this pass, and records that it is carried out.
fn claim(file: &Path, name: &str) -> Option<Action> {
    // Without the file there are no orders now.
    let orders = fs::read_to_string(file).ok()?;
    orders_for(&orders, name).next()?;
    // The lock lets only one process or thread at a time claim an order.
    let (mut struck, done) = lock(file).expect("the evidence can be read");
    let order = next(&orders, &done, name)?;
    if let Passes::After(let_through) = order.passes
        && count(name) <= let_through
    {
        return None;
    }
    writeln!(struck, "{}", order.line).expect("the evidence can be written");
    Some(order.action)
}

/// Opens, locks and reads the file that lists the orders carried out.
fn lock(file: &Path) -> io::Result<(File, String)> {
    let mut name = file.as_os_str().to_owned();
    name.push(".struck");
    let mut open = OpenOptions::new();
    let mut struck = open.create(true).read(true).append(true).open(name)?;
    struck.lock()?;
    let mut done = String::new();
    struck.read_to_string(&mut done)?;
    Ok((struck, done))
}

fn orders_for<'a>(orders: &'a str, name: &'a str) -> impl Iterator<Item = FailpointOrder<'a>> {
    let lines = orders
        .lines()
        .filter_map(|line| Some((line, line.split_once(' ')?)));
    lines
        .filter(move |(_, (point, _))| *point == name)
        .map(|(line, (_, order))| {
            parse(line, order).unwrap_or_else(|| panic!("failpoint: no such order: {line}"))
        })
}

/// Returns the first order for the point that isn't used up. Each line in `done` uses up one
/// identical `once` order.
fn next<'a>(orders: &'a str, done: &str, name: &'a str) -> Option<FailpointOrder<'a>> {
    let mut done: Vec<&str> = done.lines().collect();
    orders_for(orders, name).find(|order| {
        let spent = done.iter().position(|line| *line == order.line);
        match (order.passes, spent) {
            (Passes::Once, Some(at)) => {
                done.swap_remove(at);
                false
            }
            (Passes::Once, None) | (Passes::After(_), _) => true,
        }
    })
}

fn parse<'a>(line: &'a str, order: &str) -> Option<FailpointOrder<'a>> {
    let (action, passes) = order.split_once(' ').unwrap_or((order, "0"));
    let action = match (action, action.strip_prefix("sleep=")) {
        (_, Some(ms)) => Action::Sleep(Duration::from_millis(ms.parse().ok()?)),
        ("kill", None) => Action::Kill,
        ("panic", None) => Action::Panic,
        ("error", None) => Action::Error,
        ("full", None) => Action::Full,
        ("wait", None) => Action::Wait,
        _ => return None,
    };
    let passes = match passes {
        "once" => Passes::Once,
        number => Passes::After(number.parse().ok()?),
    };
    Some(FailpointOrder {
        line,
        action,
        passes,
    })
}

/// Counts this process's passes of a point that has an order, from 1.
fn count(name: &str) -> u64 {
    static PASSES: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
    let mut passes = PASSES.lock();
    let count = passes.entry(name.to_owned()).or_default();
    *count += 1;
    *count
}

fn carry_out(file: &Path, name: &str, action: Action) -> io::Result<()> {
    match action {
        Action::Kill => {
            // Kills the process as the kernel would: no signal handlers and no destructors run.
            kill_process(getpid(), Signal::KILL).expect("a process may end itself");
            loop {
                std::thread::park();
            }
        }
        Action::Panic => panic!("failpoint {name}"),
        Action::Error => Err(Errno::IO.into()),
        Action::Full => Err(Errno::NOSPC.into()),
        Action::Wait => {
            while has_orders(file, name) {
                std::thread::sleep(LOOK_INTERVAL);
            }
            Ok(())
        }
        Action::Sleep(time) => {
            std::thread::sleep(time);
            Ok(())
        }
    }
}

fn has_orders(file: &Path, name: &str) -> bool {
    // Without the file there are no orders now.
    let orders = fs::read_to_string(file).unwrap_or_default();
    orders_for(&orders, name).next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: &str = "sync error once\nsync sleep=5 once\nsync error once\nwrite kill 3";

    fn action(done: &str, name: &str) -> Option<Action> {
        next(ORDERS, done, name).map(|order| order.action)
    }

    #[test]
    fn orders_for_one_pass_are_spent_one_after_the_other() {
        let five = Action::Sleep(Duration::from_millis(5));
        assert_eq!(action("", "sync"), Some(Action::Error));
        assert_eq!(action("sync error once\n", "sync"), Some(five));
        let two = "sync error once\nsync sleep=5 once\n";
        assert_eq!(action(two, "sync"), Some(Action::Error));
        let all = format!("{two}sync error once\n");
        assert_eq!(action(&all, "sync"), None);
    }

    #[test]
    fn an_order_for_all_passes_is_never_spent() {
        assert_eq!(action("write kill 3\n", "write"), Some(Action::Kill));
        assert_eq!(action("", "read"), None);
    }

    #[test]
    fn orders_are_understood_or_refused() {
        let passes = |order| parse("", order).map(|order| order.passes);
        assert_eq!(passes("kill"), Some(Passes::After(0)));
        assert_eq!(passes("full 2"), Some(Passes::After(2)));
        assert_eq!(passes("panic once"), Some(Passes::Once));
        assert_eq!(passes("wait"), Some(Passes::After(0)));
        for nonsense in ["kil", "sleep", "sleep=x", "kill twice"] {
            assert_eq!(parse("", nonsense), None, "{nonsense}");
        }
    }

    #[test]
    fn who_waits_goes_on_when_there_is_no_order_for_the_point() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("orders");
        fs::write(&file, "sync wait\nseek full").expect("the test owns it");
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| carry_out(&file, "sync", Action::Wait));
            std::thread::sleep(LOOK_INTERVAL * 4);
            assert!(!waits.is_finished());
            fs::write(&file, "seek full").expect("the test owns it");
            let ended = waits.join().expect("it does not panic");
            ended.expect("it is no error");
        });
    }

    #[test]
    fn what_is_carried_out_is_noted_beside_the_orders() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("orders");
        assert_eq!(claim(&file, "sync"), None, "there is no file");
        fs::write(&file, "sync error once\nseek full 1").expect("it is ours");
        assert_eq!(claim(&file, "sync"), Some(Action::Error));
        assert_eq!(claim(&file, "sync"), None, "it was for one pass");
        assert_eq!(claim(&file, "seek"), None, "the first is let through");
        assert_eq!(claim(&file, "seek"), Some(Action::Full));
        let struck = fs::read_to_string(dir.path().join("orders.struck"));
        assert_eq!(
            struck.expect("it was written"),
            "sync error once\nseek full 1\n"
        );
    }
}
