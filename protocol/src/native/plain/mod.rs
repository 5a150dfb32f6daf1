//! Reads and writes the tables of Produce and Fetch, in a quarter of the instructions of flatc's code.
//!
//! A message is *plain* if its partitions hold only numbers and ids, so no error message, hint or
//! aborted transaction. flatc's code handles all others, and says what is wrong with a malformed one.
//! Both write the same bytes, and read the same values.

mod builder;
mod messages;
mod table;
#[cfg(test)]
mod tests;

pub use builder::PlainBuilder;
pub(super) use messages::{PlainMessage, PlainPartition, write_produce_request};
pub(super) use table::{PlainTable, TableVector};

/// A number in a table: little-endian, and aligned to its size.
pub(super) trait Scalar: Copy + PartialEq + Default {
    fn read(bytes: &[u8]) -> Option<Self>;

    fn write(self, bytes: &mut [u8]);
}

macro_rules! scalars {
    ($($type:ty)*) => {$(
        impl Scalar for $type {
            #[inline]
            fn read(bytes: &[u8]) -> Option<Self> {
                bytes.first_chunk().copied().map(Self::from_le_bytes)
            }

            #[inline]
            fn write(self, bytes: &mut [u8]) {
                bytes.copy_from_slice(&self.to_le_bytes());
            }
        }
    )*};
}

scalars! { i8 u8 i16 u16 i32 u32 i64 }
