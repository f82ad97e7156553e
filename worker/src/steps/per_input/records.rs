//! Runs a program that reads records without a shuffle: each split is mapped, and reduced at once.

use std::io::Write;

use vivat_engine::{
    EngineError, MapTask, Progress, ReduceTask, SegmentData, SegmentFile, SegmentSource,
};
use vivat_shared::details::Observations;

use super::Item;
use super::task::Task;

impl Task<'_> {
    pub(super) fn run_records(
        &self,
        item: &Item,
        output: &mut dyn Write,
    ) -> Result<Observations, EngineError> {
        let setting = self.setting;
        let program = self.program.executable.as_ref();
        let path = setting.scratch.join("segment");
        let mut sums = Observations::default();
        for &(split, range) in &item.splits {
            let mapped = program.map(&mut MapTask {
                file: &item.input.file,
                combined: &Default::default(),
                input: self.opener.as_ref(),
                range,
                format: setting.format,
                split,
                splits: self.plan.splits,
                partitions: 1,
                segment_path: &path,
                scratch: setting.scratch,
                memory_bytes: setting.memory_bytes,
                compression: self.attempt.services.segment_compression,
                skipped_max: 0,
                parameters: setting.parameters,
                broadcast: &[],
                side_files: self.side_files,
                host: self.attempt.log,
                progress: &self.attempt.grant.progress,
                cancel: setting.cancel,
            })?;
            let damaged = |source| EngineError::Spill {
                path: path.clone(),
                source,
            };
            let mut sources = Vec::new();
            if mapped.stored_bytes.iter().any(|bytes| *bytes > 0) {
                let run = SegmentFile::open(&path).map_err(damaged)?.run(0);
                sources.extend(run.map(|run| SegmentSource {
                    map: split,
                    data: SegmentData::Stream(Box::new(run)),
                }));
                // It is open. If it cannot be deleted, the slot's next segment replaces it.
                let _kept = std::fs::remove_file(&path);
            }
            let reduced = program.reduce(&mut ReduceTask {
                partition: 0,
                partitions: 1,
                sources,
                output,
                scratch: setting.scratch,
                memory_bytes: setting.memory_bytes,
                compression: self.attempt.services.segment_compression,
                parameters: setting.parameters,
                broadcast: &[],
                side_files: self.side_files,
                host: self.attempt.log,
                progress: &Progress::default(),
                cancel: setting.cancel,
            });
            let reduced = match reduced {
                // No other worker has this segment.
                Err(EngineError::Segment { source, .. }) => return Err(damaged(source)),
                reduced => reduced?,
            };
            sums.count(&mapped.counters);
            sums.count(&reduced.counters);
            sums.details.merge(&mapped.details);
            sums.details.merge(&reduced.details);
        }
        Ok(sums)
    }
}
