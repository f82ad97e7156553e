//! One child of `vivat dev`.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::sync::mpsc;
use vivat_view::failure::Failure;

use super::layout::Layout;
use crate::args::process::DevArgs;

/// Whether a child is a master or a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Master,
    Worker,
}

impl Role {
    /// Returns the role's word for tables and names.
    pub fn word(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Worker => "worker",
        }
    }
}

/// A child, running or not.
#[derive(Debug)]
pub struct Child {
    pub role: Role,
    /// Its number among the masters or the workers.
    pub id: usize,
    /// `master-0`.
    pub name: String,
    /// Its process, while it runs.
    pub pid: Option<u32>,
    /// The addresses that it listens on. The first is for clients or for other workers.
    pub addresses: Vec<String>,
    /// Its standard error and output.
    pub log: PathBuf,
    arguments: Vec<String>,
}

impl Child {
    /// Describes the child at an index of the layout, without starting it.
    pub fn new(layout: &Layout, index: usize, args: &DevArgs) -> Result<Self, Failure> {
        let member = &layout.members[index];
        let directory = layout.directory.join(&member.name);
        let shown = directory.to_string_lossy().into_owned();
        let mut arguments = vec![member.role.word().to_owned(), "--dir".to_owned(), shown];
        match member.role {
            Role::Master => {
                arguments.extend([
                    format!("--id={}", member.id),
                    format!("--listen={}", member.addresses[0]),
                    format!("--raft={}", member.addresses[1]),
                    format!("--http={}", member.addresses[2]),
                    format!("--peers={}", layout.peers()),
                    format!("--authority={}", layout.authority().display()),
                ]);
            }
            Role::Worker => arguments.extend([
                format!("--cluster={}", layout.endpoints().join(",")),
                format!("--slots={}", args.slots),
                "--command-network=on".to_owned(),
                "--environments=on".to_owned(),
                format!("--listen={}", member.addresses[0]),
            ]),
        }
        if member.role == Role::Worker {
            arguments.extend(args.credentials.words());
        }
        arguments.push(format!("--parent={}", std::process::id()));
        let log = layout.logs().join(format!("{}.log", member.name));
        vivat_disk::ensure_private_dir(&layout.logs(), None)
            .map_err(|error| Failure::file("make", &layout.logs(), &error))?;
        Ok(Self {
            role: member.role,
            id: member.id,
            name: member.name.clone(),
            pid: None,
            addresses: member.addresses.clone(),
            log,
            arguments,
        })
    }

    /// Starts the child. When it ends, `deaths` gets its index and exit status. Only the main
    /// thread may call this, for the reason given in the parent module.
    pub fn start(
        &mut self,
        index: usize,
        deaths: &mpsc::Sender<(usize, ExitStatus)>,
    ) -> Result<(), Failure> {
        let failed =
            |error: std::io::Error| Failure::failed(format!("cannot start {}: {error}", self.name));
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(|error| Failure::file("write", &self.log, &error))?;
        let mut command = Command::new(executable().map_err(failed)?);
        command
            .arg0("vivat")
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log)
            .process_group(0);
        // The user's `VIVAT_*` variables are meant for a real cluster. The children inherit only
        // the log's settings and the config file.
        for (name, _) in std::env::vars_os() {
            let name_text = name.to_string_lossy();
            let meant =
                ["VIVAT_LOG", "VIVAT_LOG_FORMAT", "VIVAT_CONFIG"].contains(&name_text.as_ref());
            if name_text.starts_with("VIVAT_") && !meant {
                command.env_remove(&name);
            }
        }
        let mut process = command.spawn().map_err(failed)?;
        self.pid = process.id();
        let deaths = deaths.clone();
        tokio::spawn(async move {
            if let Ok(status) = process.wait().await {
                // The receiver is gone once the cluster has ended.
                let _unheard = deaths.send((index, status)).await;
            }
        });
        Ok(())
    }

    /// Asks it to end.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    /// Returns the end of its log, for an error message.
    pub fn log_tail(&self) -> String {
        super::log_tail(&self.log)
    }

    fn signal(&self, signal: Signal) {
        let pid = self
            .pid
            .and_then(|pid| i32::try_from(pid).ok())
            .and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // It may have ended already. Then `deaths` gets its status soon.
            let _gone = kill_process(pid, signal);
        }
    }
}

/// Returns the path of this executable, so that process lists show its name. Falls back to
/// `/proc/self/exe` if the file was replaced after this process started.
fn executable() -> std::io::Result<PathBuf> {
    let named = std::env::current_exe()?;
    if named.exists() {
        Ok(named)
    } else {
        Ok(PathBuf::from("/proc/self/exe"))
    }
}

/// Describes how a process ended.
pub fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("ended with code {code}"),
        (None, Some(signal)) => format!("was killed by signal {signal}"),
        (None, None) => "ended".to_owned(),
    }
}
