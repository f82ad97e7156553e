//! The oracle for group-by. It keeps the values of a group in lists, and computes with fractions,
//! or with integers of any length for sums of doubles.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use num_bigint::BigInt;
use serde_json::json;
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::oracle::part_of;
use vivat_engine::program::parameters::Parameters;

use super::aggregate::Function;
use super::plan::{Aggregate, Headers, Plan};
use super::questions::GroupRequest;
use crate::oracles::doubles::{rounded, units};
use crate::oracles::exact_value::ExactValue;
use crate::oracles::fraction::Fraction;
use crate::oracles::{row_of, shown};
use crate::tables::ask::{self, Expression};
use crate::tables::column_codes::distinct;
use crate::tables::oracle::united;
use crate::tables::table::Missing;
use crate::tables::table::codes::CodeBook;
use crate::tables::table::rows::Table;

/// The values of a record that are not missing.
#[derive(Default)]
struct Record {
    texts: BTreeMap<String, String>,
    derived: BTreeMap<String, ExactValue>,
}

/// The result of an aggregate.
enum Answer {
    Missing,
    Number(String),
    Text(String),
    Texts(BTreeSet<String>),
}

pub(super) fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let asked = GroupRequest::from_parameters(parameters).map_err(io::Error::other)?;
    let grouped = |inputs: &[OracleInput]| groups(&asked, inputs, reducers, out);
    let viewed = |inputs: &[OracleInput]| ask::oracle::viewed(&asked.view, inputs, grouped);
    united(inputs, |_| Ok(0), viewed)
}

fn groups(
    asked: &GroupRequest,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let parameters = &asked.parameters;
    let plan = Plan::from_parameters(parameters).map_err(io::Error::other)?;
    let books = books(&plan, inputs)?;
    let context = Context {
        having: asked.having.as_ref(),
        missing: Missing::from_list(&asked.missing),
        plan: &plan,
        books: &books,
    };
    let mut keys = plan.keys.names.clone();
    let mut groups: BTreeMap<Vec<String>, Vec<Record>> = BTreeMap::new();
    for input in inputs {
        let table = Table::read(&input.path)?;
        // `key` is a list of columns, or the name of a single column that contains commas.
        if keys.iter().any(|key| table.column(key).is_err()) {
            keys = vec![parameters.text("key").trim().to_owned()];
        }
        let places = keys.iter().map(|key| table.column(key));
        let places: Vec<usize> = places.collect::<io::Result<_>>()?;
        let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
        for row in &table.rows {
            let key = places.iter().map(|place| text(&row.fields[*place]));
            let texts = table.names.iter().zip(&row.fields);
            let texts = texts.filter(|(name, field)| match plan.keeps_words(&text(name)) {
                true => !field.trim_ascii().is_empty(),
                false => !plan.sheet.missing.is_missing(field),
            });
            let mut record = Record {
                texts: texts
                    .map(|(name, field)| (text(name), text(field)))
                    .collect(),
                derived: BTreeMap::new(),
            };
            for (name, expression) in &plan.sheet.derived {
                let value = ask::oracle::arithmetic(expression, &|it| context.number(&record, it));
                record.derived.insert(name.clone(), value);
            }
            groups.entry(key.collect()).or_default().push(record);
        }
    }
    let table_parts = plan.table_parts(reducers);
    for part in 0..table_parts as usize {
        let is_named = match plan.headers {
            Headers::First => part == 0,
            Headers::Every => true,
            Headers::None => false,
        };
        if is_named && !plan.json {
            let names = plan.aggregates.iter().map(|it| &it.name);
            let names: Vec<String> = keys.iter().chain(names).cloned().collect();
            line(&names, out)?;
        }
        for (key, records) in &groups {
            if part_of(&encoded(key, plan.keys.names.len()), table_parts) == part {
                write(&context, &keys, key, records, out)?;
            }
        }
    }
    write_books(&context, out)
}

