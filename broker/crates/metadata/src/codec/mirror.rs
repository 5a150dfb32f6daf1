//! Encodes and decodes what the metadata records of a mirror.

use corelog_types::Field;

use super::RecordError;
use super::reader::Reader;
use crate::{Mirror, MirrorEpochs, MirrorSource};

pub(super) fn write(mirror: &Mirror, out: &mut Vec<u8>) {
    mirror.source.cluster_id.put(out);
    mirror.source.topic_id.put(out);
    mirror.epochs.first.put(out);
    mirror.epochs.promoted.put(out);
}

pub(super) fn read(body: &mut Reader<'_>) -> Result<Mirror, RecordError> {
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
    Ok(Mirror { source, epochs })
}
