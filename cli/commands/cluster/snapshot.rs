//! `vivat cluster snapshot save|restore`: backups of the masters' state.
//!
//! A backup replaces only one whose entries it all has. So the nightly command of a cluster that is
//! new, or was restored from an older backup, keeps the last good one.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde_json::json;
use vivat_client::{ClientError, LeaderClient};
use vivat_disk::PrivateFile;
use vivat_master::raft::backup::{self, Backup, BackupError, Position, Restored};
use vivat_proto::v1::save_snapshot_response::Part;
use vivat_shared::ids::Seat;
use vivat_shared::shown::with_sources;
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::cluster::SnapshotCommand;
use crate::args::process::Peer;

/// Maximum number of tries. A transfer may break off when the leader changes.
const TRIES_MAX: u32 = 5;

/// Where a backup goes.
#[derive(Clone, Copy)]
struct Target<'a> {
    file: &'a Path,
    /// The backup in that file, if the new one must include it.
    former: Option<Position>,
}

/// A backup that is being written.
struct NewBackup<'a> {
    target: Target<'a>,
    file: PrivateFile,
    /// A copy of the bytes, if there is a former backup to compare them with.
    content: Vec<u8>,
}

impl<'a> NewBackup<'a> {
    fn new(target: Target<'a>) -> Result<Self, Failure> {
        let file = PrivateFile::new(target.file)
            .map_err(|error| Failure::file("write", target.file, &error))?;
        Ok(Self {
            target,
            file,
            content: Vec::new(),
        })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.target.former.is_some() {
            self.content.extend_from_slice(bytes);
        }
        self.file
            .write(bytes)
            .map_err(|error| Failure::file("write", self.target.file, &error))
    }

    /// Puts the file in its place, unless that would lose a part of the former backup.
    async fn finish(self) -> Result<(), Failure> {
        let Self {
            target,
            file,
            content,
        } = self;
        if let Some(former) = target.former {
            let path = target.file.to_owned();
            let new = tokio::task::spawn_blocking(move || Position::from_content(&path, content))
                .await?
                .map_err(|error| {
                    let cause = with_sources(&error);
                    kept(
                        target.file,
                        &format!("cannot be compared with the new backup: {cause}"),
                    )
                })?;
            if new.cluster_id != former.cluster_id {
                let problem = format!("is a backup of another cluster, {}", former.cluster_id);
                return Err(kept(target.file, &problem));
            }
            if !new.includes(&former) {
                let problem = "may have changes that this state lacks, as after a restore";
                return Err(kept(target.file, problem));
            }
        }
        file.replace()
            .map_err(|error| Failure::file("write", target.file, &error))
    }
}

/// Runs the command.
pub async fn snapshot(app: &App, command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save {
            file,
            dir,
            overwrite,
        } => {
            let former = if overwrite {
                None
            } else {
                former_backup(&file).await?
            };
            let target = Target {
                file: &file,
                former,
            };
            let index = match dir {
                Some(dir) => save_directory(app, dir, target).await?,
                None => save(&app.client()?, target).await?,
            };
            saved(app, &file, index)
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

/// Returns the position of the backup in a file, or `None` if the file is missing or empty.
///
/// # Errors
///
/// Exit 4 if it holds anything else.
async fn former_backup(file: &Path) -> Result<Option<Position>, Failure> {
    match file.metadata() {
        Ok(found) if found.is_file() && found.len() == 0 => return Ok(None),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Failure::file("read", file, &error)),
        Ok(_) => {}
    }
    let path = file.to_owned();
    match tokio::task::spawn_blocking(move || Position::from_file(&path)).await? {
        Ok(Some(position)) => Ok(Some(position)),
        Ok(None) => Err(kept(file, "exists, and cannot be read as a backup")),
        Err(error) => {
            let cause = with_sources(&error);
            Err(kept(
                file,
                &format!("is a backup that cannot be compared: {cause}"),
            ))
        }
    }
}

fn kept(file: &Path, problem: &str) -> Failure {
    Failure::conflict(format!("{} {problem}", file.display()))
        .hint("choose another name, or add --overwrite to replace it")
}

async fn save_directory(app: &App, dir: PathBuf, target: Target<'_>) -> Result<u64, Failure> {
    let backup = blocking(move || backup::of_directory(&dir)).await?;
    tell_tail(app, &backup);
    let mut new = NewBackup::new(target)?;
    for part in &backup.parts {
        new.write(part)?;
    }
    new.finish().await?;
    Ok(backup.index)
}

async fn save(client: &LeaderClient, target: Target<'_>) -> Result<u64, Failure> {
    let mut last = None;
    for _ in 0..TRIES_MAX {
        let mut parts = client.save_snapshot().await?;
        let mut new = NewBackup::new(target)?;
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
                    new.write(&chunk)?;
                }
                Some(Part::End(end)) if end.bytes == bytes && end.checksum == checksum => {
                    new.finish().await?;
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
