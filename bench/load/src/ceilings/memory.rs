//! Memory ceilings: CRC and copy throughput of one core on cache-cold data.
//!
//! A broker can briefly exceed them, because freshly received data may still be partly cached.

use std::hint::black_box;
use std::time::{Duration, Instant};

use super::{Deadline, Transfer};

/// Large enough not to stay in the CPU caches.
const BYTES: usize = 128 << 20;

/// Bytes per operation: the size of a large batch.
const CHUNK: usize = 1 << 20;

/// Pre-faulted buffers.
pub struct Memory {
    from: Vec<u8>,
    to: Vec<u8>,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            from: vec![0xC0; BYTES],
            to: vec![0xDE; BYTES],
        }
    }
}

impl Memory {
    /// Measures CRC-32C throughput.
    pub fn checksum(&self, duration: Duration) -> Transfer {
        let chunks = self.from.chunks(CHUNK).cycle();
        repeated(duration, chunks, |chunk| {
            black_box(crc32c::crc32c(chunk));
        })
    }

    pub fn copy(&mut self, duration: Duration) -> Transfer {
        let mut place = 0;
        repeated(duration, self.from.chunks(CHUNK).cycle(), |chunk| {
            self.to[place..place + CHUNK].copy_from_slice(chunk);
            black_box(&self.to[place]);
            place = (place + CHUNK) % BYTES;
        })
    }
}

fn repeated<'a>(
    duration: Duration,
    chunks: impl Iterator<Item = &'a [u8]>,
    mut work: impl FnMut(&'a [u8]),
) -> Transfer {
    let deadline = Deadline::after(duration);
    let start = Instant::now();
    let mut bytes = 0;
    for chunk in chunks {
        if deadline.passed() {
            break;
        }
        work(chunk);
        bytes += chunk.len() as u64;
    }
    let elapsed = start.elapsed();
    Transfer { bytes, elapsed }
}
