//! Our decoder of Parquet gives the library's rows, however a file is written. A query in one task
//! has only the library's decoder.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, Encoding};
use parquet::file::metadata::{ParquetMetaDataReader, ParquetMetaDataWriter, RowGroupMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};
use vivat_testkit::dice::Dice;
use vivat_testkit::seeds::of_simulation;

use super::{Files, ONE_TASK};

const SEEDS: u64 = 12;
const SPLIT_BYTES: u64 = 1 << 10;
const ROWS: [u64; 4] = [40, 700, 9_000, 20_000];
const TYPES: [DataType; 19] = [
    DataType::Int8,
    DataType::Int16,
    DataType::Int32,
    DataType::Int64,
    DataType::UInt8,
    DataType::UInt16,
    DataType::UInt32,
    DataType::UInt64,
    DataType::Float32,
    DataType::Float64,
    DataType::Decimal128(9, 2),
    DataType::Decimal128(18, 2),
    DataType::Decimal128(24, 2),
    DataType::Decimal128(38, 2),
    DataType::Date32,
    DataType::Timestamp(TimeUnit::Millisecond, None),
    DataType::Timestamp(TimeUnit::Microsecond, None),
    DataType::Boolean,
    DataType::Utf8,
];

fn one_of<T: Clone>(dice: &mut Dice, items: &[T]) -> T {
    dice.pick(items).unwrap().clone()
}

/// Returns numbers in runs, with any share of nulls.
fn numbers(dice: &mut Dice, rows: u64) -> Int64Array {
    let values = one_of(dice, &[1, 2, 100, 5_000, 1 << 20]);
    let (run_max, null_percent) = (
        one_of(dice, &[1, 12, 300]),
        one_of(dice, &[0, 0, 4, 60, 100]),
    );
    let runs = std::iter::repeat_with(|| {
        let number = dice.up_to(values).cast_signed() - values.cast_signed() / 4;
        let number = (!dice.chance(null_percent)).then_some(number);
        std::iter::repeat_n(number, dice.between(1, run_max).try_into().unwrap())
    });
    runs.flatten().take(rows.try_into().unwrap()).collect()
}

fn column(dice: &mut Dice, rows: u64, data_type: &DataType) -> ArrayRef {
    let numbers = numbers(dice, rows);
    if *data_type != DataType::Utf8 {
        return cast(&numbers, data_type).unwrap();
    }
    // From 128 bytes on, the stored length of a text is not UTF-8.
    let text = |number: i64| "aя".repeat(usize::try_from(number.rem_euclid(50)).unwrap());
    let texts = numbers
        .iter()
        .map(|number| Some(text(number?) + &number?.to_string()));
    Arc::new(StringArray::from_iter(texts))
}

/// Returns a file with `id`, the numbers `n`, the text `s`, and three other columns.
fn file(dice: &mut Dice, rows: u64, compression: Compression) -> Vec<u8> {
    let ids = Int64Array::from_iter_values(0..rows.cast_signed());
    let mut columns = vec![
        ("id", Arc::new(ids) as ArrayRef),
        ("n", column(dice, rows, &DataType::Int32)),
        ("s", column(dice, rows, &DataType::Utf8)),
    ];
    for name in ["a", "b", "c"] {
        let data_type = one_of(dice, &TYPES);
        columns.push((name, column(dice, rows, &data_type)));
    }
    let batch = RecordBatch::try_from_iter(columns).unwrap();

    let page_rows = one_of(dice, &[7, 100, 3_000, 20_000]);
    let mut properties = WriterProperties::builder()
        .set_writer_version(one_of(
            dice,
            &[WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0],
        ))
        .set_compression(compression)
        .set_statistics_enabled(one_of(
            dice,
            &[EnabledStatistics::None, EnabledStatistics::Page],
        ))
        .set_dictionary_enabled(dice.chance(80))
        .set_dictionary_page_size_limit(one_of(dice, &[200, 1 << 20]))
        .set_write_batch_size(page_rows)
        .set_data_page_row_count_limit(page_rows)
        .set_max_row_group_row_count(Some(one_of(dice, &[500, 15_000])));
    // Otherwise the second version of the format has delta encodings.
    if dice.chance(60) {
        properties = properties.set_encoding(Encoding::PLAIN);
    }
    for field in batch.schema().fields() {
        if *field.data_type() == DataType::Boolean && dice.chance(50) {
            properties =
                properties.set_column_encoding(field.name().as_str().into(), Encoding::RLE);
        }
    }
    let mut writer =
        ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    with_fixed_encodings(writer.into_inner().unwrap())
}

