//! Record batches of every codec, from our encoder and from another.

use bytes::{Bytes, BytesMut};
use corelog_protocol::record::*;
use corelog_protocol::{
    Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use kafka_protocol::records::RecordBatchEncoder;

use super::fixture;

const TIMES: [i64; 3] = [1_700_000_000_000, 1_700_000_000_005, 1_700_000_000_010];

/// Compressed, it reaches over the blocks of snappy and lz4; uncompressed, it need not be long.
fn long_value(compression: Compression) -> Vec<u8> {
    let length = if compression == Compression::None {
        700
    } else {
        70_000
    };
    vec![b'x'; length]
}

/// Three records: one with a header, a tombstone, and one with a long value.
fn build_batch(compression: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression, 1024);
    let headers = [Header {
        key: "trace",
        value: Some(b"\x00\x01"),
    }];
    builder
        .append(
            Timestamp::new(TIMES[0]),
            Some(b"key"),
            Some(b"value"),
            &headers,
        )
        .unwrap();
    builder
        .append(Timestamp::new(TIMES[1]), Some(b"key"), None, &[])
        .unwrap();
    builder
        .append(
            Timestamp::new(TIMES[2]),
            None,
            Some(&long_value(compression)),
            &[],
        )
        .unwrap();
    let batch = builder.finish(Some(ProducerStamp {
        id: ProducerId::new(4_711),
        epoch: ProducerEpoch::new(2),
        base_sequence: Sequence::new(10),
        transactional: false,
    }));
    let mut batch = BytesMut::from(&batch[..]);
    patch_base_offset(&mut batch, Offset::new(1_000), LeaderEpoch::new(7));
    batch.to_vec()
}

/// The same records as an encoder writes them that is not ours.
fn build_theirs(compression: Compression) -> Vec<u8> {
    use kafka_protocol::records as theirs;
    let record = |index: i64, key: Option<&'static [u8]>, value: Option<Bytes>| theirs::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 7,
        producer_id: 4_711,
        producer_epoch: 2,
        timestamp_type: theirs::TimestampType::Creation,
        offset: 1_000 + index,
        sequence: 10 + index as i32,
        timestamp: TIMES[index as usize],
        key: key.map(Bytes::from_static),
        value,
        headers: Default::default(),
    };
    let mut records = [
        record(0, Some(b"key"), Some(Bytes::from_static(b"value"))),
        record(1, Some(b"key"), None),
        record(2, None, Some(long_value(compression).into())),
    ];
    let header_value = Some(Bytes::from_static(b"\x00\x01"));
    records[0]
        .headers
        .insert("trace".to_owned().into(), header_value);
    let mut out = BytesMut::new();
    let options = theirs::RecordEncodeOptions {
        version: 2,
        compression: match compression {
            Compression::None => theirs::Compression::None,
            Compression::Gzip => theirs::Compression::Gzip,
            Compression::Snappy => theirs::Compression::Snappy,
            Compression::Lz4 => theirs::Compression::Lz4,
            Compression::Zstd => theirs::Compression::Zstd,
        },
    };
    RecordBatchEncoder::encode(&mut out, &records, &options).unwrap();
    out.to_vec()
}

fn assert_reads_as_built(name: &str, batch: Vec<u8>, compression: Compression) {
    let batch = Bytes::from(batch);
    let (view, rest) = BatchView::parse(&batch).unwrap();
    assert!(rest.is_empty(), "{name}");
    assert_eq!(view.validate(), Ok(()), "{name}");
    assert_eq!(view.compression(), Some(compression), "{name}");
    assert_eq!(view.base_offset(), Offset::new(1_000));
    assert_eq!(view.partition_leader_epoch(), Some(LeaderEpoch::new(7)));
    assert_eq!(view.producer_id(), Some(ProducerId::new(4_711)));
    assert_eq!(view.producer_epoch(), Some(ProducerEpoch::new(2)));
    assert_eq!(view.base_sequence(), Some(Sequence::new(10)));
    assert_eq!(view.base_timestamp(), Timestamp::new(TIMES[0]));
    assert_eq!(view.max_timestamp(), Timestamp::new(TIMES[2]));
    let decoded = DecodedBatch::decode(&batch, 1024 * 1024).unwrap();
    let records: Vec<_> = decoded.records().collect::<Result<_, _>>().unwrap();
    assert_eq!(records.len(), 3);
    for (record, index) in records.iter().zip(0..) {
        assert_eq!(record.offset, Offset::new(1_000 + index));
        assert_eq!(record.timestamp, Timestamp::new(TIMES[index as usize]));
    }
    let key = Some(&b"key"[..]);
    assert_eq!(records[0].key.as_deref(), key);
    assert_eq!(records[0].value.as_deref(), Some(&b"value"[..]));
    let headers: Vec<_> = records[0].headers().collect();
    assert_eq!(
        headers,
        [Header {
            key: "trace",
            value: Some(b"\x00\x01")
        }]
    );
    assert_eq!((records[1].key.as_deref(), &records[1].value), (key, &None));
    assert_eq!(records[2].key, None);
    let long_value = long_value(compression);
    assert_eq!(records[2].value.as_deref(), Some(&long_value[..]));
}

#[test]
fn record_batches_keep_their_bytes_and_are_read_whoever_wrote_them() {
    for &compression in Compression::ALL {
        let name = format!("batch_{compression}.bin");
        let committed = fixture(&name, || build_batch(compression));
        // A codec's next release may compress better; uncompressed bytes are fixed.
        if compression == Compression::None {
            assert!(build_batch(compression) == committed, "{name}");
        }
        assert_reads_as_built(&name, committed, compression);

        let name = format!("batch_{compression}_by_kafka_protocol.bin");
        let committed = fixture(&name, || build_theirs(compression));
        assert_reads_as_built(&name, committed, compression);
    }
}
