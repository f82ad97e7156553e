//! The statements about the versions of a Delta table: `vacuum`, `restore` and `describe history`.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use vivat_shared::cause::FailureCause;
use vivat_shared::details::Vacuumed;
use vivat_shared::query::{DELTA, DRY_RUN, RESTORE_TIME_MS, RESTORE_VERSION, RETAIN_HOURS, YES};
use vivat_shared::shown::shown;
use vivat_shared::table_output::Operation;
use vivat_shared::view::JobView;
use vivat_table::{History, Query, Restore, RestorePoint, Vacuum};
use vivat_view::failure::Failure;
use vivat_view::hints::check_success;

use super::{Session, table_flags};
use crate::app::confirm::confirm;
use crate::args::settings::Param;
use crate::draft::Draft;
use crate::submission::run::run_draft;

impl Session<'_> {
    /// Only a worker knows the table's retention, so a terminal is asked after its refusal.
    pub(super) async fn vacuum(&self, vacuum: Vacuum) -> Result<(), Failure> {
        let app = self.app;
        let timeout = self.args.job.timeout;
        let draft = self.draft_vacuum(&vacuum, self.args.yes).await?;
        if self.args.detach {
            return self.detach(draft).await;
        }

        let refused = OnceLock::new();
        let ended = |job: &JobView| {
            refused.get_or_init(|| needs_confirmation(job));
            check_success(job)?;
            self.print_dry_run(job)
        };
        let ran = run_draft(app, draft, timeout, &ended).await;
        if refused.get() != Some(&true) || !io::stdin().is_terminal() {
            return ran;
        }

        let table = shown(&vacuum.table);
        let question = format!("Delete versions of {table} that its retention would keep?");
        confirm(false, &question).await?;
        let confirmed = self.draft_vacuum(&vacuum, true).await?;
        run_draft(app, confirmed, timeout, &check_success).await
    }

    async fn draft_vacuum(&self, vacuum: &Vacuum, is_confirmed: bool) -> Result<Draft, Failure> {
        let settings = [
            vacuum
                .retain_hours
                .map(|hours| (RETAIN_HOURS, hours.to_string())),
            vacuum.is_dry_run.then(|| (DRY_RUN, true.to_string())),
            is_confirmed.then(|| (YES, true.to_string())),
        ];
        self.draft_operation(Operation::Vacuum, &vacuum.table, settings)
            .await
    }

    pub(super) async fn restore(&self, restore: Restore) -> Result<(), Failure> {
        let settings = [
            Some(match restore.point {
                RestorePoint::Version(version) => (RESTORE_VERSION, version.to_string()),
                RestorePoint::TimeMs(time_ms) => (RESTORE_TIME_MS, time_ms.to_string()),
            }),
            restore.explains.then(|| (DRY_RUN, true.to_string())),
            self.args.yes.then(|| (YES, true.to_string())),
        ];
        let draft = self
            .draft_operation(Operation::Restore, &restore.table, settings)
            .await?;
        if self.args.detach {
            return self.detach(draft).await;
        }

        let ended = |job: &JobView| {
            check_success(job)?;
            if !restore.explains || self.app.print.is_json() {
                return Ok(());
            }
            self.app.lines(
                vivat_view::restore::report(job)
                    .iter()
                    .map(vivat_view::restore::describe),
            )
        };
        run_draft(self.app, draft, self.args.job.timeout, &ended).await
    }

    async fn draft_operation(
        &self,
        operation: Operation,
        table: &str,
        settings: impl IntoIterator<Item = Option<(&'static str, String)>>,
    ) -> Result<Draft, Failure> {
        let mut args = table_flags::for_operation(self.args, operation, table)?;
        for (key, value) in settings.into_iter().flatten() {
            args.job.params.push(Param {
                key: key.to_owned(),
                value,
            });
        }

        // The job's commit does all the work. Its query is only shown.
        let query = Query {
            text: format!("/* {} */ select 1", operation.name()),
            inputs: vec![table.to_owned()],
            ..Query::default()
        };
        self.draft(query, &args, DELTA, false).await
    }

    fn print_dry_run(&self, job: &JobView) -> Result<(), Failure> {
        match job.details.get::<Vacuumed>() {
            Some(found) if found.dry_run && !self.app.print.is_json() => self
                .app
                .lines(found.first_files.iter().map(|name| shown(name))),
            Some(_) | None => Ok(()),
        }
    }

    /// Runs the query that `describe history` stands for.
    pub(super) async fn history(&mut self, history: History) -> Result<(), Failure> {
        let table = history.table.replace('\'', "''");
        let limit = history
            .limit
            .map_or_else(String::new, |limit| format!(", commits => {limit}"));
        let query = format!("select * from delta_history('{table}'{limit}) order by version desc");
        Box::pin(self.run(&query)).await.map(drop)
    }
}

fn needs_confirmation(job: &JobView) -> bool {
    matches!(
        job.failure.as_ref().map(|failure| &failure.cause),
        Some(FailureCause::InvalidParameter { parameter, .. }) if parameter == RETAIN_HOURS
    )
}
