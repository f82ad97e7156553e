//! Reads an output of objects. It must be complete, and only the objects that its manifest lists
//! are read.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use futures_util::StreamExt;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::part_name;

use super::MANIFEST_BYTES_MAX;
use crate::output::manifest::{Manifest, ManifestPart};
use crate::remote::{Location, RemoteError, RemoteObject, Stores, retry_for, shown};
use crate::results::{MANIFEST, SUCCESS};

/// How many tries at one part may make no progress, in total.
const TRIES_MAX: u32 = 5;

/// A complete output below a prefix of an object store.
#[derive(Debug)]
pub struct ObjectResult {
    prefix: RemoteObject,
    display: String,
    manifest: Manifest,
}

/// Why an output could not be printed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The output does not exist, is not complete, or cannot be read.
    #[error(transparent)]
    Cause(#[from] FailureCause),
    /// The bytes could not be written to their destination.
    #[error("cannot write the parts")]
    Write(#[source] io::Error),
}

impl ObjectResult {
    /// Opens the output at a URL, with the credentials of this process.
    ///
    /// # Errors
    ///
    /// Returns `InputNotFound` if there is no output, and `InvalidInput` if it is not complete.
    pub async fn open(url: &str) -> Result<Self, FailureCause> {
        let display = shown(url);
        let location = Location::parse(url).map_err(|reason| FailureCause::InputUnreadable {
            path: display.clone(),
            detail: reason.to_owned(),
        })?;
        let failed = |error: RemoteError| error.of_input(&display);
        let prefix = Stores::for_client().object(&location).map_err(failed)?;
        let (manifest, success) = (prefix.below(MANIFEST), prefix.below(SUCCESS));
        let read = retry_for(|| manifest.read(MANIFEST_BYTES_MAX)).await;
        let (json, _) = read.map_err(failed)?;
        let invalid = |detail: &str| FailureCause::InvalidInput {
            path: display.clone(),
            detail: detail.to_owned(),
        };
        let manifest = Manifest::decode(&json).map_err(|error| invalid(&error.to_string()))?;
        match retry_for(|| success.look()).await {
            Ok(_) => {}
            Err(RemoteError::NotFound) => return Err(invalid("the output is not complete")),
            Err(error) => return Err(failed(error)),
        }
        Ok(Self {
            prefix,
            display,
            manifest,
        })
    }

    /// Returns the manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Passes the bytes of all parts to `write`, in order.
    ///
    /// # Errors
    ///
    /// Returns a [`ReadError`]. Earlier bytes have already been passed to `write`. A part's
    /// checksum is verified only at the part's end.
    pub async fn copy(
        &self,
        mut write: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ReadError> {
        for part in self.manifest.parts() {
            self.copy_part(part, &mut write).await?;
        }
        Ok(())
    }

    /// Writes each part to a new file in a directory, and returns the files in order.
    ///
    /// # Errors
    ///
    /// Returns a [`ReadError`]. Files that were already written are kept.
    pub async fn save(&self, directory: &Path) -> Result<Vec<PathBuf>, ReadError> {
        let mut files = Vec::new();
        for (partition, part) in (0..).zip(self.manifest.parts()) {
            let path = directory.join(part_name(partition));
            let mut file = File::create_new(&path).map_err(ReadError::Write)?;
            let mut write = |bytes: &[u8]| file.write_all(bytes);
            self.copy_part(part, &mut write).await?;
            files.push(path);
        }
        Ok(files)
    }

    async fn copy_part(
        &self,
        part: &ManifestPart,
        write: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), ReadError> {
        let Some(key) = part.key() else {
            return Err(self.invalid("its manifest names no objects").into());
        };
        let mut copy = Copy {
            object: self.prefix.below(key),
            bytes: part.bytes,
            position: 0,
            crc32c: 0,
        };
        match copy.run(write).await {
            Ok(()) => {}
            Err(ControlFlow::Break(error)) => return Err(ReadError::Write(error)),
            Err(ControlFlow::Continue(error)) => {
                return Err(error.of_input(&format!("{}/{key}", self.display)).into());
            }
        }
        if Some(copy.crc32c) != part.crc32c() {
            let detail = format!("{key} does not have the checksum in the manifest");
            return Err(self.invalid(&detail).into());
        }
        Ok(())
    }

    fn invalid(&self, detail: &str) -> FailureCause {
        FailureCause::InvalidInput {
            path: self.display.clone(),
            detail: detail.to_owned(),
        }
    }
}

/// A part that is being copied.
struct Copy {
    object: RemoteObject,
    bytes: u64,
    position: u64,
    crc32c: u32,
}

/// `Break` is a write error, which is final. `Continue` is a store error, which may be retried.
type CopyError = ControlFlow<io::Error, RemoteError>;

impl Copy {
    async fn run(
        &mut self,
        write: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), CopyError> {
        let mut tries = 0;
        while self.position < self.bytes {
            let before = self.position;
            match self.stream(write).await {
                Ok(()) => {}
                Err(ControlFlow::Continue(RemoteError::Temporary { .. }))
                    if self.position > before => {}
                Err(ControlFlow::Continue(RemoteError::Temporary { .. })) if tries < TRIES_MAX => {
                    tries += 1;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn stream(
        &mut self,
        write: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), CopyError> {
        let range = self.position..self.bytes;
        let object = &self.object;
        let got = retry_for(|| object.get_part(Some(range.clone()))).await;
        let mut pieces = got.map_err(ControlFlow::Continue)?.pieces;
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(ControlFlow::Continue)?;
            write(&piece).map_err(ControlFlow::Break)?;
            self.crc32c = crc32c::crc32c_append(self.crc32c, &piece);
            self.position += piece.len() as u64;
        }
        if self.position < self.bytes {
            return Err(ControlFlow::Continue(RemoteError::Temporary {
                detail: "the server ended too early".to_owned(),
            }));
        }
        Ok(())
    }
}
