//! Encodes and decodes what the metadata records of a mirror.

use corelog_types::Field;

use super::RecordError;
use super::reader::Reader;
use crate::{Mirror, MirrorEpochs, MirrorSource};

pub(super) const REVERSAL_VERSION: u8 = 2;

pub(super) fn write(mirror: &Mirror, out: &mut Vec<u8>) {
    mirror.source.cluster_id.put(out);
    mirror.source.topic_id.put(out);
    mirror.epochs.first.put(out);
    mirror.epochs.promoted.put(out);
    if version(mirror) >= REVERSAL_VERSION {
        mirror.reversed_ends.put(out);
    }
}

/// The oldest version that can hold `mirror`.
pub(super) fn version(mirror: &Mirror) -> u8 {
    match mirror.reversed_ends.is_empty() {
        true => 1,
        false => REVERSAL_VERSION,
    }
}

pub(super) fn read(version: u8, body: &mut Reader<'_>) -> Result<Mirror, RecordError> {
    let source = MirrorSource {
        cluster_id: body.get("source's cluster id")?,
        topic_id: body.get("source's topic id")?,
    };
    let epochs = MirrorEpochs {
        first: body.get("first epoch")?,
        promoted: body.get("promoted epoch")?,
    };
    if epochs.first < MirrorEpochs::FIRST_MIN {
        let (what, found) = ("first epoch", epochs.first.get().into());
        return Err(RecordError::OutOfRange { what, found });
    }
    let reversed_ends = match version >= REVERSAL_VERSION {
        true => body.get("reversed ends")?,
        false => Vec::new(),
    };
    Ok(Mirror {
        source,
        epochs,
        reversed_ends,
    })
}