/// Some writers list the same encodings for each column, whatever its pages have.
fn with_fixed_encodings(bytes: Vec<u8>) -> Vec<u8> {
    let bytes = Bytes::from(bytes);
    let mut footer = ParquetMetaDataReader::new()
        .parse_and_finish(&bytes)
        .unwrap()
        .into_builder();
    let mut groups = footer.take_row_groups();
    for chunk in groups.iter_mut().flat_map(RowGroupMetaData::columns_mut) {
        let fixed = chunk
            .clone()
            .into_builder()
            .set_encodings(vec![Encoding::PLAIN, Encoding::RLE]);
        *chunk = fixed.clear_page_encoding_stats().build().unwrap();
    }
    let mut file = bytes.to_vec();
    let footer = footer.set_row_groups(groups).build();
    ParquetMetaDataWriter::new(&mut file, &footer)
        .finish()
        .unwrap();
    file
}

fn query(dice: &mut Dice) -> String {
    let conditions = [
        "true",
        "n = 1",
        "n < 20",
        "n is null",
        "coalesce(n, 0) < 1",
        "s like 'aя1%'",
        "s is null or n = 0",
        "a is not null",
        "id % 97 = 0",
        "id % 3 = 0",
        "id % 4000 < 30",
    ];
    let [one, other] = [(); 2].map(|()| one_of(dice, &conditions));
    let end = one_of(dice, &["id", "id", "n desc, id limit 5"]);
    format!("from 't.parquet' where ({one}) and ({other}) order by {end}")
}

#[test]
fn scan_gives_the_rows_of_the_library_for_any_encoding_and_condition() {
    for seed in of_simulation(SEEDS) {
        let (mut dice, files) = (Dice::new(seed), Files::new(&[]));
        let rows = one_of(&mut dice, &ROWS);
        let compression = one_of(&mut dice, &[Compression::UNCOMPRESSED, Compression::SNAPPY]);
        files.put("t.parquet", file(&mut dice, rows, compression));
        for query in [(); 3].map(|()| query(&mut dice)) {
            let expected = files.run_in(ONE_TASK, &query, "jsonl").unwrap();
            let found = files.run_in(SPLIT_BYTES, &query, "jsonl").unwrap();
            assert!(found == expected, "seed {seed}: {query}");
        }
    }
}

#[test]
fn damaged_page_is_no_panic_and_its_error_names_the_file() {
    let mut errors = 0;
    for seed in of_simulation(SEEDS * 4) {
        let (mut dice, files) = (Dice::new(seed), Files::new(&[]));
        let mut bytes = file(&mut dice, ROWS[1], Compression::UNCOMPRESSED);
        for _ in 0..20 {
            let at = dice.between(4, bytes.len() as u64 / 3);
            bytes[usize::try_from(at).unwrap()] = dice.roll().to_le_bytes()[0];
        }
        files.put("t.parquet", bytes);
        let query = "select max(id), max(s), count(a), count(b), count(c) from 't.parquet' \
                     where n < 20 or n is null";
        if let Err(error) = files.run_in(SPLIT_BYTES, query, "jsonl") {
            assert!(
                error.to_string().contains("t.parquet"),
                "seed {seed}: {error}"
            );
            errors += 1;
        }
    }
    assert!(errors > 0);
}

#[test]
fn damaged_header_of_a_skipped_page_is_an_error_that_names_the_file() {
    /// A header begins with the page's type. This is how the format's second version stores it.
    const TYPE_OF_VERSION_2: [u8; 2] = [0x15, 6];
    let ids = Arc::new(Int64Array::from_iter_values(0..1_000)) as ArrayRef;
    let batch = RecordBatch::try_from_iter([("id", ids.clone()), ("n", ids)]).unwrap();
    let properties = WriterProperties::builder()
        .set_dictionary_enabled(false)
        .set_write_batch_size(100)
        .set_data_page_row_count_limit(100);
    let mut bytes = Vec::new();
    let mut writer =
        ArrowWriter::try_new(&mut bytes, batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    let footer = writer.close().unwrap();
    let first_page = usize::try_from(footer.row_group(0).column(1).data_page_offset()).unwrap();
    bytes[first_page..][..2].copy_from_slice(&TYPE_OF_VERSION_2);

    let files = Files::new(&[]);
    files.put("t.parquet", bytes);
    let query = "select max(n) from 't.parquet' where id % 1000 = 999";
    let error = files.run_in(SPLIT_BYTES, query, "jsonl").unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("t.parquet") && error.contains("does not fit its type"),
        "{error}"
    );
}
