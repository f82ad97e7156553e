//! What a regression must write, computed with integers of any length: the normal equations are
//! solved in fractions, and each number is rounded once, at the end.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use num_bigint::BigInt;
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;

use super::Plan;
use crate::oracles::doubles::{UNIT_BITS, nearest, rounded, units};
use crate::oracles::exact_value::ExactValue;
use crate::oracles::row_of;
use crate::tables::ask::{self, Expression};
use crate::tables::column_codes::distinct;
use crate::tables::table::codes::{CodeBook, Coded};
use crate::tables::table::rows::{Row, Table};
use crate::tables::table::{Missing, names};

type Record = BTreeMap<String, String>;

/// Returns the records of a table as maps from column names to texts.
fn records(input: &OracleInput) -> io::Result<Vec<Record>> {
    let table = Table::read(&input.path)?;
    let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    let record = |row: &Row| {
        let fields = table.names.iter().zip(&row.fields);
        fields
            .map(|(name, field)| (text(name), text(field)))
            .collect()
    };
    Ok(table.rows.iter().map(record).collect())
}

/// Computes a derived column with doubles. Missing values are `NaN`.
fn derived(expression: &Expression, column: &dyn Fn(&str) -> f64) -> f64 {
    ask::oracle::arithmetic(expression, &|name| ExactValue::rounded(column(name))).double
}

/// What the parameters ask for, and the texts of all categories and ordinal columns.
struct Task {
    plan: Plan,
    books: BTreeMap<String, Vec<String>>,
}

impl Task {
    fn new(parameters: &Parameters, inputs: &[OracleInput]) -> io::Result<Self> {
        let plan = Plan::from_parameters(parameters).map_err(io::Error::other)?;
        let mut books = BTreeMap::new();
        for coded in plan.coded() {
            books.insert(
                coded.column.clone(),
                texts(coded, inputs, &plan.sheet.missing)?,
            );
        }
        Ok(Self { plan, books })
    }

    /// Returns 1, the features and the target, or `None` if a value is missing.
    fn row(&self, record: &Record) -> Option<Vec<f64>> {
        let is_ordinal = |name: &str| self.plan.sheet.ordinals.iter().any(|it| it.column == name);
        let mut numbers: BTreeMap<String, f64> = BTreeMap::new();
        for (name, text) in record {
            let text = text.trim();
            let missing = self.plan.sheet.missing.is_missing(text.as_bytes());
            let code = self.books.get(name).filter(|_| is_ordinal(name));
            let code = code.and_then(|book| book.iter().position(|it| it == text));
            let number = match code {
                _ if missing => continue,
                Some(code) => f64::from(u32::try_from(code).unwrap_or(0)),
                None => text.parse().unwrap_or(f64::NAN),
            };
            numbers.insert(name.clone(), number);
        }
        for (name, expression) in &self.plan.sheet.derived {
            let column = |name: &str| numbers.get(name).copied().unwrap_or(f64::NAN);
            let value = derived(expression, &column);
            numbers.remove(name);
            if value.is_finite() {
                numbers.insert(name.clone(), value);
            }
        }
        let mut row = vec![1.0];
        for name in &self.plan.features {
            row.push(*numbers.get(name)?);
        }
        for category in &self.plan.categories {
            let text = record.get(&category.column)?.trim();
            let place = self.books[&category.column]
                .iter()
                .position(|it| it == text)?;
            let others = 1..self.books[&category.column].len();
            row.extend(others.map(|other| f64::from(u8::from(other == place))));
        }
        row.push(*numbers.get(&self.plan.target)?);
        Some(row)
    }
}

fn texts(coded: &Coded, inputs: &[OracleInput], missing: &Missing) -> io::Result<Vec<String>> {
    let all: Vec<Vec<u8>> = if coded.is_declared() {
        coded.codes(&CodeBook::default()).texts().to_vec()
    } else {
        let found = distinct(inputs, std::slice::from_ref(&coded.column), missing)?;
        found.into_iter().flatten().collect()
    };
    let text = |text: Vec<u8>| String::from_utf8(text).map_err(io::Error::other);
    all.into_iter().map(text).collect()
}

