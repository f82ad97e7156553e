//! Models as files, and the data that is passed from round to round.
//!
//! A model is a `.safetensors` file in f64 with the tensors `W` [features + 1, hidden] and `V`
//! [hidden + 1, classes], whose row 0 holds the biases. Its weights apply to raw rows, not
//! standardised ones. Its metadata has one entry, `vivat`: a JSON object of strings. It holds the
//! results of the training and, if the input was a table, the names of the `columns`.
//!
//! Each round passes a file in this format to the next. During training it may have more tensors:
//! `mean` and `deviation` of the columns, `next.W` and `next.V` for standardised rows, `best.W` and
//! `best.V` if `patience` is set, and `adam.means` and `adam.squares`.

use std::collections::{BTreeMap, HashMap};

use safetensors::tensor::{Dtype, TensorView};
use safetensors::{SafeTensors, serialize};

use super::net::{Scale, Shape, Weights};

/// The metadata entry that this program writes.
const ENTRY: &str = "vivat";

/// Tensors by name, and facts about the training.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Model {
    tensors: BTreeMap<String, (Vec<usize>, Vec<f64>)>,
    /// The results so far, and what the next round needs to know.
    pub(super) facts: BTreeMap<String, String>,
}

impl Model {
    /// Reads a model from the bytes of a file.
    ///
    /// # Errors
    ///
    /// Returns a message about what is wrong with the file.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, String> {
        let broken = |error: safetensors::SafeTensorError| {
            format!("it is not a whole .safetensors file: {error}")
        };
        let (_, metadata) = SafeTensors::read_metadata(bytes).map_err(broken)?;
        let told = metadata.metadata().as_ref();
        let facts = match told.and_then(|entries| entries.get(ENTRY)) {
            None => BTreeMap::new(),
            Some(text) => serde_json::from_str(text)
                .map_err(|error| format!("its metadata `{ENTRY}` cannot be read: {error}"))?,
        };
        let mut tensors = BTreeMap::new();
        for (name, view) in SafeTensors::deserialize(bytes).map_err(broken)?.tensors() {
            if view.dtype() != Dtype::F64 {
                continue;
            }
            let numbers = view.data().as_chunks::<8>().0.iter();
            let numbers = numbers.map(|bytes| f64::from_le_bytes(*bytes)).collect();
            tensors.insert(name, (view.shape().to_vec(), numbers));
        }
        Ok(Self { tensors, facts })
    }

    /// Returns the bytes of the file.
    ///
    /// # Errors
    ///
    /// Returns an error if the format does not allow the content.
    pub(super) fn write(&self) -> Result<Vec<u8>, String> {
        let facts = serde_json::to_string(&self.facts).map_err(|error| error.to_string())?;
        let bytes: Vec<Vec<u8>> = self
            .tensors
            .values()
            .map(|(_, numbers)| numbers.iter().flat_map(|it| it.to_le_bytes()).collect())
            .collect();
        let views: Result<Vec<_>, _> = self
            .tensors
            .iter()
            .zip(&bytes)
            .map(|((name, (shape, _)), bytes)| {
                Ok((name, TensorView::new(Dtype::F64, shape.clone(), bytes)?))
            })
            .collect();
        let message = |error: safetensors::SafeTensorError| error.to_string();
        // There must be only one entry: `HashMap` does not keep an order.
        let metadata = HashMap::from([(ENTRY.to_owned(), facts)]);
        serialize(views.map_err(message)?, Some(metadata)).map_err(message)
    }

    /// Returns whether a step of this program wrote the model.
    pub(super) fn is_ours(&self) -> bool {
        self.facts.contains_key("round") || self.tensors.contains_key("mean")
    }

    /// Stores weights under `prefix`.
    pub(super) fn put(&mut self, prefix: &str, weights: &Weights) {
        let Shape {
            features,
            hidden,
            classes,
        } = weights.shape;
        let first = (vec![features + 1, hidden], weights.w.clone());
        let second = (vec![hidden + 1, classes], weights.v.clone());
        self.tensors.insert(format!("{prefix}W"), first);
        self.tensors.insert(format!("{prefix}V"), second);
    }

    /// Returns the weights under `prefix`.
    ///
    /// # Errors
    ///
    /// Returns an error if a tensor is missing or has the wrong shape.
    pub(super) fn weights(&self, prefix: &str) -> Result<Weights, String> {
        let matrix = |name: &str| {
            let name = format!("{prefix}{name}");
            match self.tensors.get(&name) {
                None => Err(format!("it has no f64 tensor `{name}`")),
                Some((shape, numbers)) => match shape[..] {
                    [rows, columns] if rows > 1 && columns > 0 => {
                        Ok((rows, columns, numbers.clone()))
                    }
                    _ => Err(format!(
                        "tensor `{name}` has shape {shape:?}, not two sizes"
                    )),
                },
            }
        };
        let (inputs, hidden, w) = matrix("W")?;
        let (units, classes, v) = matrix("V")?;
        if units != hidden + 1 || classes < 2 {
            return Err(format!(
                "tensor `{prefix}V` has shape [{units}, {classes}], but with `{prefix}W` of \
                 shape [{inputs}, {hidden}] it must be [{}, classes]",
                hidden + 1
            ));
        }
        let shape = Shape {
            features: inputs - 1,
            hidden,
            classes,
        };
        let weights = Weights { shape, w, v };
        if weights.are_finite() {
            Ok(weights)
        } else {
            Err("it has weights that are not finite".to_owned())
        }
    }

    /// Turns the data of a round into a finished model, with the best weights so far, or else with
    /// `weights`.
    pub(super) fn take_best(&mut self, weights: &Weights) {
        let best = self.weights("best.");
        self.tensors.clear();
        self.put("", best.as_ref().unwrap_or(weights));
    }

    /// Stores the mean and deviation of the columns.
    pub(super) fn put_scale(&mut self, scale: &Scale) {
        for (name, numbers) in [("mean", &scale.means), ("deviation", &scale.deviations)] {
            let tensor = (vec![numbers.len()], numbers.clone());
            self.tensors.insert(name.to_owned(), tensor);
        }
    }

    /// Stores the moments of Adam: first the means, then as many squares.
    pub(super) fn put_moments(&mut self, mut means: Vec<f64>) {
        let squares = means.split_off(means.len() / 2);
        for (name, numbers) in [("adam.means", means), ("adam.squares", squares)] {
            let tensor = (vec![numbers.len()], numbers);
            self.tensors.insert(name.to_owned(), tensor);
        }
    }

    /// Returns the means and squares of Adam, if there are any.
    pub(super) fn moments(&self) -> Option<(Vec<f64>, Vec<f64>)> {
        let numbers = |name: &str| Some(self.tensors.get(name)?.1.clone());
        Some((numbers("adam.means")?, numbers("adam.squares")?))
    }

    /// Returns the mean and deviation of the columns, if there are any.
    pub(super) fn scale(&self) -> Option<Scale> {
        let column = |name: &str| Some(self.tensors.get(name)?.1.clone());
        Some(Scale {
            means: column("mean")?,
            deviations: column("deviation")?,
        })
    }

    /// Returns a fact that is a number.
    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.facts.get(name)?.parse().ok()
    }

    /// Stores a fact.
    pub(super) fn note(&mut self, name: &str, value: impl ToString) {
        self.facts.insert(name.to_owned(), value.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn weights() -> Weights {
        let shape = Shape {
            features: 3,
            hidden: 2,
            classes: 5,
        };
        Weights::drawn(shape, 7)
    }

    #[test]
    fn model_comes_back_as_it_was_written_and_has_the_same_bytes_every_time() {
        let mut model = Model::default();
        model.put("", &weights());
        for name in ["round", "rows", "train_error", "validation_error"] {
            model.note(name, 0.1 + 0.2);
        }
        let bytes = model.write().unwrap();
        for _ in 0..20 {
            assert_eq!(model.clone().write().unwrap(), bytes);
        }
        let read = Model::read(&bytes).unwrap();
        assert_eq!(read, model);
        assert_eq!(read.weights("").unwrap(), weights());
        assert_eq!(read.number::<f64>("rows"), Some(0.1 + 0.2));
    }

    #[test]
    fn model_of_the_wrong_shape_says_which() {
        assert!(
            Model::read(b"nonsense")
                .unwrap_err()
                .contains("safetensors")
        );
        let mut model = Model::default();
        assert!(model.weights("").unwrap_err().contains("no f64 tensor `W`"));
        model.put("", &weights());
        model
            .tensors
            .insert("V".to_owned(), (vec![4, 5], vec![0.0; 20]));
        let problem = model.weights("").unwrap_err();
        assert!(
            problem.contains("`V` has shape [4, 5]") && problem.contains("[3, classes]"),
            "{problem}"
        );
        model
            .tensors
            .insert("V".to_owned(), (vec![15], vec![0.0; 15]));
        assert!(model.weights("").unwrap_err().contains("not two sizes"));
    }
}
