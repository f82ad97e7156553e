//! `vivat cluster snapshot save|restore`: backups of the masters' state.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde_json::json;
use vivat_client::{ClientError, LeaderClient};
use vivat_master::raft::backup::{self, Backup, BackupError, Restored};
use vivat_proto::v1::save_snapshot_response::Part;
use vivat_shared::ids::Seat;

use crate::app::App;
use crate::args::Print;
use crate::args::cluster::SnapshotCommand;
use crate::args::process::Peer;
use crate::failure::{Failure, chain, exit};

/// Maximum number of tries. A transfer may break off when the leader changes.
const TRIES_MAX: u32 = 5;
/// Read and write for the owner only: the state is confidential.
const SECRET_MODE: u32 = 0o600;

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
            let new = NewFile::create(&file)?;
            let write = |mut new: NewFile, part| new.write(part).map(|()| new);
            let new = backup
                .parts
                .iter()
                .map(AsRef::as_ref)
                .try_fold(new, write)?;
            new.keep()?;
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
    match app.print {
        Print::Json | Print::Ndjson => app.json(&json!({
            "cluster_id": cluster_id.to_string(),
            "id": seat,
            "node_id": node_id.0,
            "index": index,
        })),
        Print::Name => app.data(&format!("{seat}\n")),
        Print::Table | Print::Wide => app.data(&format!(
            "seat {seat} has the state after entry {index} and is the only voter, as {node_id}: \
             start it, then add the others\n"
        )),
    }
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
    let mut last = None;
    for _ in 0..TRIES_MAX {
        let mut parts = client.save_snapshot().await?;
        let mut new = NewFile::create(file)?;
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
                    new.keep()?;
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
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.map_err(|error| Failure::failed(error.to_string()))?;
    done.map_err(refused)
}

fn refused(error: BackupError) -> Failure {
    let message = chain(&error);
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

/// A file that gets its name only when it is complete.
struct NewFile {
    file: File,
    written: PathBuf,
    path: PathBuf,
}

impl NewFile {
    fn create(path: &Path) -> Result<Self, Failure> {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".new-{}", std::process::id()));
        let written = PathBuf::from(name);
        let create = || -> io::Result<File> {
            let file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(SECRET_MODE)
                .open(&written)?;
            // A file left by an earlier run may have another mode.
            file.set_permissions(Permissions::from_mode(SECRET_MODE))?;
            Ok(file)
        };
        let file = create().map_err(|error| Failure::file("create", &written, &error))?;
        Ok(Self {
            file,
            written,
            path: path.to_owned(),
        })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = self.file.write_all(bytes);
        written.map_err(|error| Failure::file("write", &self.written, &error))
    }

    fn keep(self) -> Result<(), Failure> {
        let keep = || -> io::Result<()> {
            self.file.sync_all()?;
            fs::rename(&self.written, &self.path)?;
            let parent = self.path.parent();
            let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
            File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
        };
        keep().map_err(|error| Failure::file("write", &self.path, &error))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // The temporary file is either incomplete, or was already renamed by `keep`.
        let _gone = fs::remove_file(&self.written);
    }
}
