//! Federated training of a network with one hidden layer, and its predictions.
//!
//! Every file is a shard. In each round every shard starts with the round's weights and trains for
//! some epochs. The mean of the shards' weight changes, weighted by rows, is then added to the
//! round's weights (H. B. McMahan and others, Communication-Efficient Learning of Deep Networks
//! from Decentralized Data, 2017). The reduce of a round writes the model, and its close passes the
//! model to the next round.
//!
//! If one map task reads a whole file, it trains that shard. If a file was cut into several splits,
//! its rows are sent to the reduce task, which trains the shard. So the result depends on the files
//! and not on how they were split. The rows of a table are chosen by `where` on the worker that
//! reads the shard, again in every round.
//!
//! The result has the same bits for any number of workers, even if some are lost: shards are added
//! up in the order of the files, and [`kernel`] fixes the order of everything within a shard.

mod kernel;
mod learned;
mod model;
mod net;
mod oracle;
mod oracle_columns;
mod oracle_files;
mod predict;
mod product;
mod scale;
mod settings;
mod shard;
mod train;

use std::collections::BTreeMap;

use vivat_engine::program::entry::{Format, ProgramEntry, Steps};
use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters, flag, integer, text,
};
use vivat_shared::job::{InputFormat, StepSpec};

use super::number_table::{self, COLUMNS};
use crate::tables::ask::WHERE;
use crate::tables::table::sheet::DERIVE;

pub(crate) use predict::ENTRY as PREDICT_ENTRY;
pub(crate) use scale::ENTRY as SCALE_ENTRY;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        integer("hidden", 1..=4_096, "units of the hidden layer").or("24"),
        integer(
            "classes",
            2..=65_536,
            "number of classes; the last column is the class, from 0",
        )
        .or("26"),
        integer(
            "rounds",
            1..=10_000,
            "maximum number of rounds; `rounds` in a job file's step overrides it",
        )
        .or("10"),
        integer(
            "epochs",
            1..=1_000_000,
            "passes of a shard over its rows in a round",
        )
        .or("5"),
        number(
            "eta",
            "0.0001",
            "learning rate, for the cross-entropy summed over the rows of a step",
        ),
        number("decay", "1", "what eta is multiplied by after every round"),
        number(
            "min-change",
            "0.2",
            "a shard ends its round when an epoch changes the loss by at most this",
        ),
        integer(
            "batch",
            0..=1_000_000_000,
            "rows of a step, shuffled by the seed; 0: all rows of the shard",
        )
        .or("0"),
        flag(
            "scale",
            "standardise every column by its mean and deviation over all shards",
        ),
        ParameterSpec {
            name: "optimizer",
            kind: ParameterKind::Choice(&["plain", "adam"]),
            default: Some("plain"),
            help: "plain gradient descent, or Adam",
        },
        SEED,
        file(
            "validate",
            "a file with rows that are not trained on, to test the model",
        ),
        integer(
            "patience",
            0..=10_000,
            "stop after this many rounds without a lower validation error; 0: never",
        )
        .or("0"),
        file(
            "init",
            "a .safetensors file with the first `W` and `V`, instead of random weights",
        ),
        COLUMNS,
        WHERE,
        DERIVE,
    ],
    formats: &[Format::Text, Format::Csv],
    example: "vivat run mlp-train data/input/letters/train-*.txt \
              -p validate=data/input/letters/validate.txt -p rounds=3 -p epochs=20",
    oracle: oracle::train,
    steps: Steps::Several(expand),
    writes_model: true,
    ..ProgramEntry::new(
        "mlp-train",
        "trains a network of one hidden layer on shards, by federated averaging",
        train::build,
    )
};

const SEED: ParameterSpec = integer("seed", 0..=i64::MAX, "seed of the random choices").or("1");

const fn number(name: &'static str, default: &'static str, help: &'static str) -> ParameterSpec {
    ParameterSpec {
        name,
        kind: ParameterKind::Number {
            min: 0.0,
            max: f64::MAX,
        },
        default: Some(default),
        help,
    }
}

const fn file(name: &'static str, help: &'static str) -> ParameterSpec {
    text(name, help).taking(ParameterKind::Path)
}

/// Returns the steps of a training. With `scale`, a step before the training finds the mean and
/// deviation of each column.
///
/// # Errors
///
/// Returns an error that names a parameter if it conflicts with another.
fn expand(
    step: &StepSpec,
    parameters: &Parameters,
    format: InputFormat,
) -> Result<Vec<StepSpec>, ParameterError> {
    settings::check(parameters)?;
    let mut train = number_table::of_format(step, parameters, format, true)?;
    if step.closes {
        let rounds = step.rounds_max.to_string();
        train.parameters.insert("rounds".to_owned(), rounds);
    } else {
        train.rounds_max = u32::try_from(parameters.integer("rounds")).unwrap_or(1);
    }
    train.closes = true;
    train.reducers = 1;
    if !parameters.is_true("scale") {
        return Ok(vec![train]);
    }
    let classes = parameters.text("classes").to_owned();
    let mut given = BTreeMap::from([("classes".to_owned(), classes)]);
    given.extend(number_table::shared(&train));
    let scale = StepSpec {
        parameters: given,
        input: step.input,
        closes: true,
        ..StepSpec::once(SCALE_ENTRY.name, 1)
    };
    Ok(vec![scale, train])
}
