//! `vivat run`: runs a job to its end, and prints its result.

use vivat_view::failure::{Failure, exit};
use vivat_view::hints::check_success;

use crate::app::{App, logs};
use crate::args::FlagSources;
use crate::args::job::RunArgs;
use crate::draft::{Draft, paths};
use crate::submission::fit::fit_to_cluster;
use crate::submission::result_file::ResultFile;
use crate::submission::run::run_watched;
use crate::submission::{remarks, repeat, sequential};

/// Runs the command.
pub async fn run(app: &App, args: RunArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    // A sequential job runs in this process, even if a cluster is named.
    let app = &App {
        cluster: if args.sequential {
            None
        } else {
            app.cluster.clone()
        },
        ..app.clone()
    };
    let mut draft = Draft::sized(app, args.what, &args.job, given, &paths::current_dir()?).await?;
    if args.sequential {
        draft.use_text_programs();
        repeat::without_cluster(&mut draft)?;
        remarks::note_early(app, &mut draft);
        logs::start_echo(app);
        let ran = sequential::run(app, &draft);
        logs::finish_echo(app);
        return ran;
    }
    draft.request.set_output_format(args.output_format);
    fit_to_cluster(app, &mut draft).await?;
    let written = ResultFile::redirect(app, &mut draft, args.output_format)?;
    if let Some(advice) = draft.advice() {
        app.note(&advice);
    }
    let ran = run_watched(app, draft, args.job.timeout, &check_success, args.ui).await;
    let has_result = ran
        .as_ref()
        .err()
        .is_none_or(|failure| failure.exit == exit::INPUTS_FAILED);
    if has_result && let Some(written) = written {
        written.write(app).await?;
    }
    ran
}
