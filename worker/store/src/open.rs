//! Opens a store: finds the blocks that earlier processes wrote, and checks that they are complete.
//!
//! Only footers are read, all of them before anything is changed: if a newer program wrote one of
//! the files, the store stays as it is. An earlier process may not have synced the names of its
//! last files. They are synced before any block is reported, because a reported block must survive
//! a power cut.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{Receiver, channel};
use std::{fs, io};

use parking_lot::Mutex;
use vivat_disk::FileLock;
use vivat_shared::ids::BlockId;

use crate::error::{Damage, StoreError, is_disk_fault};
use crate::format::{FOOTER_BYTES, FOOTER_SIZE, Footer, HEADER_BYTES};
use crate::layout::{Layout, SHARDS, parse_file_name};
use crate::quarantine::Quarantine;
use crate::rights;
use crate::space::{Space, block_charge, charge};
use crate::store::reader::refuse_newer;
use crate::store::{DamagedBlock, Entry, Inner, Shard, Store, sync_directory};

/// An opened store, and what was found in it.
#[derive(Debug)]
pub struct Opened {
    /// The store.
    pub store: Store,
    /// Receives each lost copy once, starting with those found while opening. The channel is
    /// unbounded, so occasional polling is enough.
    pub damaged: Receiver<DamagedBlock>,
    /// Number of unknown files among the blocks. They are left alone.
    pub strangers: u64,
}

impl Store {
    /// Opens the store in a directory, which is created if it is missing. Blocks may take
    /// `budget_bytes`. If they take more already, new ones are refused.
    ///
    /// # Errors
    ///
    /// Returns [`StoreError::InUse`], or [`StoreError::NewerFormat`] if a newer program wrote a
    /// block, or an error of the operating system. After `NewerFormat`, nothing has been changed.
    pub fn open(root: &Path, budget_bytes: u64) -> Result<Opened, StoreError> {
        Self::open_as(root, budget_bytes, true)
    }

    /// Like [`Self::open`], for a directory that is deleted when the process ends. Nothing is
    /// synced, so finished blocks do not survive a power cut.
    ///
    /// # Errors
    ///
    /// See [`Self::open`].
    pub fn open_temporary(root: &Path, budget_bytes: u64) -> Result<Opened, StoreError> {
        Self::open_as(root, budget_bytes, false)
    }

    fn open_as(root: &Path, budget_bytes: u64, syncs: bool) -> Result<Opened, StoreError> {
        let layout = Layout::new(root);
        make_directories(&layout)?;
        if syncs {
            sync_directories(&layout)?;
        }
        let lock_file = take_lock(&layout)?;
        let found = (0..=u8::MAX).map(|shard| look_through(&layout, shard));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        remove_new_files(&layout)?;
        let space = Space::new(root, budget_bytes);
        let quarantine = Quarantine::open(&layout.damaged(), &space)
            .map_err(StoreError::io("list", &layout.damaged()))?;
        let (sender, damaged) = channel();
        let inner = Inner {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            making: Mutex::default(),
            index: Mutex::default(),
            quarantine: Mutex::new(quarantine),
            damaged: sender,
            stopped: AtomicBool::new(false),
            next_number: AtomicU64::new(0),
            syncs,
            _lock: lock_file,
            layout,
            space,
        };
        let store = Self {
            inner: Arc::new(inner),
        };
        let strangers = found.iter().map(|shard| shard.strangers).sum();
        for (number, shard) in (0..=u8::MAX).zip(found) {
            store.take_over(number, shard);
        }
        Ok(Opened {
            store,
            damaged,
            strangers,
        })
    }

    /// Adds the blocks that were found in a shard, and moves damaged files aside.
    fn take_over(&self, number: u8, found: FoundShard) {
        let inner = &self.inner;
        *self.lock_shard(number) = Shard {
            is_made: found.is_made,
        };
        for (id, footer) in found.blocks {
            let entry = Entry {
                bytes: footer.bytes,
                crc32c: footer.crc32c,
                generation: self.next_number(),
            };
            inner.space.add_used(block_charge(entry.bytes));
            self.lock_index().insert(id, entry);
        }
        for (id, BadFile { damage, file_bytes }) in found.bad {
            let charge = charge(file_bytes);
            inner.space.add_used(charge);
            let path = inner.layout.block(id);
            inner
                .quarantine
                .lock()
                .take(&inner.layout.damaged(), &path, charge, &inner.space);
            // This cannot fail, because the receiver still exists.
            inner.damaged.send(DamagedBlock { id, damage }).ok();
        }
    }
}

/// The content of a shard's directory.
#[derive(Debug, Default)]
struct FoundShard {
    is_made: bool,
    blocks: Vec<(BlockId, Footer)>,
    bad: Vec<(BlockId, BadFile)>,
    /// Number of unknown files.
    strangers: u64,
}

