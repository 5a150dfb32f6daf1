//! The bytes of one simulated file, and changes to them that may be applied in part.

use std::collections::BTreeMap;
use std::rc::Rc;

use rand::Rng;
use rand::rngs::StdRng;

const PAGE: usize = 4096;

/// The unit of atomic writes: a torn write keeps or loses whole sectors.
const SECTOR: usize = 512;
const _: () = assert!(PAGE.is_multiple_of(SECTOR), "a page has whole sectors");

/// A file's contents. Pages are copy-on-write, and shared with the originating write and between
/// clones, so the durable and current images cost little more than one.
#[derive(Debug, Clone, Default)]
pub(super) struct Image {
    pages: BTreeMap<u64, Page>,
    len: u64,
    /// The end of the preallocated space, which is independent of the length.
    held: u64,
    /// There are no holes below this position.
    filled: u64,
}

/// A page within the bytes of a write.
#[derive(Debug, Clone)]
struct Page(Rc<[u8]>, usize);

impl Image {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn filled(&self) -> u64 {
        self.filled
    }

    /// The disk space used, in bytes.
    pub(super) fn space(&self) -> u64 {
        round_up(self.len.max(self.held))
    }

    /// The bytes from `position`, fewer than asked for at the end of the file. Holes read as zeroes.
    pub(super) fn read(&self, position: u64, len: usize) -> Vec<u8> {
        let end = self.len.min(position.saturating_add(len as u64));
        let len = end.saturating_sub(position) as usize;
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let (page, within) = locate(position + bytes.len() as u64);
            let take = (PAGE - within).min(len - bytes.len());
            bytes.extend_from_slice(&self.page(page)[within..within + take]);
        }
        bytes
    }

    pub(super) fn has_bytes_of(&self, other: &Self) -> bool {
        let mut pages = self.pages.keys().chain(other.pages.keys());
        self.len == other.len && pages.all(|it| self.page(*it) == other.page(*it))
    }

    fn page(&self, page: u64) -> &[u8] {
        match self.pages.get(&page) {
            Some(Page(bytes, start)) => &bytes[*start..start + PAGE],
            None => &[0; PAGE],
        }
    }

    /// Writes, and extends the file to the end of what was written.
    pub(super) fn write(&mut self, position: u64, bytes: &[u8]) {
        self.write_shared(position, &bytes.into());
    }

    fn write_shared(&mut self, position: u64, bytes: &Rc<[u8]>) {
        let mut done = 0;
        while done < bytes.len() {
            let (page, within) = locate(position + done as u64);
            let take = (PAGE - within).min(bytes.len() - done);
            let new = &bytes[done..done + take];
            if take < PAGE {
                self.change_page(page, |page| {
                    page[within..within + take].copy_from_slice(new)
                });
            } else if new == &[0; PAGE][..] {
                self.pages.remove(&page); // a hole reads as zeroes
            } else {
                self.pages.insert(page, Page(Rc::clone(bytes), done));
            }
            done += take;
        }
        self.mark_written(position, bytes.len());
    }

    fn mark_written(&mut self, position: u64, len: usize) {
        let end = position + len as u64;
        self.len = self.len.max(end);
        if position <= self.filled {
            self.filled = self.filled.max(end);
        }
    }

    /// Copies the page first, because other images may share it.
    fn change_page(&mut self, page: u64, change: impl FnOnce(&mut [u8])) {
        let mut bytes: Rc<[u8]> = self.page(page).into();
        change(Rc::get_mut(&mut bytes).expect("a new copy"));
        self.pages.insert(page, Page(bytes, 0));
    }

    /// Truncates the file, or extends it with zeroes.
    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            let (last, within) = locate(len);
            self.pages.split_off(&len.div_ceil(PAGE as u64));
            if self.pages.contains_key(&last) {
                self.change_page(last, |page| page[within..].fill(0));
            }
        }
        self.len = len;
        self.filled = self.filled.min(len);
    }

    pub(super) fn flip_bit(&mut self, position: u64, bit: u8) {
        assert!(position < self.len, "the file ends before this byte");
        let byte = self.read(position, 1)[0];
        self.write(position, &[byte ^ (1 << (bit % 8))]);
    }
}

