//! `vivat cluster snapshot save|restore`: backups of the masters' state.

use std::path::{Path, PathBuf};

use serde_json::json;
use vivat_client::{ClientError, LeaderClient};
use vivat_disk::PrivateFile;
use vivat_master::raft::backup::{self, Backup, BackupError, Restored};
use vivat_proto::v1::save_snapshot_response::Part;
use vivat_shared::ids::Seat;
use vivat_shared::shown::with_sources;
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::cluster::SnapshotCommand;
use crate::args::process::Peer;

/// Maximum number of tries. A transfer may break off when the leader changes.
const TRIES_MAX: u32 = 5;

/// Runs the command.
pub async fn snapshot(app: &App, command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save { file, dir: None } => {
            let index = save(&app.client()?, &file).await?;
            saved(app, &file, index)
        }
        SnapshotCommand::Save {
            file,
            dir: Some(dir),
        } => {
            let backup = blocking(move || backup::of_directory(&dir)).await?;
            tell_tail(app, &backup);
            let failed = |error| Failure::file("write", &file, &error);
            let mut new = PrivateFile::new(&file).map_err(failed)?;
            for part in &backup.parts {
                new.write(part.as_ref()).map_err(failed)?;
            }
            new.replace().map_err(failed)?;
            saved(app, &file, backup.index)
        }
        SnapshotCommand::Restore { file, dir, id } => restore(app, file, dir, id).await,
    }
}

async fn restore(app: &App, file: PathBuf, dir: PathBuf, id: Peer) -> Result<(), Failure> {
    let seat = id.seat;
    let work = move || backup::restore(&file, &dir, Seat(seat), &id.address);
    let Restored {
        cluster_id,
        node_id,
        index,
    } = blocking(work).await?;
    let cluster_id = cluster_id.to_string();
    let json = json!({"cluster_id": cluster_id, "id": seat, "node_id": node_id, "index": index});
    let text = format!(
        "seat {seat} has the state after entry {index} and is the only voter, as {node_id}: \
         start it, then add the others"
    );
    app.show(&json, seat, &text)
}

/// Reports trailing entries that this master does not know to be committed. The backup keeps them,
/// because they may have been acknowledged.
fn tell_tail(app: &App, backup: &Backup) {
    if backup.index > backup.committed {
        app.note(&format!(
            "entries {} to {} are included, but this master does not know yet whether they are \
             committed",
            backup.committed + 1,
            backup.index
        ));
    }
}

fn saved(app: &App, file: &Path, index: u64) -> Result<(), Failure> {
    let shown = file.display().to_string();
    let became = format!("has the state after entry {index}");
    app.print_change(&json!({"file": shown, "index": index}), &shown, &became)
}

async fn save(client: &LeaderClient, file: &Path) -> Result<u64, Failure> {
    let failed = |error| Failure::file("write", file, &error);
    let mut last = None;
    for _ in 0..TRIES_MAX {
        let mut parts = client.save_snapshot().await?;
        let mut new = PrivateFile::new(file).map_err(failed)?;
        let (mut bytes, mut checksum) = (0, 0);
        loop {
            let part = match parts.message().await {
                Ok(answer) => answer.and_then(|answer| answer.part),
                Err(status) => {
                    last = Some(status);
                    break;
                }
            };
            match part {
                Some(Part::Chunk(chunk)) => {
                    bytes += chunk.len() as u64;
                    checksum = crc32c::crc32c_append(checksum, &chunk);
                    new.write(&chunk).map_err(failed)?;
                }
                Some(Part::End(end)) if end.bytes == bytes && end.checksum == checksum => {
                    new.replace().map_err(failed)?;
                    return Ok(end.index);
                }
                Some(Part::End(_)) | None => break,
            }
        }
    }
    Err(match last {
        Some(status) => ClientError::Refused(Box::new(status)).into(),
        None => Failure::new(
            "temporary",
            exit::TEMPORARY,
            "the state arrived incomplete or damaged",
        ),
    })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await?;
    done.map_err(refused)
}

fn refused(error: BackupError) -> Failure {
    let message = with_sources(&error);
    match error {
        BackupError::Storage { source, .. } if source.is_in_use() => {
            Failure::conflict(message).hint("stop the master that has it")
        }
        BackupError::Storage { .. } | BackupError::Log { .. } => Failure::failed(message),
        BackupError::State { .. } => Failure::failed(message)
            .hint("if another version wrote the backup, restore it with that version"),
        BackupError::Nothing { .. } => Failure::not_found(message),
        BackupError::NotEmpty { .. } => Failure::conflict(message).hint(
            "choose an empty directory, or move away what is in this one: nothing is overwritten",
        ),
    }
}