/// Solves equations by elimination without fractions (E. H. Bareiss, 1968). Returns the numerators
/// of the solution and their common denominator.
fn solved(mut rows: Vec<Vec<BigInt>>) -> Option<(Vec<BigInt>, BigInt)> {
    let size = rows.len();
    let mut before = BigInt::from(1);
    for at in 0..size {
        let found = (at..size).find(|row| rows[*row][at] != BigInt::ZERO)?;
        rows.swap(at, found);
        let pivot = rows[at].clone();
        for (index, row) in rows.iter_mut().enumerate() {
            if index != at {
                let factor = row[at].clone();
                for (number, of_pivot) in row.iter_mut().zip(&pivot) {
                    *number = (&*number * &pivot[at] - &factor * of_pivot) / &before;
                }
            }
        }
        before = pivot[at].clone();
    }
    // All numbers on the diagonal are equal now.
    let numerators = rows.into_iter().map(|mut row| row.swap_remove(size));
    Some((numerators.collect(), before))
}

struct Sums {
    rows: u32,
    left_out: u32,
    /// Sums of the products of two columns, in units of 2^-2148.
    products: Vec<Vec<BigInt>>,
}

fn sums(task: &Task, inputs: &[OracleInput]) -> io::Result<Sums> {
    let mut sums = Sums {
        rows: 0,
        left_out: 0,
        products: Vec::new(),
    };
    for input in inputs {
        for record in records(input)? {
            let Some(row) = task.row(&record) else {
                sums.left_out += 1;
                continue;
            };
            sums.rows += 1;
            sums.products
                .resize(row.len(), vec![BigInt::ZERO; row.len()]);
            let row: Vec<BigInt> = row.into_iter().map(units).collect();
            for (a, sums) in row.iter().zip(&mut sums.products) {
                for (b, sum) in row.iter().zip(sums) {
                    if *a != BigInt::ZERO && *b != BigInt::ZERO {
                        *sum += a * b;
                    }
                }
            }
        }
    }
    Ok(sums)
}

pub(super) fn regression(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let task = Task::new(parameters, inputs)?;
    let options = task.plan.options;
    let Sums {
        rows,
        left_out,
        products,
    } = sums(&task, inputs)?;
    let last = products.len().checked_sub(1);
    let last = last.ok_or_else(|| io::Error::other("there are no rows to learn from"))?;
    let first = usize::from(!options.intercept);
    let ridge = units(options.ridge) << UNIT_BITS;
    let equations = (first..last).map(|a| {
        let number = |b: usize| match a == b && a > 0 {
            true => &products[a][b] + &ridge,
            false => products[a][b].clone(),
        };
        (first..=last).map(number).collect()
    });
    let (above, below) = solved(equations.collect())
        .ok_or_else(|| io::Error::other("columns depend on one another"))?;
    let mut coefficients: Vec<f64> = above.iter().map(|above| nearest(above, &below)).collect();
    if options.intercept {
        coefficients[0] = nearest(&(&above[0] * rows), &below) / f64::from(rows);
    } else {
        coefficients.insert(0, 0.0);
    }
    // The sum over all rows of the squared difference between target and prediction.
    let signed = coefficients.iter().map(|coefficient| -units(*coefficient));
    let signed: Vec<BigInt> = signed.chain([units(1.0)]).collect();
    let mut errors = BigInt::ZERO;
    for (a, row) in signed.iter().zip(&products) {
        for (b, product) in signed.iter().zip(row) {
            errors += a * b * product;
        }
    }
    let errors = rounded(&errors, 4);
    let sum = &products[0][last];
    let spread = ((&products[last][last] * rows) << (2 * UNIT_BITS)) - sum * sum;
    let spread = rounded(&spread, 4) / f64::from(rows);
    let r2 = (spread > 0.0).then(|| 1.0 - errors / spread);
    let metrics = [
        ("rows", Some(f64::from(rows))),
        ("left-out", Some(f64::from(left_out))),
        ("r2", r2),
        ("rmse", Some((errors / f64::from(rows)).sqrt())),
    ];
    write(&task, &coefficients, metrics, out)
}

