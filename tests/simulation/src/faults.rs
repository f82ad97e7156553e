//! Injects faults, and ends them.

use crate::environment::FaultRates;
use crate::event::{Event, MachineAt, MasterAt};
use crate::evidence::Fact;
use crate::leader::{LEASE_MS, admin};
use crate::master::Condition;
use crate::recipe::{Fault, Feature};
use crate::restore;
use crate::strikes::Strike;
use crate::worker::{Leaving, MachineFaults, Mount, NarrowLink, Size, leaving};
use crate::world::World;

impl World {
    pub fn on_fault(&mut self) {
        if !self.faulty {
            return;
        }
        let drawn = Strike {
            at_ms: self.env.now_ms,
            gap_ms: self.env.dice.within(50..=self.recipe.gap_max_ms),
            machine: self.env.dice.index(self.machines.len()),
            master: self.env.dice.index(self.masters.len()),
            fault: self.recipe.next_fault(&mut self.env.dice),
        };
        let (gap_ms, strike) = self.strikes.take(drawn);
        self.env.after(gap_ms, Event::Fault);
        if let Some(strike) = strike {
            self.env.say(|| strike.to_string());
            // A run with fewer faults may have added fewer machines.
            let machine = strike.machine % self.machines.len();
            self.strike(strike.fault, strike.master, machine);
        }
    }

    #[expect(clippy::too_many_lines, reason = "it has one arm for each fault")]
    fn strike(&mut self, fault: Fault, master: MasterAt, machine: MachineAt) {
        let now_ms = self.env.now_ms;
        match fault {
            Fault::DeposeLeader => self.depose(),
            Fault::KillLeader => {
                if let Some(leader) = self.raft.leader {
                    let return_ms = self.env.dice.within(300..=4_000);
                    self.kill_master(leader, return_ms);
                }
            }
            Fault::FreezeLeader => {
                if let Some(leader) = self.raft.leader {
                    let for_ms = self.env.dice.within(200..=14_000);
                    self.freeze_master(leader, for_ms);
                }
            }
            Fault::SilenceQuorum => {
                let for_ms = self.env.dice.within(100..=3_000);
                self.silence_quorum(for_ms);
            }
            Fault::KillFollower => self.kill_follower(master),
            Fault::TakeSnapshot => self.take_snapshot(master),
            Fault::InstallSnapshot => {
                let other = (master + 1) % self.masters.len();
                self.install_snapshot(other, master);
            }
            Fault::JumpClock => self.jump_clock(master),
            Fault::KillWorker => {
                let return_ms = self.pause_ms();
                self.kill_machine(machine, return_ms);
            }
            Fault::WipeWorker => {
                let return_ms = self.pause_ms();
                self.kill_machine(machine, return_ms);
                self.wipe_machine(machine);
            }
            Fault::PauseWorker => {
                let for_ms = self.env.dice.within(500..=6_000);
                self.stall_machine(machine, for_ms);
            }
            Fault::PausePastLease => {
                let for_ms = self.env.dice.within(LEASE_MS..=LEASE_MS + 8_000);
                self.stall_machine(machine, for_ms);
            }
            Fault::CutLink => {
                let other = self.env.dice.index(self.machines.len());
                if other != machine && !self.machines[machine].cut_from.remove(&other) {
                    self.machines[machine].cut_from.insert(other);
                }
            }
            Fault::Lie => self.machines[machine].lies = !self.machines[machine].lies,
            Fault::Sicken => self.machines[machine].sick = !self.machines[machine].sick,
            Fault::DamageFile => self.damage_segment(machine),
            Fault::Drain => self.drain_and_wait(machine),
            Fault::Leave => {
                // Two that leave together must not count on each other.
                for at in [machine, (machine + 1) % self.machines.len()] {
                    let how = [Leaving::Idle, Leaving::TimeIsUp][self.env.dice.index(2)];
                    leaving::begin(self, at, how);
                }
            }
            Fault::Terminate => {
                let leaves_list = self.env.dice.chance(500);
                leaving::begin(self, machine, Leaving::Terminated { leaves_list });
            }
            Fault::KillAllWorkers => self.kill_all_machines(2_000..=16_000),
            Fault::ChangeFaultRates => self.change_fault_rates(),
            Fault::Recover => self.recover(machine, MachineFaults::default()),
            Fault::HangDisk => self.break_machine(machine, Fact::DiskHung, |faults| {
                faults.disk_hangs_since_ms.get_or_insert(now_ms);
            }),
            Fault::CutOff => self.break_machine(machine, Fact::WorkerCutOff, |faults| {
                faults.is_cut_off = true;
            }),
            Fault::LoseLargeMessages => {
                let link = NarrowLink::draw(&mut self.env.dice);
                self.break_machine(machine, Fact::LinkNarrowed, |faults| {
                    faults.narrow_link = Some(link);
                });
            }
            Fault::StopProcess => self.stop_process(machine),
            Fault::LoseMount => self.break_machine(machine, Fact::MountLost, |faults| {
                faults.mount = Mount::Missing;
            }),
            Fault::HangMount => self.break_machine(machine, Fact::MountHung, |faults| {
                faults.mount = Mount::Hangs;
            }),
            Fault::EndHours => self.break_machine(machine, Fact::HoursEnded, |faults| {
                faults.rests = true;
            }),
            Fault::FillDisk => self.break_machine(machine, Fact::DiskFilled, |faults| {
                faults.is_full = true;
            }),
            Fault::LoseSecret => self.break_machine(machine, Fact::SecretLost, |faults| {
                faults.lacks_secret = true;
            }),
            Fault::Reclaim => {
                self.break_machine(machine, Fact::MachineReclaimed, |faults| {
                    faults.is_gone = true;
                });
                self.kill_machine(machine, 0);
            }
            Fault::ToggleStore => self.outside.is_store_away ^= true,
            Fault::Administer => admin::act(self),
            Fault::BackUpOrRestore => restore::back_up_or_restore(self),
        }
    }

