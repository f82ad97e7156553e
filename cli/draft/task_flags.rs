//! Turns `--reducers 0`, `--keep-going`, `--reuse`, `--needs`, `--max-running` and `--outage-wait`
//! into settings of steps, and refuses them where they would have no effect.

use vivat_exec::{COMMAND, LITERAL_BRACES, STDOUT};
use vivat_shared::job::{StepInput, StepKind, StepSpec};
use vivat_shared::reading::PREFIX;
use vivat_shared::stage;
use vivat_shared::task_settings::{
    FILES, KEEP_GOING, KEEP_OTHERS, NEEDS, OUTAGE_WAIT, PARTS, RESULTS, REUSE, RUNNING_MAX,
    names_results,
};
use vivat_view::failure::Failure;
use vivat_view::query::{self, is_each};

use super::programs;
use crate::args::settings::JobArgs;

/// Refuses a step without reducers, as the user typed it, if its program needs them.
pub fn check_reducers(step: &StepSpec) -> Result<(), Failure> {
    if step.reducers > 0 || query::is_query(step) {
        return Ok(());
    }
    let entry = programs::find(&step.program)?;
    let has = |names: [&str; 2]| {
        names.iter().any(|it| {
            step.parameters
                .get(*it)
                .is_some_and(|value| value != "false")
        })
    };
    let needs_one = match entry.name {
        "grep" => has(["line-numbers", "count"]),
        _ if !entry.commands.is_empty() => has(["reducer", "combiner"]),
        // These would answer for each split, which looks like an answer for the input.
        name => vivat_programs::is_built_in(name),
    };
    if needs_one {
        Err(needs_shuffle(step))
    } else {
        Ok(())
    }
}

fn needs_shuffle(step: &StepSpec) -> Failure {
    Failure::usage(format!(
        "reducers: 0 means no shuffle, and this {} needs one",
        step.program
    ))
    .hint("use --reducers 1 or more")
}

/// Adds the settings to the steps that will be submitted. What a step says itself stays.
pub fn apply(steps: &mut Vec<StepSpec>, flags: &JobArgs) -> Result<(), Failure> {
    if flags.keep_going {
        keep_going(steps)?;
    }
    if let Some(limit) = flags.running_max {
        limit_running(steps, limit)?;
    }
    let count = steps.len();
    for (place, step) in steps.iter_mut().enumerate() {
        if is_each(step) {
            check_placeholders(step)?;
            step.reducers = 0;
            let has_names = place + 1 == count && flags.output.is_some();
            set(step, RESULTS, if has_names { FILES } else { PARTS });
            if !names_results(step) && vivat_exec::uses_out(&step.parameters[COMMAND]) {
                return Err(
                    Failure::usage("the files in {out} need a place").hint("add --output DEST")
                );
            }
        } else if step.reducers == 0 && !stage::PROGRAMS.contains(&step.program.as_str()) {
            if step.closes {
                return Err(needs_shuffle(step));
            }
            set(step, RESULTS, PARTS);
        }
        if let Some(needs) = flags.needs.as_ref().filter(|needs| !needs.is_empty()) {
            set(step, NEEDS, &needs.to_string());
        }
        if let Some(wait) = flags.outage_wait {
            set(step, OUTAGE_WAIT, &wait.as_ms().to_string());
        }
    }
    if flags.skipped_max > 0
        && steps
            .first()
            .is_some_and(|step| step.kind() == StepKind::PerInput)
    {
        return Err(
            Failure::usage("--skip-bad-records has no effect on a step without a shuffle")
                .hint("--keep-going alone leaves out whole files"),
        );
    }
    if flags.keep_others && !flags.reuse {
        return Err(Failure::usage("--keep-others needs --reuse")
            .hint("vivat each FILE --output DEST --reuse --keep-others -- COMMAND"));
    }
    match steps.as_mut_slice() {
        [step] if flags.reuse && names_results(step) => {
            set(step, REUSE, "true");
            if flags.keep_others {
                set(step, KEEP_OTHERS, "true");
            }
        }
        _ if flags.reuse => {
            return Err(
                Failure::usage("--reuse needs an output with results for each input")
                    .hint("vivat each INPUT --output DEST --reuse -- COMMAND"),
            );
        }
        _ => {}
    }
    Ok(())
}

/// Refuses the placeholders of GNU parallel in a step of `each`.
fn check_placeholders(step: &StepSpec) -> Result<(), Failure> {
    let given = |name: &str| step.parameters.get(name).map_or("", String::as_str);
    if given(LITERAL_BRACES) == "true" {
        return Ok(());
    }
    let found = [COMMAND, STDOUT]
        .into_iter()
        .find_map(|name| vivat_exec::foreign_placeholder(given(name)));
    let Some((typed, advice)) = found else {
        return Ok(());
    };
    let message = format!("`{typed}` is a placeholder of GNU parallel, and not of vivat: {advice}");
    Err(Failure::usage(message).hint(format!(
        "vivat has {{}}, {{name}}, {{stem}} and {{out}}; if the command needs `{typed}` as it is, \
         add -p {LITERAL_BRACES}=true"
    )))
}

fn limit_running(steps: &mut [StepSpec], limit: u32) -> Result<(), Failure> {
    if limit == 0 {
        return Err(Failure::usage("--max-running must be at least 1")
            .hint("leave it out to use all slots"));
    }
    for step in steps {
        set(step, RUNNING_MAX, &limit.to_string());
    }
    Ok(())
}

/// Returns true if a job gets backups although nobody has asked for them. A command that takes
/// longer for some files is no straggler, and a service with a limit should not be called twice.
pub fn has_backups_by_default(steps: &[StepSpec], flags: &JobArgs) -> bool {
    !flags.keep_going && flags.running_max.is_none() && !steps.iter().any(is_each)
}

fn set(step: &mut StepSpec, name: &str, value: &str) {
    step.parameters
        .entry(name.to_owned())
        .or_insert_with(|| value.to_owned());
}

/// Only a step without a shuffle can leave an input out. So a mapper gets such a step of its own,
/// and the next one shuffles what it has printed.
fn keep_going(steps: &mut Vec<StepSpec>) -> Result<(), Failure> {
    let has_mapper =
        |it: &StepSpec| it.program == vivat_exec::NAME && it.parameters.contains_key("mapper");
    let readers = steps.iter().filter(|it| it.input == StepInput::Job).count();
    let first = steps
        .first_mut()
        .filter(|it| readers == 1 && (is_each(it) || has_mapper(it)));
    let first = first.ok_or_else(|| {
        Failure::usage("--keep-going needs one step that runs a command over the input")
            .hint("it is for `each` and mappers of `exec`; others have --skip-bad-records")
    })?;
    let mut second = StepSpec {
        input: StepInput::Step(0),
        ..first.clone()
    };
    set(first, KEEP_GOING, "true");
    first.reducers = 0;
    first.parameters.remove("combiner");
    if first.parameters.remove("reducer").is_none() {
        return Ok(());
    }
    let of_mapper = ["mapper", "raw", "format", "combine-files"];
    second
        .parameters
        .retain(|name, _| !of_mapper.contains(&&**name) && !name.starts_with(PREFIX));
    for step in steps.iter_mut() {
        if let StepInput::Step(read) = &mut step.input {
            *read = read.saturating_add(1);
        }
    }
    steps.insert(1, second);
    Ok(())
}