fn write(
    task: &Task,
    coefficients: &[f64],
    metrics: [(&str, Option<f64>); 4],
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut table = csv::Writer::from_writer(out);
    let mut row = |fields: [&str; 4]| table.write_record(fields).map_err(io::Error::other);
    row(["kind", "column", "text", "value"])?;
    row(["target", &task.plan.target, "", ""])?;
    row(["intercept", "", "", &shown(coefficients[0])])?;
    let mut rest = coefficients[1..].iter();
    let mut next = || shown(rest.next().copied().unwrap_or(f64::NAN));
    for name in &task.plan.features {
        row(["number", name, "", &next()])?;
    }
    for category in &task.plan.categories {
        for (place, text) in task.books[&category.column].iter().enumerate() {
            let value = if place == 0 { "0".to_owned() } else { next() };
            row(["category", &category.column, text, &value])?;
        }
    }
    for ordinal in &task.plan.sheet.ordinals {
        for (place, text) in task.books[&ordinal.column].iter().enumerate() {
            row(["code", &ordinal.column, text, &place.to_string()])?;
        }
    }
    for (name, expression) in &task.plan.sheet.derived {
        row(["derived", name, &expression.text, ""])?;
    }
    for (name, value) in metrics {
        row(["metric", name, "", &value.map(shown).unwrap_or_default()])?;
    }
    table.flush()
}

/// Shows numbers as Rust does, but very large and very small ones with an exponent.
fn shown(number: f64) -> String {
    match number != 0.0 && !(1e-7..1e21).contains(&number.abs()) {
        true => format!("{number:e}"),
        false => number.to_string(),
    }
}

/// Returns the rows of a model that are of one kind.
fn of_kind<'m>(model: &'m [Vec<String>], kind: &str) -> Vec<&'m [String]> {
    let rows = model.iter().filter(|row| row[0] == kind);
    rows.map(|row| &row[1..]).collect()
}

pub(super) fn prediction(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut reader =
        csv::Reader::from_path(Path::new(parameters.text("model"))).map_err(io::Error::other)?;
    let model: Result<Vec<Vec<String>>, csv::Error> = reader.deserialize().collect();
    let model = model.map_err(io::Error::other)?;
    let missing = Missing::from_list(parameters.text("missing"));
    let keep = names::names(parameters.text("keep"));
    let lenient = parameters.text("unseen") == "missing";
    let names: Vec<&str> = keep
        .iter()
        .map(String::as_str)
        .chain(["prediction"])
        .collect();
    out.write_all(&row_of(&names)?)?;
    for input in inputs {
        for record in records(input)? {
            let predicted = predicted(&model, &record, &missing);
            let predicted = match predicted {
                Err(unseen) if !lenient => return Err(io::Error::other(unseen)),
                Ok(number) if number.is_finite() => shown(number + 0.0),
                Ok(_) | Err(_) => String::new(),
            };
            let kept = keep.iter().map(|name| record[name].as_str());
            let fields: Vec<&str> = kept.chain([predicted.as_str()]).collect();
            out.write_all(&row_of(&fields)?)?;
        }
    }
    Ok(())
}

/// Predicts the target of a record. Returns an error if the model does not have one of the texts.
fn predicted(model: &[Vec<String>], record: &Record, missing: &Missing) -> Result<f64, String> {
    let codes = of_kind(model, "code");
    let number = |text: &str| text.parse().unwrap_or(f64::NAN);
    let mut numbers: BTreeMap<&str, f64> = BTreeMap::new();
    for (name, text) in record {
        let text = text.trim();
        let mut of_column = codes.iter().filter(|row| row[0] == *name).peekable();
        let value = match of_column.peek() {
            _ if missing.is_missing(text.as_bytes()) => f64::NAN,
            None => number(text),
            Some(_) => match of_column.find(|row| row[1] == text) {
                Some(row) => number(&row[2]),
                None => return Err(format!("`{text}` is unknown")),
            },
        };
        numbers.insert(name, value);
    }
    for row in of_kind(model, "derived") {
        let column = |name: &str| numbers.get(name).copied().unwrap_or(f64::NAN);
        let value = derived(&Expression::arithmetic(&row[1])?, &column);
        numbers.insert(&row[0], value);
    }
    let mut sum = number(&of_kind(model, "intercept")[0][2]);
    for row in of_kind(model, "number") {
        sum += number(&row[2]) * numbers.get(row[0].as_str()).copied().unwrap_or(f64::NAN);
    }
    let categories = of_kind(model, "category");
    let mut columns: Vec<&str> = categories.iter().map(|row| row[0].as_str()).collect();
    columns.dedup();
    for column in columns {
        let text = record[column].trim();
        let mut found = categories.iter().filter(|row| row[0] == column);
        sum += match found.find(|row| row[1] == text) {
            Some(row) => number(&row[2]),
            None if missing.is_missing(text.as_bytes()) => f64::NAN,
            None => return Err(format!("`{text}` is unknown")),
        };
    }
    Ok(sum)
}