/// What is needed to look up values.
struct Context<'p> {
    /// The condition for groups.
    having: Option<&'p Expression>,
    /// The texts that mean a missing value in the result.
    missing: Missing,
    plan: &'p Plan,
    /// The texts of the ordinal columns, in order.
    books: &'p [Vec<Vec<u8>>],
}

fn books(plan: &Plan, inputs: &[OracleInput]) -> io::Result<Vec<Vec<Vec<u8>>>> {
    let mut books = Vec::new();
    for ordinal in &plan.sheet.ordinals {
        if ordinal.is_declared() {
            books.push(ordinal.codes(&CodeBook::default()).texts().to_vec());
            continue;
        }
        let columns = [ordinal.column.clone()];
        let found = distinct(inputs, &columns, &plan.sheet.missing)?;
        books.extend(found.into_iter().map(|texts| texts.into_iter().collect()));
    }
    Ok(books)
}

fn write_books(context: &Context<'_>, out: &mut dyn Write) -> io::Result<()> {
    let plan = context.plan;
    if !plan.book.is_empty() && !plan.json && plan.headers != Headers::None {
        writeln!(out, "column,code,text")?;
    }
    for index in &plan.book {
        let column = &plan.sheet.ordinals[*index].column;
        for (code, text) in context.books[*index].iter().enumerate() {
            let text = String::from_utf8_lossy(text).into_owned();
            if plan.json {
                let (column, text) = (json!(column), json!(text));
                writeln!(
                    out,
                    "{{\"column\":{column},\"code\":{code},\"text\":{text}}}"
                )?;
            } else {
                line(&[column.clone(), code.to_string(), text], out)?;
            }
        }
    }
    Ok(())
}

/// Encodes a key. A single text is unchanged, and each text of a list ends with `00 01`.
fn encoded(key: &[String], listed: usize) -> Vec<u8> {
    match key {
        [only] if listed == 1 => only.clone().into_bytes(),
        key => key
            .iter()
            .flat_map(|text| [text.as_bytes(), &[0, 1]].concat())
            .collect(),
    }
}

impl Context<'_> {
    fn number(&self, record: &Record, column: &str) -> ExactValue {
        if let Some(value) = record.derived.get(column) {
            return value.clone();
        }
        let Some(text) = record.texts.get(column).map(|text| text.trim()) else {
            return ExactValue::rounded(f64::NAN);
        };
        let ordinals = self.plan.sheet.ordinals.iter().zip(self.books);
        let mut ordinals = ordinals.filter(|(ordinal, _)| ordinal.column == column);
        let book = ordinals.next().map(|(_, book)| book);
        match book.and_then(|book| book.iter().position(|it| it == text.as_bytes())) {
            Some(place) => ExactValue::read(&place.to_string()),
            None if text.eq_ignore_ascii_case("true") => ExactValue::read("1"),
            None if text.eq_ignore_ascii_case("false") => ExactValue::read("0"),
            None => ExactValue::read(text),
        }
    }
}

fn write(
    context: &Context<'_>,
    names: &[String],
    key: &[String],
    records: &[Record],
    out: &mut dyn Write,
) -> io::Result<()> {
    let aggregates = &context.plan.aggregates;
    let answers = aggregates.iter().map(|it| answer(context, it, records));
    let keys = key.iter().cloned().map(Answer::Text);
    let all: Vec<Answer> = keys.chain(answers).collect();
    if let Some(having) = context.having {
        let names = names.iter().chain(aggregates.iter().map(|it| &it.name));
        let names = names.map(|name| name.clone().into_bytes()).collect();
        let fields = all
            .iter()
            .map(|answer| field(answer).into_bytes())
            .collect();
        let row = ask::oracle::NamedRow { names, fields };
        if !ask::oracle::holds(having, row, &context.missing)? {
            return Ok(());
        }
    }
    if context.plan.json {
        let names = names.iter().chain(aggregates.iter().map(|it| &it.name));
        let pairs = names.zip(all).map(|(name, answer)| {
            let value = match answer {
                Answer::Missing => "null".to_owned(),
                Answer::Number(number) => number,
                Answer::Text(text) => json!(text).to_string(),
                Answer::Texts(texts) => json!(texts).to_string(),
            };
            format!("{}:{value}", json!(name))
        });
        return writeln!(out, "{{{}}}", pairs.collect::<Vec<_>>().join(","));
    }
    let fields = all.iter().map(field);
    line(&fields.collect::<Vec<_>>(), out)
}

