//! `apply` as a function: scripts, random commands, bounds and sizes.

mod blocks;
mod constant_load;
mod demand;
mod disk_limits;
mod kept_stages;
mod keys;
mod leaving;
mod limits;
mod million;
mod model;
mod owner_slots;
mod released;
mod reliance;
mod schedule_repeats;
mod schedule_times;
mod schedules;
mod script;
mod scripts;
mod secrets;
