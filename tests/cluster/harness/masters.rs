//! Masters that lose their disks, are restored, or are added later.

use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;

use super::network::MasterAddresses;
use super::{Cluster, DEADLINE, Master, Status, describe, run_master};

const EXIT_CONFLICT: i32 = 4;

impl Cluster {
    /// The address of a master's Raft service.
    pub fn raft_address_of(&self, seat: usize) -> &str {
        &self.masters[seat].seat.raft
    }

    /// Moves a stopped master's disk away, and returns its new path.
    pub fn lose_disk(&self, seat: usize) -> PathBuf {
        let dir = self.master_dir(seat);
        let lost = (0..).map(|number| dir.with_extension(format!("lost-{number}")));
        let lost = lost.take(100).find(|path| !path.exists());
        let lost = lost.expect("few disks are lost in one test");
        fs::rename(&dir, &lost).expect("the test owns it");
        lost
    }

    /// Replaces a stopped master's disk with one that was moved away. Returns where the
    /// replaced disk is now.
    pub fn give_disk(&self, seat: usize, disk: &PathBuf) -> PathBuf {
        let lost = self.lose_disk(seat);
        fs::rename(disk, self.master_dir(seat)).expect("the test owns it");
        lost
    }

    /// Restores a backup into a stopped master's directory and starts that master. The others
    /// then join with empty disks.
    pub fn restore(&mut self, backup: &str, first: usize) {
        let dir = self.master_dir(first);
        let dir = dir.to_str().expect("test paths are text");
        let id = format!("{first}={}", self.raft_address_of(first));
        let args = [
            "cluster", "snapshot", "restore", backup, "--dir", dir, "--id", &id,
        ];
        self.run(&args);
        let again = self.vivat(&args);
        let is_refused = again.status.code() == Some(EXIT_CONFLICT);
        assert!(is_refused, "{}", describe(&again));
        self.restart_master(first);

        let mut there = vec![first];
        for seat in (0..self.masters.len()).filter(|seat| *seat != first) {
            self.await_voters(&there);
            let place = format!("{seat}={}", self.raft_address_of(seat));
            self.run(&["cluster", "add", &place]);
            self.restart_master(seat);
            there.push(seat);
            there.sort_unstable();
        }
        self.await_voters(&there);
    }

    /// Waits until exactly these masters vote and all of them have the whole log.
    pub fn await_voters(&self, seats: &[usize]) {
        self.await_status("the expected voters, caught up", |status| {
            let changes = status.0["seat_changes"].as_array().expect("a list");
            voters(status) == seats && changes.is_empty() && status.is_caught_up()
        });
    }

    /// Addresses for one more master.
    pub fn free_seat(&self) -> MasterAddresses {
        self.setup.seat()
    }

    /// Starts one more master and returns its seat. Its `--peers` lists only itself and the
    /// masters in `known`.
    pub fn add_master(&mut self, new: MasterAddresses, known: &[usize]) -> usize {
        let seat = self.masters.len();
        let seats = self.masters.iter().map(|master| master.seat.clone());
        let seats: Vec<MasterAddresses> = seats.chain([new.clone()]).collect();
        let mut args = self.setup.master_args(seat, &seats, None);
        let peers = known.iter().copied().chain([seat]);
        let peers: Vec<String> = peers
            .map(|seat| format!("{seat}={}", seats[seat].raft))
            .collect();
        let flag = args.iter().position(|arg| arg == "--peers");
        args[flag.expect("every master has one") + 1] = peers.join(",");
        let process = run_master(&self.setup, self.dir.path(), seat, &args);
        self.masters.push(Master {
            process,
            seat: new,
            args,
        });
        seat
    }

    /// Waits until a master's process has ended by itself.
    pub fn await_end(&mut self, seat: usize) -> ExitStatus {
        self.master(seat).await_end(DEADLINE)
    }
}

/// Returns the seats that vote, in order.
fn voters(status: &Status) -> Vec<usize> {
    let masters = status.0["masters"].as_array().expect("a list");
    let voting = masters.iter().filter(|master| master["votes"] == true);
    let mut seats: Vec<usize> = voting
        .map(|master| master["id"].as_u64().expect("a seat"))
        .map(|seat| usize::try_from(seat).expect("few"))
        .collect();
    seats.sort_unstable();
    seats
}
