//! Rows of every type come out of an exchange as they went in.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::compute::{cast, concat_batches, sort_to_indices, take_record_batch};
use datafusion::arrow::datatypes::DataType;
use datafusion::physical_expr::expressions::Column;
use datafusion::prelude::SessionContext;
use futures_util::TryStreamExt;
use vivat_engine::{LocalFiles, SegmentCompression};

use super::{Divider, Fetcher, Writer, whole};
use crate::source::Access;
use crate::stages::share::runs_of;

const PARTITIONS: usize = 7;
const TYPES: &str = "
    select id, n, n::tinyint c1, n / 7e0 c2, n::decimal(30, 2) c3, n > 40 c4, null c5,
        n::int::date c6, to_timestamp(n) at time zone '+02:00' c7, interval '1 day' as c8,
        t, arrow_cast(t, 'LargeUtf8') c9, v, arrow_cast(t, 'Binary') c10,
        arrow_cast(arrow_cast(t, 'Binary'), 'BinaryView') c11,
        arrow_cast(t, 'Dictionary(Int32, Utf8)') c12,
        case when n > 5 then [v, null] end c13, named_struct('a', n, 'b', v) c14,
        -n * id c15, (id - 1500)::decimal(20, 9) c16, n::decimal(50, 2) c17,
        repeat('x', id % 300) c18
    from (select id, n, arrow_cast(repeat('é', n % 20), 'Utf8') t,
            arrow_cast(repeat('é', n % 20), 'Utf8View') v
        from (select value as id, nullif(value % 101, 3) n from range(3000)))";

#[tokio::test]
async fn partitions_have_each_row_once_and_unchanged() {
    let frame = SessionContext::new().sql(TYPES).await.unwrap();
    let batches = frame.collect().await.unwrap();
    let schema = batches[0].schema();
    let rows = concat_batches(&schema, &batches).unwrap();
    let dir = tempfile::tempdir().unwrap();

    // With little memory a part has several sections, and frames span gathers.
    for (compression, memory_bytes) in
        SegmentCompression::ALL
            .into_iter()
            .zip([1 << 30, 1, 1 << 20])
    {
        let divider = Divider::Hash(vec![Arc::new(Column::new("id", 0))]);
        let (mut bytes, how) = (Vec::new(), (compression, memory_bytes));
        let mut writer = Writer::new(&mut bytes, schema.clone(), (divider, Some(PARTITIONS)), how);
        for (start, count) in [(0, 1), (1, 0), (1, 1_002), (1_003, 1_997)] {
            writer.write(rows.slice(start, count)).unwrap();
        }
        // Readers of rows must pass over an attachment, also if it is larger than a gather.
        writer.finish_with(vec![1; 40_000]).unwrap();
        let path = dir.path().join(format!("{memory_bytes}"));
        std::fs::write(&path, bytes).unwrap();

        let parts = [LocalFiles::describe(&path, "part").unwrap()];
        let access = Access {
            opener: Arc::new(LocalFiles),
            notes: Arc::default(),
        };
        let fetcher = Fetcher::new(access, memory_bytes);
        let mut pieces = Vec::new();
        for own in [0..1, 1..6, 6..PARTITIONS] {
            let indexes = fetcher
                .indexes(&parts, PARTITIONS, own.clone())
                .await
                .unwrap();
            pieces.push(runs_of(&indexes, &own));
        }
        for readings in [pieces, vec![whole(&parts)]] {
            let mut found = Vec::new();
            for reading in readings {
                let batches: Vec<_> = fetcher
                    .read(&reading, schema.clone())
                    .try_collect()
                    .await
                    .unwrap();
                assert!(!batches.is_empty());
                found.extend(batches);
            }
            assert_equal(&concat_batches(&schema, &found).unwrap(), &rows);
        }
    }
}

#[tokio::test]
async fn small_numbers_take_few_bytes_without_compression() {
    let query = "select -value, value::decimal(15, 2) price, 'a' from range(1000)";
    let frame = SessionContext::new().sql(query).await.unwrap();
    let batches = frame.collect().await.unwrap();
    let (mut bytes, how) = (Vec::new(), (SegmentCompression::None, 1 << 30));
    let mut writer = Writer::new(&mut bytes, batches[0].schema(), (Divider::None, None), how);
    for batch in batches {
        writer.write(batch).unwrap();
    }
    writer.finish().unwrap();
    assert_eq!(bytes.len() / 1_000, 2 + 4 + 1 + 1);
}

fn assert_equal(found: &RecordBatch, expected: &RecordBatch) {
    let by_id = sort_to_indices(found.column(0), None, None).unwrap();
    let found = take_record_batch(found, &by_id).unwrap();
    for (own, other) in found.columns().iter().zip(expected.columns()) {
        if own.as_any_dictionary_opt().is_some() {
            let [own, other] = [own, other].map(|column| cast(column, &DataType::Utf8).unwrap());
            assert!(own == other);
        } else {
            assert!(own == other, "{}", own.data_type());
        }
    }
}