/// Returns an answer as a field of CSV.
fn field(answer: &Answer) -> String {
    match answer {
        Answer::Missing => String::new(),
        Answer::Number(text) | Answer::Text(text) => text.clone(),
        Answer::Texts(texts) => texts.iter().cloned().collect::<Vec<_>>().join("|"),
    }
}

fn line(fields: &[String], out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&row_of(fields)?)
}

fn answer(context: &Context<'_>, aggregate: &Aggregate, records: &[Record]) -> Answer {
    let column = aggregate.column.as_deref().unwrap_or_default();
    let texts = records.iter().filter_map(|it| it.texts.get(column));
    let texts: Vec<String> = texts.cloned().collect();
    let distinct: BTreeSet<String> = texts.iter().cloned().collect();
    let number = |record: &Record, column| {
        let value = context.number(record, column);
        value.double.is_finite().then_some(value)
    };
    let weight = |record: &Record| match &aggregate.weight {
        Some(weight) => number(record, weight),
        None => Some(ExactValue::read("1")),
    };
    let pairs = records.iter();
    let pairs = pairs.filter_map(|record| Some((number(record, column)?, weight(record)?)));
    let is_text = records
        .iter()
        .all(|record| !record.derived.contains_key(column));
    if context.plan.sheet.is_plain(column)
        && let Some(text) = extreme_text(aggregate.function, &texts, &context.plan.sheet.missing)
    {
        return Answer::Text(text);
    }
    match aggregate.function {
        Function::Count if column.is_empty() => Answer::Number(records.len().to_string()),
        Function::Count if is_text => Answer::Number(texts.len().to_string()),
        Function::Count => Answer::Number(pairs.count().to_string()),
        Function::First => match texts.into_iter().next() {
            Some(text) => Answer::Text(text),
            None => Answer::Missing,
        },
        Function::DistinctCount => Answer::Number(distinct.len().to_string()),
        Function::DistinctList => Answer::Texts(distinct),
        function => {
            let pairs: Vec<(ExactValue, ExactValue)> = pairs.collect();
            let exact = pairs
                .iter()
                .map(|(a, b)| a.exact.clone().zip(b.exact.clone()));
            let exact = exact.collect::<Option<Vec<(Fraction, Fraction)>>>();
            let doubles = pairs.iter().map(|(a, b)| (a.double, b.double)).collect();
            let answer = match (pairs.len(), exact, function) {
                (0, ..) => None,
                (_, _, Function::Quantile(part)) => Some(quantile(doubles, part)),
                (_, Some(exact), function) => of_fractions(function, exact),
                (_, None, function) => of_doubles(function, &doubles).map(shown),
            };
            answer.map_or(Answer::Missing, Answer::Number)
        }
    }
}

/// Returns the smallest or largest value if it is written as in the input: a text, an infinity, or
/// a code that begins with 0. Texts come after all numbers.
fn extreme_text(function: Function, texts: &[String], missing: &Missing) -> Option<String> {
    let is_kept = |text: &str| {
        let is_code = text.len() > 1 && text.starts_with('0') && !text.starts_with("0.");
        let is_like_hash = text.contains(['e', 'E']) && text.chars().all(char::is_alphanumeric);
        is_code || is_like_hash || !text.parse().is_ok_and(f64::is_finite)
    };
    let texts = texts.iter().filter(|it| !missing.is_missing(it.as_bytes()));
    let texts = texts.map(|text| {
        let number = text.trim().parse::<f64>().ok().filter(|it| !it.is_nan());
        let kept = is_kept(text.trim()).then(|| (ask::oracle::time_text(text), text));
        (number.is_none(), number, kept)
    });
    let order = |a: &_, b: &_| PartialOrd::partial_cmp(a, b).unwrap_or(Ordering::Equal);
    let (_, _, kept) = match function {
        Function::Min => texts.min_by(order)?,
        Function::Max => texts.max_by(order)?,
        _ => return None,
    };
    kept.map(|(_, text)| text.clone())
}