/// Reads the footers of a shard. Changes nothing, except to restore missing permissions.
fn look_through(layout: &Layout, shard: u8) -> Result<FoundShard, StoreError> {
    let folder = layout.shard(shard);
    let names = rights::open(layout.root(), &folder).and_then(|_| names_in(&folder));
    let names = match names {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(FoundShard::default()),
        names => names.map_err(StoreError::io("list", &folder))?,
    };
    sync_directory(&folder)?;
    let mut found = FoundShard {
        is_made: true,
        ..FoundShard::default()
    };
    for name in names {
        let path = folder.join(&name);
        match parse_file_name(&name).filter(|id| layout.block(*id) == path) {
            None => found.strangers += 1,
            Some(id) => match read_footer(layout.root(), &path, id)? {
                Ok(footer) => found.blocks.push((id, footer)),
                Err(bad) => found.bad.push((id, bad)),
            },
        }
    }
    Ok(found)
}

/// A damaged file.
#[derive(Debug)]
struct BadFile {
    damage: Damage,
    file_bytes: u64,
}

/// Returns the footer of a file, or how the file is damaged. The outer error does not mean damage:
/// either this process has a problem, such as too many open files, or a newer program wrote the
/// file.
fn read_footer(
    root: &Path,
    path: &Path,
    id: BlockId,
) -> Result<Result<Footer, BadFile>, StoreError> {
    let fault = |error: io::Error, what, offset, file_bytes| {
        if is_disk_fault(&error) {
            let damage = Damage::Unreadable { offset };
            return Ok(Err(BadFile { damage, file_bytes }));
        }
        Err(StoreError::io(what, path)(error))
    };
    let file = match rights::open(root, path) {
        Ok(file) => file,
        Err(error) => return fault(error, "open", 0, 0),
    };
    let file_bytes = match file.metadata() {
        Ok(metadata) => metadata.len(),
        Err(error) => return fault(error, "look at", 0, 0),
    };
    if file_bytes < HEADER_BYTES + FOOTER_BYTES {
        refuse_newer(&file, path)?;
        let damage = Damage::Length { found: file_bytes };
        return Ok(Err(BadFile { damage, file_bytes }));
    }
    let mut found = [0; FOOTER_SIZE];
    let offset = file_bytes - FOOTER_BYTES;
    if let Err(error) = file.read_exact_at(&mut found, offset) {
        return fault(error, "read", offset, file_bytes);
    }
    match Footer::decode(id, &found, file_bytes) {
        Ok(footer) => Ok(Ok(footer)),
        Err(damage) => {
            refuse_newer(&file, path)?;
            Ok(Err(BadFile { damage, file_bytes }))
        }
    }
}

fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// Creates missing directories.
fn make_directories(layout: &Layout) -> Result<(), StoreError> {
    let root = layout.root();
    let make = |path: &Path| {
        fs::create_dir_all(path).map_err(StoreError::io("create", path))?;
        // If this fails, the next use of the directory reports the error.
        let _unchanged = rights::restore(path);
        Ok::<_, StoreError>(())
    };
    make(root)?;
    for path in [layout.blocks(), layout.new_files(), layout.damaged()] {
        make(&path)?;
    }
    Ok(())
}

/// Syncs the names of all directories up to the root. The lock file is created later: if it exists,
/// the directories above it have been synced.
fn sync_directories(layout: &Layout) -> Result<(), StoreError> {
    let root = layout.root();
    sync_directory(&layout.blocks())?;
    sync_directory(root)?;
    let lock = layout.lock();
    if lock
        .try_exists()
        .map_err(StoreError::io("look at", &lock))?
    {
        return Ok(());
    }
    // The directories above may be new too.
    let full = root
        .canonicalize()
        .map_err(StoreError::io("resolve", root))?;
    for above in full.ancestors().skip(1) {
        match sync_directory(above) {
            // If a directory may not be opened, or its file system does not support a sync, then
            // this process has not created it.
            Err(StoreError::Io { source, .. }) if !is_disk_fault(&source) => break,
            outcome => outcome?,
        }
    }
    Ok(())
}

fn take_lock(layout: &Layout) -> Result<FileLock, StoreError> {
    let path = layout.lock();
    let lock = FileLock::take(&path).map_err(StoreError::io("lock", &path))?;
    lock.ok_or_else(|| StoreError::InUse {
        path: layout.root().to_owned(),
    })
}

/// Deletes unfinished files. No block in them has been acknowledged.
fn remove_new_files(layout: &Layout) -> Result<(), StoreError> {
    let folder = layout.new_files();
    let names = names_in(&folder).map_err(StoreError::io("list", &folder))?;
    for name in names {
        let path = folder.join(name);
        fs::remove_file(&path).map_err(StoreError::io("delete", &path))?;
    }
    Ok(())
}
