//! A client on another machine: it and the workers don't see each other's files.

use std::path::Path;
use std::process::Output;

use super::{Cluster, binary, command_of};

impl Cluster {
    /// Runs the binary in its own mount namespace, which makes it look like another machine.
    /// Returns `None`, and prints why, if no such namespace can be made here.
    pub fn vivat_elsewhere(&self, args: &[&str]) -> Option<Output> {
        let run = |args: &[&str]| {
            let mut elsewhere = command_of(Path::new("unshare"), self.dir());
            elsewhere.arg("--mount").arg(binary()).args(args);
            elsewhere.env("VIVAT_CLUSTER", self.addresses()).output()
        };
        let works = run(&["--version"]).is_ok_and(|output| output.status.success());
        if !works {
            vivat_testkit::skip("no mount namespace can be made here");
            return None;
        }
        Some(run(args).expect("it ran just now"))
    }
}
