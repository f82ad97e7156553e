//! Changes that several commands have in common. An effect writes the state and reports events. Its
//! caller has checked that the change is allowed.

mod attempts;
mod credit;
mod early_stages;
mod ending;
mod guesses;
mod history;
mod kept_stages;
mod logs;
mod notices;
mod output;
mod reading;
mod repeats;
mod reuse;
mod rounds;
mod stages;
mod workers;

pub(super) use attempts::{
    Lost, accept, charge_loss, crash_failure, input_of, lose_map, release, requeue, revoke,
};
pub(super) use early_stages::{begin_early_stages, is_out_of_order, plan_in_order};
pub(super) use ending::end_job;
pub(super) use guesses::{may_plan_maps_again, plan_maps_again};
pub(super) use history::{keep_rows, note_run};
pub(super) use kept_stages::{drop_kept_stages, reuse_stages};
pub(super) use logs::{LogOf, forget_kept, keep_log};
pub(super) use notices::{NoticeOutcome, drop_notice, end_try, owe};
pub(super) use output::{
    asks_to_replace, finish_output, lose_outputs, output_name, release_dataset,
};
pub(super) use reading::keep_first;
pub(super) use repeats::{reset_reduces, supersedes};
pub(super) use reuse::{drop_kept_tasks, use_findings};
pub(super) use rounds::{close_round, end_work, fail_job, keep_broadcast, let_go, open_output};
pub(super) use stages::{
    begin_stage, end_stage, has_lost_input, known_reason, plan_again, replan_lost_stages,
};
pub(super) use workers::{
    expire, forget_worker, lose_all_unreadable, lose_segments, lose_unreadable,
};
