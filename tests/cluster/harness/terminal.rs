//! A command in a terminal of its own, as users see it.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcgetattr, tcsetwinsize};

use super::{Account, Cluster, DEADLINE, POLL_INTERVAL, binary, command_of};

const SIZE: Winsize = Winsize {
    ws_row: 50,
    ws_col: 200,
    ws_xpixel: 0,
    ws_ypixel: 0,
};

/// A terminal and the command that runs in it.
pub struct Terminal {
    child: Child,
    keyboard: File,
    /// The end that the command has, too.
    inner: OwnedFd,
    printed: Arc<Mutex<Vec<u8>>>,
    /// The settings of the terminal before the command began.
    pub before: String,
}

impl Terminal {
    /// Runs a client command against a cluster.
    pub fn start(cluster: &Cluster, args: &[&str]) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let outer = openpt(flags).expect("the system has terminals");
        unlockpt(&outer).expect("it was just opened");
        let inner = ioctl_tiocgptpeer(&outer, flags).expect("it is unlocked");
        tcsetwinsize(&inner, SIZE).expect("terminals have a size");
        let before = settings(&inner);
        let stream = || Stdio::from(inner.try_clone().expect("descriptors can be copied"));
        // With `--ctty` it is the terminal that sends signals to the command, as for Ctrl-C.
        let child = command_of(Path::new("setsid"), cluster.dir())
            .arg("--ctty")
            .arg(cluster.setup.extras.client.as_deref().unwrap_or(binary()))
            .args(args)
            .env("VIVAT_CLUSTER", cluster.addresses())
            .env("XDG_STATE_HOME", cluster.dir())
            .env("TERM", "xterm-256color")
            .env_remove("NO_COLOR")
            .stdin(stream())
            .stdout(stream())
            .stderr(stream())
            .spawn()
            .expect("util-linux is installed");
        let keyboard = File::from(outer);
        let screen = keyboard.try_clone().expect("descriptors can be copied");
        let printed: Arc<Mutex<Vec<u8>>> = Arc::default();
        let sink = Arc::clone(&printed);
        std::thread::spawn(move || collect(screen, &sink));
        Self {
            child,
            keyboard,
            inner,
            printed,
            before,
        }
    }

    /// Everything that the command has printed, with the codes that control the terminal.
    pub fn printed(&self) -> String {
        let printed = self.printed.lock().expect("nobody panics with the lock");
        String::from_utf8_lossy(&printed).into_owned()
    }

    /// Everything that the command has printed, without those codes.
    pub fn text(&self) -> String {
        console::strip_ansi_codes(&self.printed()).replace('\r', "")
    }

    /// Waits until the [text](Self::text) from this offset on is as wanted, and returns that part.
    pub fn await_text(&self, offset: usize, wanted: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let text = self.text();
            if let Some(new) = text.get(offset..).filter(|new| wanted(new)) {
                return new.to_owned();
            }
            assert!(Instant::now() < deadline, "the terminal has only:\n{text}");
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Changes the number of columns.
    pub fn resize(&self, columns: u16) {
        let size = Winsize {
            ws_col: columns,
            ..SIZE
        };
        tcsetwinsize(&self.inner, size).expect("terminals have a size");
    }

    /// Types these characters.
    pub fn press(&mut self, keys: &str) {
        let written = self.keyboard.write_all(keys.as_bytes());
        written.expect("the terminal is open");
    }

    /// The settings of the terminal now.
    pub fn settings(&self) -> String {
        settings(&self.inner)
    }

    /// The exit status of the command, or `None` while it runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        Account::current().try_wait(&mut self.child)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // This fails only if the process has already ended, which is fine.
        let _ended = self.child.kill();
        Account::current().wait(&mut self.child);
    }
}

fn settings(terminal: &OwnedFd) -> String {
    format!("{:?}", tcgetattr(terminal).expect("it is a terminal"))
}

/// Reads until nobody has the other end of the terminal open.
fn collect(mut screen: File, sink: &Mutex<Vec<u8>>) {
    let mut piece = [0; 4096];
    while let Ok(count @ 1..) = screen.read(&mut piece) {
        let mut printed = sink.lock().expect("nobody panics with the lock");
        printed.extend_from_slice(&piece[..count]);
    }
}
