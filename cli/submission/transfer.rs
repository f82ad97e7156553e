//! Decides whether workers use the files of this machine in place, or the command copies them.
//!
//! A worker of this machine sees the same files, but may run as another user. Any such worker may
//! get a task, so a file stays in place only if all of them can open it.

use std::collections::BTreeSet;
use std::path::Path;

use rustix::fs::Access;
use vivat_client::{LeaderClient, host};
use vivat_shared::permission::WorkerSettings;
use vivat_shared::settings::{LEAVES_LABEL, USER_LABEL};
use vivat_shared::view::WorkerState;
use vivat_view::failure::Failure;
use vivat_view::job_text::is_temporary_result;

use crate::draft::paths::Location;
use crate::draft::{Draft, piped};
use crate::process::account::Account;

/// What a command copies between this machine and the workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    /// Workers read and write in place.
    Nothing,
    /// Workers read in place, and the command fetches the result.
    Output,
    /// The command uploads the files, and fetches the result.
    Everything,
}

/// What a command does after it has submitted its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attendance {
    /// It ends, so it cannot fetch a result.
    Detaches,
    /// It waits. Without an output, the result is a dataset.
    Waits,
    /// It waits. Without an output, it prints the result.
    Prints,
}

impl Transfer {
    /// Chooses for a job that needs these `files` of this machine.
    ///
    /// # Errors
    ///
    /// If there is no leader.
    pub async fn choose(
        client: &LeaderClient,
        draft: &Draft,
        files: &[&Path],
        attendance: Attendance,
    ) -> Result<Self, Failure> {
        let Some(accounts) = foreign_accounts(client, files).await? else {
            return Ok(Self::Everything);
        };
        if accounts.is_empty() {
            return Ok(Self::Nothing);
        }
        let draft = draft.clone();
        tokio::task::spawn_blocking(move || Self::for_accounts(&accounts, &draft, attendance))
            .await
            .map_err(|_| Failure::failed("listing the input panicked"))
    }

    fn for_accounts(accounts: &BTreeSet<Account>, draft: &Draft, attendance: Attendance) -> Self {
        let in_place = draft.paths_needed_in_place();
        let is_movable = |place: &&Location| {
            !place.everyone && in_place.iter().all(|(path, _)| *path != place.path)
        };
        let output = draft.output.as_ref().filter(is_movable);
        if output.is_some() && (attendance == Attendance::Detaches || draft.reuses()) {
            // A fetch would be refused. The workers may have rights that the modes do not show.
            return Self::Nothing;
        }

        let side_files = draft.side_files.iter().map(|(_, place)| place);
        // A side folder cannot be uploaded, and the job may not need its private files.
        let side_files = side_files.filter(|place| !place.is_local_folder());
        let mut sources = draft.inputs.iter().chain(side_files).filter(is_movable);
        if sources.any(|place| is_private(place, accounts, draft)) {
            return Self::Everything;
        }

        let Some(output) = output.map(|place| Path::new(&place.path)) else {
            let is_printed = draft.output.is_none() && attendance == Attendance::Prints;
            return if is_printed {
                Self::Output
            } else {
                Self::Nothing
            };
        };
        // Root could write a temporary result, but this user could not delete it.
        if !is_temporary_result(&output.to_string_lossy())
            && accounts.iter().all(|account| account.may_write(output))
        {
            Self::Nothing
        } else if draft.inputs.iter().any(|input| may_overlap(input, output)) {
            // Only the upload would know to skip the earlier result.
            Self::Everything
        } else {
            Self::Output
        }
    }
}

/// Returns true if an output exists, and an input may include files of it.
fn may_overlap(input: &Location, output: &Path) -> bool {
    let Ok(output) = output.canonicalize() else {
        return false;
    };
    // Of a glob, this is the folder before the first wildcard.
    let existing = Path::new(&input.path)
        .ancestors()
        .find_map(|path| path.canonicalize().ok());
    existing.is_some_and(|input| output.starts_with(&input) || input.starts_with(&output))
}

/// Returns true if a place has a file that this process may read, and one of the accounts may not.
fn is_private(place: &Location, accounts: &BTreeSet<Account>, draft: &Draft) -> bool {
    let is_closed = |path: &Path| {
        accounts.iter().any(|account| !account.may_read(path))
            && rustix::fs::access(path, Access::READ_OK).is_ok()
    };
    let path = Path::new(&place.path);
    if piped::is_piped(path) {
        return false;
    }
    if is_closed(path) {
        return true;
    }
    if path.is_file() {
        return false;
    }

    // The job's plan reports what cannot be listed.
    let patterns = [place.clone().input(&host::identity())];
    let files =
        vivat_files::source::list_inputs(&patterns, &draft.own_output()).unwrap_or_default();
    let paths = files.iter().map(|file| Path::new(&file.path));
    let folders: BTreeSet<&Path> = paths.clone().filter_map(Path::parent).collect();
    folders.into_iter().chain(paths).any(is_closed)
}

/// Returns true if local files must be copied to the workers, whatever their modes. That is so if
/// some workers are alive, but none of them runs on this machine and opens these files to jobs. If
/// no worker is alive, the job may wait for one on this machine, and `job why` says so. Standard
/// input is always copied, because it ends with the command.
///
/// # Errors
///
/// If there is no leader.
pub async fn needs_upload(client: &LeaderClient, files: &[&Path]) -> Result<bool, Failure> {
    Ok(foreign_accounts(client, files).await?.is_none())
}

/// Returns the other users among the workers that would use these files in place, or `None` under
/// the conditions of [`needs_upload`]. Workers up to release 0.5.0 do not tell their user.
async fn foreign_accounts(
    client: &LeaderClient,
    files: &[&Path],
) -> Result<Option<BTreeSet<Account>>, Failure> {
    if files.is_empty() {
        return Ok(Some(BTreeSet::new()));
    }
    if files.iter().any(|path| piped::is_piped(path)) {
        return Ok(None);
    }

    let host = host::identity();
    let mut nodes = client.list_workers().await?;
    nodes.retain(|node| match node.worker.state {
        WorkerState::Live => true,
        // An admin's drain may end, but a worker that leaves will not run the job.
        WorkerState::Draining => !node.worker.labels.contains_key(LEAVES_LABEL),
        WorkerState::Lost | WorkerState::Stopped => false,
    });
    let any_live = !nodes.is_empty();
    nodes.retain(|node| {
        let settings = WorkerSettings {
            labels: &node.worker.labels,
            is_for_admin: client.is_admin(),
        };
        let open = settings.open_files();
        node.host == host && files.iter().all(|path| open.have(path))
    });
    if any_live && nodes.is_empty() {
        return Ok(None);
    }
    let accounts = nodes
        .iter()
        .filter_map(|node| Account::from_label(node.worker.labels.get(USER_LABEL)?))
        .filter(Account::is_foreign);
    Ok(Some(accounts.collect()))
}