fn round_up(len: u64) -> u64 {
    len.next_multiple_of(PAGE as u64)
}

fn locate(position: u64) -> (u64, usize) {
    (position / PAGE as u64, (position % PAGE as u64) as usize)
}

/// One change of a file's bytes or length.
#[derive(Debug, Clone)]
pub(super) enum Change {
    Write {
        position: u64,
        bytes: Rc<[u8]>,
    },
    /// A write whose bytes the disk does not keep.
    Discarded {
        position: u64,
        len: usize,
    },
    SetLen(u64),
    ExtendTo(u64),
    HoldTo(u64),
    /// Another program writes the whole file, through the page cache.
    CopyOf(Box<Image>),
}

impl Change {
    /// The length of a file of `len` bytes after this change.
    pub(super) fn len_after(&self, len: u64) -> u64 {
        match self {
            Self::Write { position, bytes } => len.max(position + bytes.len() as u64),
            Self::Discarded {
                position,
                len: bytes,
            } => len.max(position + *bytes as u64),
            Self::SetLen(to) => *to,
            Self::ExtendTo(to) => len.max(*to),
            Self::HoldTo(_) => len,
            Self::CopyOf(source) => source.len,
        }
    }

    /// The disk space that the file uses after this change.
    pub(super) fn space_after(&self, image: &Image) -> u64 {
        let held = match self {
            Self::SetLen(_) | Self::CopyOf(_) => 0,
            Self::HoldTo(to) => image.held.max(*to),
            Self::Write { .. } | Self::Discarded { .. } | Self::ExtendTo(_) => image.held,
        };
        round_up(self.len_after(image.len).max(held))
    }

    /// Whether this only overwrites previously written bytes.
    pub(super) fn is_in_place(&self, image: &Image) -> bool {
        matches!(self, Self::Write { .. }) && self.len_after(0) <= image.filled
    }

    pub(super) fn apply(&self, image: &mut Image) {
        match self {
            Self::Write { position, bytes } => image.write_shared(*position, bytes),
            Self::Discarded { position, len } => image.mark_written(*position, *len),
            Self::ExtendTo(_) => image.set_len(self.len_after(image.len)),
            Self::SetLen(to) => {
                image.set_len(*to);
                image.held = 0;
            }
            Self::HoldTo(to) => image.held = image.held.max(*to),
            Self::CopyOf(source) => {
                *image = Image::clone(source);
                image.held = 0;
            }
        }
    }

    /// Applies what a power loss leaves of a non-durable change: all, nothing, or any subset of a
    /// write's sectors or a copy's pages. An extending write's new length survives independently of
    /// its data.
    pub(super) fn apply_damaged(&self, image: &mut Image, random: &mut StdRng) {
        let Self::Write { position, bytes } = self else {
            if random.next_u32().is_multiple_of(2) {
                self.apply(image);
                if matches!(self, Self::CopyOf(_)) && random.next_u32().is_multiple_of(2) {
                    image
                        .pages
                        .retain(|_, _| random.next_u32().is_multiple_of(2));
                    image.filled = 0;
                }
            }
            return;
        };
        let old_len = image.len();
        let outcome = random.next_u32() % 3;
        if outcome == 0 {
            return self.apply(image);
        }
        if outcome == 1 {
            return;
        }
        for (index, sector) in bytes.chunks(SECTOR).enumerate() {
            if random.next_u32().is_multiple_of(2) {
                image.write(position + (index * SECTOR) as u64, sector);
            }
        }
        let grown = random.next_u32().is_multiple_of(2);
        image.set_len(if grown {
            self.len_after(old_len)
        } else {
            old_len
        });
    }
}
