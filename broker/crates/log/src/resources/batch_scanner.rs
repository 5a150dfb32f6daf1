//! Scans compressed batches on the shard's thread, for validation and timestamp lookups.
//!
//! A batch's decompressed size is unknown in advance. So it starts in a size class by its compressed
//! size, and starts again in the next class when it outgrows one. Each class scans one batch at a
//! time and yields regularly. This bounds memory, and no small batch waits for a huge one to end.

use std::cell::Cell;

use corelog_protocol::record::scan::{
    CompressedScan, DecoderMemory, ScanError, ScanRules, ScannedRecord,
};
use corelog_protocol::record::{BatchView, CompressionError};
use corelog_runtime::{Semaphore, yield_now};

/// The work of one class between yields, in decompressed bytes: about half a millisecond.
const YIELD_BYTES: usize = 512 << 10;
/// The compression ratio that picks a batch's first class.
const ASSUMED_RATIO: usize = 8;
/// The limit on a codec's window or block is this, or a quarter of the pool if that is more.
const WINDOW_BYTES: usize = 32 << 20;

pub(crate) struct BatchScanner {
    classes: [SizeClass; 3],
    max_window_bytes: usize,
}

struct SizeClass {
    max_bytes: usize,
    /// Decoder memory up to this size is kept for the next batch.
    retained_bytes: usize,
    turn: Semaphore,
    memory: Cell<DecoderMemory>,
    work_since_yield: Cell<usize>,
}

impl BatchScanner {
    pub(super) fn new(pool_bytes: usize) -> Self {
        let class = |max_bytes, retained_bytes| SizeClass {
            max_bytes,
            retained_bytes,
            turn: Semaphore::new(1),
            memory: Cell::default(),
            work_since_yield: Cell::new(0),
        };
        Self {
            // Go's clients declare zstd windows of 8 MiB and LZ4 blocks of 4 MiB.
            classes: [
                class(2 << 20, 16 << 20),
                class(WINDOW_BYTES, (pool_bytes / 8).min(16 << 20)),
                class(usize::MAX, 0),
            ],
            max_window_bytes: WINDOW_BYTES.max(pool_bytes / 4),
        }
    }

    /// Visits each record once, until `visit` returns false. Dropping the future cancels the scan.
    pub(crate) async fn scan(
        &self,
        batch: &BatchView<'_>,
        mut rules: ScanRules,
        mut visit: impl FnMut(ScannedRecord) -> bool,
    ) -> Result<(), ScanError> {
        let mut visited = 0;
        let mut visit_new = |record: ScannedRecord| {
            if record.index < visited {
                return true;
            }
            visited += 1;
            visit(record)
        };
        let [smaller @ .., largest] = &self.classes;
        let assumed = batch.size_in_bytes().saturating_mul(ASSUMED_RATIO);
        for class in smaller.iter().filter(|class| assumed <= class.max_bytes) {
            // Any window will do here: only as much of it is touched as there is output.
            let max_bytes = rules.max_bytes.min(class.max_bytes);
            match class
                .scan(batch, ScanRules { max_bytes, ..rules }, &mut visit_new)
                .await
            {
                Err(ScanError::Compression(CompressionError::TooLarge { .. }))
                    if max_bytes < rules.max_bytes => {}
                scanned => return scanned,
            }
        }
        rules.max_window_bytes = rules.max_window_bytes.min(self.max_window_bytes);
        largest.scan(batch, rules, &mut visit_new).await
    }
}

impl SizeClass {
    async fn scan(
        &self,
        batch: &BatchView<'_>,
        rules: ScanRules,
        visit: &mut impl FnMut(ScannedRecord) -> bool,
    ) -> Result<(), ScanError> {
        let _turn = self.turn.acquire(1).await;
        let mut memory = self.memory.take();
        let scanned = async {
            let mut scan = CompressedScan::new(batch, rules, &mut memory)?;
            let mut goes_on = true;
            while goes_on && let Some(work) = scan.step(|it| goes_on = goes_on && visit(it))? {
                self.count(work).await;
            }
            Ok(())
        };
        let scanned = scanned.await;
        if memory.bytes() <= self.retained_bytes {
            self.memory.set(memory);
        }
        if scanned.is_err() {
            // The work of a failed step is unknown.
            self.count(YIELD_BYTES).await;
        }
        scanned
    }

    /// Yields without giving up the turn, so that many batches delay the shard no more than one.
    async fn count(&self, work: usize) {
        match self.work_since_yield.take() + work {
            work @ ..YIELD_BYTES => self.work_since_yield.set(work),
            _ => yield_now().await,
        }
    }
}
