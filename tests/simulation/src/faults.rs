//! Injects faults, and ends them.

use vivat_core::leaving::LeaveMode;

use crate::environment::FaultRates;
use crate::event::Event;
use crate::evidence::Fact;
use crate::leader::LEASE_MS;
use crate::master::Condition;
use crate::world::World;

/// Milliseconds between two faults.
const GAP_MS: std::ops::RangeInclusive<u64> = 50..=1_300;

impl World {
    pub fn on_fault(&mut self) {
        if !self.faulty {
            return;
        }
        let gap_ms = self.env.dice.within(GAP_MS);
        self.env.after(gap_ms, Event::Fault);
        let machine = self.env.dice.index(self.machines.len());
        let master = self.env.dice.index(self.masters.len());
        match self.env.dice.below(24) {
            0 | 1 => self.depose(),
            2 => {
                if let Some(leader) = self.raft.leader {
                    let return_ms = self.env.dice.within(300..=4_000);
                    self.kill_master(leader, return_ms);
                }
            }
            3 => {
                if let Some(leader) = self.raft.leader {
                    let for_ms = self.env.dice.within(200..=14_000);
                    self.freeze_master(leader, for_ms);
                }
            }
            4 => {
                let for_ms = self.env.dice.within(100..=3_000);
                self.silence_quorum(for_ms);
            }
            5 => self.kill_follower(master),
            6 | 7 => self.take_snapshot(master),
            8 => {
                let other = (master + 1) % self.masters.len();
                self.install_snapshot(other, master);
            }
            9 => self.jump_clock(master),
            10 | 11 => {
                let return_ms = self.pause_ms();
                self.kill_machine(machine, return_ms);
            }
            12 => {
                let return_ms = self.pause_ms();
                self.kill_machine(machine, return_ms);
                self.wipe_machine(machine);
            }
            13 => {
                let for_ms = self.env.dice.within(500..=6_000);
                self.stall_machine(machine, for_ms);
            }
            14 => {
                let for_ms = self.env.dice.within(LEASE_MS..=LEASE_MS + 8_000);
                self.stall_machine(machine, for_ms);
            }
            15 => {
                let other = self.env.dice.index(self.machines.len());
                if other != machine && !self.machines[machine].cut_from.remove(&other) {
                    self.machines[machine].cut_from.insert(other);
                }
            }
            16 => self.machines[machine].lies = !self.machines[machine].lies,
            17 => self.machines[machine].sick = !self.machines[machine].sick,
            18 | 19 => self.damage_segment(machine),
            20 => self.drain_or_leave(machine),
            21 => self.recover(machine),
            22 => self.kill_all_machines(2_000..=16_000),
            _ => self.change_fault_rates(),
        }
    }

    /// Draws how long a machine stays down: mostly a short time, sometimes longer than
    /// the lease.
    fn pause_ms(&mut self) -> u64 {
        if self.env.dice.chance(250) {
            self.env.dice.within(LEASE_MS..=LEASE_MS + 6_000)
        } else {
            self.env.dice.within(100..=3_000)
        }
    }

    fn kill_follower(&mut self, master: usize) {
        if self.raft.leader != Some(master) {
            let return_ms = self.env.dice.within(200..=5_000);
            self.kill_master(master, return_ms);
        }
    }

    fn jump_clock(&mut self, master: usize) {
        self.env.note(Fact::ClockJumped);
        let hour = 3_600_000;
        let off_ms = match self.env.dice.below(5) {
            0 => -hour,
            1 => hour,
            2 => 10 * 365 * 24 * hour,
            3 => -2_000,
            _ => 2_000,
        };
        self.env
            .say(|| format!("seat {master}: clock is off by {off_ms}"));
        self.masters[master].clock_off_ms = off_ms;
    }

    /// Damages a file on a disk: the segments of a map task, or a block.
    fn damage_segment(&mut self, machine: usize) {
        let blocks: Vec<_> = self.machines[machine].blocks.keys().copied().collect();
        if !blocks.is_empty() && self.env.dice.chance(500) {
            let damaged = blocks[self.env.dice.index(blocks.len())];
            self.env.note(Fact::BlockDamaged);
            self.env
                .say(|| format!("machine {machine} loses {damaged}"));
            self.machines[machine].blocks.remove(&damaged);
            return;
        }
        let segments: Vec<_> = self.machines[machine].disk.keys().copied().collect();
        if segments.is_empty() {
            return;
        }
        let damaged = segments[self.env.dice.index(segments.len())];
        self.env.note(Fact::SegmentDamaged);
        self.env
            .say(|| format!("machine {machine} loses {damaged}"));
        self.machines[machine].disk.remove(&damaged);
    }

    /// Drains a worker, or lets it and its neighbour leave together.
    fn drain_or_leave(&mut self, machine: usize) {
        if self.env.dice.chance(500) {
            let modes = [LeaveMode::Idle, LeaveMode::Final];
            for at in [machine, (machine + 1) % self.machines.len()] {
                self.machines[at].leaving = Some(modes[self.env.dice.index(modes.len())]);
            }
        } else if let Some(worker) = self.worker_on(machine) {
            self.env.note(Fact::WorkerDrained);
            self.drain(worker, true);
        }
    }

    fn recover(&mut self, machine: usize) {
        let recovering = &mut self.machines[machine];
        recovering.lies = false;
        recovering.sick = false;
        recovering.leaving = None;
        recovering.cut_from.clear();
        if let Some(worker) = self.worker_on(machine) {
            self.drain(worker, false);
        }
    }

    /// Kills all machines. Each comes back after a random time from this range.
    pub fn kill_all_machines(&mut self, back_ms: std::ops::RangeInclusive<u64>) {
        for machine in 0..self.machines.len() {
            let return_ms = self.env.dice.within(back_ms.clone());
            self.kill_machine(machine, return_ms);
        }
    }

    fn change_fault_rates(&mut self) {
        self.env.fault_rates = self.draw_fault_rates();
        let fault_rates = self.env.fault_rates;
        self.env.say(|| format!("{fault_rates:?}"));
    }

    pub fn draw_fault_rates(&mut self) -> FaultRates {
        let dice = &mut self.env.dice;
        let mut some = |most: u64| {
            if dice.chance(600) {
                dice.below(most)
            } else {
                0
            }
        };
        FaultRates {
            loss: some(120),
            doubling: some(120),
            slowness: some(60),
            log: some(120),
        }
    }

    /// Ends all faults. From here on, every job must end.
    pub fn on_heal(&mut self) {
        self.env.say(|| "all faults off".to_owned());
        self.faulty = false;
        self.healed_at_ms = self.env.now_ms;
        self.env.fault_rates = FaultRates::default();
        for master in 0..self.masters.len() {
            self.masters[master].clock_off_ms = 0;
            match self.masters[master].condition {
                Condition::Up => {}
                Condition::Frozen { .. } => {
                    self.masters[master].condition = Condition::Frozen { until_ms: 0 };
                    self.env.after(1, Event::MasterReturns { master });
                }
                Condition::Down => self.env.after(1, Event::MasterReturns { master }),
            }
            self.apply_soon(master);
        }
        for machine in 0..self.machines.len() {
            self.recover(machine);
            self.shorten_stall(machine);
            self.env.after(500, Event::MachineReturns { machine });
        }
    }
}
