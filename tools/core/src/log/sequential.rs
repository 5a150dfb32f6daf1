//! Reads a file sequentially at disk speed.
//!
//! A thread reads large aligned chunks with direct I/O while the caller processes the previous one.
//! One such stream saturated the virtio disk it was measured on, so files are read one at a time.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, Read};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::thread;

/// Bytes of one read, unless the range is shorter.
const READ_BYTES: usize = 4 << 20;
/// Pieces in memory: one being read, one ready, one with the caller.
const PIECES: usize = 3;
/// Direct reads start at multiples of this, in the file and in memory.
const ALIGNMENT: usize = 4096;

/// A file being read from front to back.
pub(crate) struct SequentialFile {
    pieces: Receiver<io::Result<Chunk>>,
    used: Sender<Vec<u8>>,
    current: Chunk,
}

/// Some bytes of the file.
#[derive(Default)]
struct Chunk {
    memory: Vec<u8>,
    /// The part of `memory` that is not consumed yet.
    bytes: Range<usize>,
}

impl SequentialFile {
    /// Reads these bytes of the file, as far as there are any.
    pub(crate) fn open(path: &Path, range: Range<u64>) -> io::Result<SequentialFile> {
        let reader = Reader {
            file: open(path, true).or_else(|_| open(path, false))?,
            path: path.to_owned(),
        };
        let (sender, pieces) = sync_channel(1);
        let (used, free) = channel();
        let length = range.end.saturating_sub(range.start).min(READ_BYTES as u64) as usize;
        let read_bytes = READ_BYTES.min(length.next_multiple_of(ALIGNMENT) + ALIGNMENT);
        for _ in 0..PIECES {
            // The receiver lives in this function.
            let _ = used.send(vec![0; read_bytes + ALIGNMENT]);
        }
        thread::Builder::new()
            .name("read".to_owned())
            .spawn(move || reader.run(range, &free, &sender))?;
        Ok(SequentialFile {
            pieces,
            used,
            current: Chunk::default(),
        })
    }
}

impl BufRead for SequentialFile {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.current.bytes.is_empty() {
            let memory = std::mem::take(&mut self.current).memory;
            if !memory.is_empty() {
                // The thread may have read everything.
                let _ = self.used.send(memory);
            }
            self.current = self.pieces.recv().ok().transpose()?.unwrap_or_default();
        }
        Ok(&self.current.memory[self.current.bytes.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.current.bytes.start += bytes;
    }
}

impl Read for SequentialFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

struct Reader {
    file: File,
    path: std::path::PathBuf,
}

impl Reader {
    /// Runs until the end of the range or file, an error, or the receiver is dropped.
    fn run(
        mut self,
        range: Range<u64>,
        free: &Receiver<Vec<u8>>,
        pieces: &SyncSender<io::Result<Chunk>>,
    ) {
        let mut position = range.start;
        while position < range.end {
            let Ok(memory) = free.recv() else { return };
            let piece = self.read(memory, position, range.end);
            let bytes = match &piece {
                Ok(piece) if piece.bytes.is_empty() => return,
                Ok(piece) => piece.bytes.len() as u64,
                Err(_) => range.end, // nothing follows it
            };
            position += bytes;
            if pieces.send(piece).is_err() {
                return;
            }
        }
    }

    fn read(&mut self, mut memory: Vec<u8>, position: u64, end: u64) -> io::Result<Chunk> {
        let aligned = memory.as_ptr().align_offset(ALIGNMENT).min(ALIGNMENT);
        let skip = (position % ALIGNMENT as u64) as usize;
        let read_bytes = memory.len() - ALIGNMENT;
        let buffer = &mut memory[aligned..aligned + read_bytes];
        let at = position - skip as u64;
        let read = match self.file.read_at(buffer, at) {
            // Direct I/O fails on some file systems, and always at unaligned positions.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.file = open(&self.path, false)?;
                self.file.read_at(buffer, at)?
            }
            other => other?,
        };
        let wanted = usize::try_from(end - at).unwrap_or(usize::MAX);
        let last = read.min(wanted).max(skip);
        Ok(Chunk {
            bytes: aligned + skip..aligned + last,
            memory,
        })
    }
}

fn open(path: &Path, direct: bool) -> io::Result<File> {
    let flags = if direct { libc::O_DIRECT } else { 0 };
    OpenOptions::new().read(true).custom_flags(flags).open(path)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn any_range_of_a_file_comes_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let bytes: Vec<u8> = (0..9_000_001_u32).map(|n| (n % 251) as u8).collect();
        std::fs::write(&path, &bytes).unwrap();
        for range in [
            0..9_000_001,
            5..100,
            4_096..4_096,
            4_194_300..8_400_000,
            10..99_000_000,
        ] {
            let mut file = SequentialFile::open(&path, range.clone()).unwrap();
            let mut read = Vec::new();
            file.read_to_end(&mut read).unwrap();
            let end = usize::try_from(range.end).unwrap().min(bytes.len());
            let start = usize::try_from(range.start).unwrap();
            assert!(read == bytes[start..end], "{range:?}");
        }
    }
}