    fn break_machine(&mut self, at: MachineAt, fact: Fact, change: impl Fn(&mut MachineFaults)) {
        self.env.note(fact);
        let machine = &mut self.machines[at];
        change(&mut machine.faults);
        machine.was_broken |= machine.faults.deserves_mark();
        machine.has_missed_mount |= machine.faults.mount == Mount::Missing;
        machine.had_limit |= machine.faults.is_full || machine.faults.rests;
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

    /// Drains a worker. The operator stops it as soon as the leader says that it may go.
    fn drain_and_wait(&mut self, machine: MachineAt) {
        if let Some(worker) = self.worker_on(machine) {
            self.env.note(Fact::WorkerDrained);
            self.drain(worker, true);
            if self.env.dice.chance(700) {
                let now_ms = self.env.now_ms;
                self.operator.awaited.entry(worker).or_insert(now_ms);
            }
        }
    }

    /// Ends the faults of a machine, except for the `lasting` ones.
    fn recover(&mut self, machine: MachineAt, lasting: MachineFaults) {
        let recovering = &mut self.machines[machine];
        recovering.lies = false;
        recovering.sick = false;
        recovering.resumed = recovering.leaving.take();
        recovering.cut_from.clear();
        if std::mem::replace(&mut recovering.faults, lasting).is_gone {
            self.env.after(500, Event::MachineReturns { machine });
        }
        if let Some(worker) = self.worker_on(machine) {
            self.operator.awaited.remove(&worker);
            self.drain(worker, false);
        }
    }

    /// Chooses the faults that each machine keeps for good. The cluster promises to work around any
    /// number of disks and mounts that hang, but only around one worker that sees another world.
    fn lasting_faults(&mut self) -> Vec<MachineFaults> {
        let mut lasting = vec![MachineFaults::default(); self.machines.len()];
        if !self.recipe.has(Feature::LastingFaults) {
            return lasting;
        }
        for (kept, machine) in lasting.iter_mut().zip(&self.machines) {
            *kept = MachineFaults {
                is_cut_off: false,
                narrow_link: machine.faults.narrow_link.map(NarrowLink::only_to_masters),
                is_full: false,
                lacks_secret: false,
                ..machine.faults
            };
            if kept.mount == Mount::Missing {
                kept.mount = Mount::Works;
            }
        }
        if self.recipe.has(Feature::Autoscaler) {
            return lasting;
        }

        let healthy = self.env.dice.index(lasting.len());
        lasting[healthy] = MachineFaults::default();
        let odd = (healthy + 1) % lasting.len();
        if odd == healthy {
            return lasting;
        }
        let mut witnesses = lasting.iter().enumerate().filter(|(at, _)| *at != odd);
        let has_two_witnesses =
            lasting.len() > 2 && witnesses.all(|(_, kept)| *kept == MachineFaults::default());
        lasting[odd] = MachineFaults {
            // The leader needs two workers that reach each other to blame a third.
            is_cut_off: self.machines[odd].faults.is_cut_off && has_two_witnesses,
            narrow_link: if has_two_witnesses {
                self.machines[odd].faults.narrow_link
            } else {
                lasting[odd].narrow_link
            },
            ..self.machines[odd].faults
        };
        lasting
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

    /// Ends all faults but the lasting ones. From here on, every job must end.
    pub fn on_heal(&mut self) {
        self.env.say(|| "all faults off".to_owned());
        self.faulty = false;
        self.healed_at_ms = self.env.now_ms;
        self.env.fault_rates = FaultRates::default();
        self.outside.is_store_away = false;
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
        for (machine, mut lasting) in self.lasting_faults().into_iter().enumerate() {
            // A task that needs a large worker waits for its hours and its mount.
            if self.recipe.has(Feature::Sizes) && self.machines[machine].size == Size::Large {
                lasting.rests = false;
                lasting.mount = Mount::Works;
            }
            if lasting != MachineFaults::default() {
                self.env.note(Fact::FaultLasted);
                self.env
                    .say(|| format!("machine {machine} keeps {lasting:?}"));
            }
            self.recover(machine, lasting);
            self.shorten_stall(machine);
            self.env.after(500, Event::MachineReturns { machine });
        }
    }
}