#[expect(clippy::cast_precision_loss, reason = "tests are small")]
fn quantile(mut numbers: Vec<(f64, f64)>, part: f64) -> String {
    numbers.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let count = numbers.len();
    let rank = (1..=count).find(|rank| *rank as f64 >= part * count as f64);
    let (found, _) = numbers[rank.unwrap_or(count) - 1];
    shown(f64::from_bits(found.to_bits() & !0 << 43))
}

/// Computes an aggregate of exact numbers and their weights, and formats it.
fn of_fractions(function: Function, mut pairs: Vec<(Fraction, Fraction)>) -> Option<String> {
    let zero = Fraction::whole(0);
    let count = Fraction::whole(pairs.len());
    let sum = pairs.iter().fold(zero.clone(), |sum, (a, _)| sum.plus(a));
    pairs.sort_by(|(a, _), (b, _)| a.compare(b));
    match function {
        Function::Sum => Some(sum.shown()),
        Function::Mean => Some(sum.by(&count)?.quotient_shown()),
        Function::Min => pairs.first().map(|(a, _)| a.shown()),
        Function::Max => pairs.last().map(|(a, _)| a.shown()),
        Function::WeightedMean => {
            let products = pairs
                .iter()
                .fold(zero.clone(), |sum, (a, b)| sum.plus(&a.times(b)));
            let weights = pairs.iter().fold(zero, |sum, (_, b)| sum.plus(b));
            Some(products.by(&weights)?.quotient_shown())
        }
        Function::Variance | Function::Deviation => {
            let mean = sum.by(&count)?;
            let squares = pairs.iter().map(|(a, _)| a.minus(&mean));
            let squares = squares.fold(zero, |sum, a| sum.plus(&a.times(&a)));
            let variance = squares.by(&count.minus(&Fraction::whole(1)))?;
            let text = variance.quotient_shown();
            match function == Function::Deviation {
                true => text
                    .parse::<f64>()
                    .ok()
                    .map(|variance| shown(variance.sqrt())),
                false => Some(text),
            }
        }
        _ => None,
    }
}

/// Computes an aggregate of doubles.
#[expect(clippy::cast_precision_loss, reason = "tests are small")]
fn of_doubles(function: Function, pairs: &[(f64, f64)]) -> Option<f64> {
    let sum: BigInt = pairs.iter().map(|(a, _)| units(*a)).sum();
    let (count, numbers) = (pairs.len(), pairs.iter().map(|(a, _)| *a));
    match function {
        Function::Sum => Some(rounded(&sum, 1)),
        Function::Mean => Some(rounded(&sum, 1) / count as f64),
        Function::Min => numbers.min_by(f64::total_cmp),
        Function::Max => numbers.max_by(f64::total_cmp),
        Function::WeightedMean => {
            let weights = rounded(&pairs.iter().map(|(_, b)| units(*b)).sum(), 1);
            let products = rounded(&pairs.iter().map(|(a, b)| units(*a) * units(*b)).sum(), 2);
            (weights != 0.0).then(|| products / weights)
        }
        Function::Variance | Function::Deviation if count > 1 => {
            let squares: BigInt = numbers.map(|a| units(a).pow(2)).sum();
            let spread = squares * count - sum.pow(2);
            let variance = rounded(&spread, 2) / (count as f64 * (count - 1) as f64);
            Some(match function == Function::Deviation {
                true => variance.sqrt(),
                false => variance,
            })
        }
        _ => None,
    }
}
