//! Reads the groups in a file of the write-ahead journal, front to back.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use corelog_log::inspect::startup::{Entries, GroupHeader};
use corelog_log::inspect::{BLOCK, GROUP_HEADER_BYTES};
use crc32c::crc32c;

const WINDOW_BYTES: u64 = 1 << 20;
/// Of a larger body only this much is read. A broker's largest has a few MiB.
const LARGEST_BODY: u64 = 256 << 20;

/// A journal file that is being searched for groups.
pub(crate) struct JournalFile {
    file: File,
    pub(crate) length: u64,
    /// The next block at which a group may begin.
    position: u64,
    /// The file's bytes from `window_start` on.
    window: Vec<u8>,
    window_start: u64,
}

/// A group whose header is intact.
pub(crate) struct Group {
    pub(crate) position: u64,
    pub(crate) header: GroupHeader,
    pub(crate) is_intact: bool,
    body: Vec<u8>,
}

impl Group {
    /// Entry headers have their own CRCs, so a corrupt group may begin with readable ones.
    pub(crate) fn entries(&self) -> Entries<'_> {
        Entries::new(&self.header, &self.body)
    }
}

impl JournalFile {
    pub(crate) fn open(path: &Path) -> io::Result<JournalFile> {
        let file = File::open(path)?;
        Ok(JournalFile {
            length: file.metadata()?.len(),
            file,
            position: 0,
            window: Vec::new(),
            window_start: 0,
        })
    }

    /// The next group that `is_wanted`.
    pub(crate) fn next(
        &mut self,
        is_wanted: impl Fn(&GroupHeader) -> bool,
    ) -> io::Result<Option<Group>> {
        while self.position < self.length {
            let position = self.position;
            self.position += BLOCK as u64;
            let header = GroupHeader::decode(self.bytes(position, GROUP_HEADER_BYTES as u64)?);
            let Some(header) = header.filter(&is_wanted) else {
                continue;
            };
            let (start, length) = (
                position + GROUP_HEADER_BYTES as u64,
                u64::from(header.body_length),
            );
            let body = self.bytes(start, length.min(LARGEST_BODY))?.to_vec();
            let is_intact = body.len() as u64 == length && crc32c(&body) == header.body_crc;
            // As at startup: a group that is partly overwritten may contain other groups.
            if is_intact {
                self.position = (start + length).next_multiple_of(BLOCK as u64);
            }
            return Ok(Some(Group {
                position,
                header,
                is_intact,
                body,
            }));
        }
        Ok(None)
    }

    /// The bytes at `position`, fewer only where the file ends.
    fn bytes(&mut self, position: u64, length: u64) -> io::Result<&[u8]> {
        let end = self.length.min(position + length);
        if position < self.window_start || end > self.window_start + self.window.len() as u64 {
            let window_end = self.length.min(position + length.max(WINDOW_BYTES));
            self.window = vec![0; (window_end - position) as usize];
            self.window_start = position;
            self.file.read_exact_at(&mut self.window, position)?;
        }
        let index = |at: u64| (at - self.window_start) as usize;
        Ok(&self.window[index(position)..index(end)])
    }
}
