//! Rewrites the expressions of a scan for one file, so that they see its columns as the table has
//! them.
//!
//! ```text
//! total + 1       conform(TOTAL) + 1               the file has another name and type
//! s.b             null                             it lacks the field
//! x <> 3          conform(x) <> 3                  floats
//! x < 3           x < 3 and conform(x) < 3
//! ```
//!
//! DataFusion skips no rows by the statistics of a column inside `conform`. That is wanted for
//! floats, whose statistics leave NaN out. A test that no NaN passes also gets the bare column.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal, lit};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};

use super::footer::DISPLAY;
use crate::source::Refusal;
use crate::types::{conform, contains, counterpart, path_to};

type ExprRef = Arc<dyn PhysicalExpr>;

/// Makes the adapters for the files of the table with these united columns.
#[derive(Debug)]
pub(in crate::source) struct Adapters(pub(in crate::source) SchemaRef);

impl PhysicalExprAdapterFactory for Adapters {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        let united = self.0.clone();
        Ok(Arc::new(Adapter {
            united,
            table,
            file,
        }))
    }
}

#[derive(Debug, Clone)]
struct Adapter {
    /// For messages. Unlike `table`, it has its metadata.
    united: SchemaRef,
    table: SchemaRef,
    file: SchemaRef,
}

/// A column of the table, or a field inside one.
struct Located {
    path: String,
    wanted: FieldRef,
    /// How the file's values are reached, if it has any.
    stored: Option<ExprRef>,
}

impl PhysicalExprAdapter for Adapter {
    fn rewrite(&self, expr: ExprRef) -> Result<ExprRef> {
        let rewritten = expr.transform_down(|expr| {
            let replacement = if let Some(located) = self.locate(&expr)? {
                Some(self.read(located)?)
            } else {
                self.test_without_nan(&expr)?
            };
            Ok(match replacement {
                Some(new) => Transformed::new(new, true, TreeNodeRecursion::Jump),
                None => Transformed::no(expr),
            })
        })?;
        Ok(rewritten.data)
    }
}

impl Adapter {
    /// Follows a column and the names of its fields, so that only those fields are decoded.
    fn locate(&self, expr: &ExprRef) -> Result<Option<Located>> {
        if let Some(column) = expr.downcast_ref::<Column>() {
            let (name, columns) = (column.name(), self.table.fields());
            let stored = counterpart(name, columns, self.file.fields())
                .map(|index| Arc::new(Column::new(self.file.field(index).name(), index)) as _);
            let wanted = columns[self.table.index_of(name)?].clone();
            return Ok(Some(Located {
                path: name.to_owned(),
                wanted,
                stored,
            }));
        }

        let Some(call) = ScalarFunctionExpr::try_downcast_func::<GetFieldFunc>(expr.as_ref())
        else {
            return Ok(None);
        };
        let Some(Located {
            mut path,
            mut wanted,
            stored,
        }) = self.locate(&call.args()[0])?
        else {
            return Ok(None);
        };
        let mut own = stored
            .as_ref()
            .map(|outer| outer.data_type(&self.file))
            .transpose()?;
        let mut arguments = Vec::from_iter(stored);
        for key in &call.args()[1..] {
            let name = key
                .downcast_ref::<Literal>()
                .and_then(|key| key.value().try_as_str()?);
            let (Some(name), DataType::Struct(fields)) = (name, wanted.data_type().clone()) else {
                return Ok(None);
            };
            let Some((_, inner)) = fields.find(name) else {
                return Ok(None);
            };
            if let Some(DataType::Struct(own_fields)) = own.take()
                && let Some(index) = counterpart(name, &fields, &own_fields)
            {
                arguments.push(lit(own_fields[index].name().as_str()));
                own = Some(own_fields[index].data_type().clone());
            }
            (path, wanted) = (path_to(&path, name), inner.clone());
        }

        let (function, options) = (
            call.fun().clone().into(),
            call.config_options().clone().into(),
        );
        let stored = own
            .map(|_| ScalarFunctionExpr::try_new(function, arguments, &self.file, options))
            .transpose()?
            .map(|call| Arc::new(call) as _);
        Ok(Some(Located {
            path,
            wanted,
            stored,
        }))
    }

    fn read(
        &self,
        Located {
            path,
            wanted,
            stored,
        }: Located,
    ) -> Result<ExprRef> {
        let to = wanted.data_type();
        let Some(stored) = stored else {
            return Ok(Arc::new(Literal::new(ScalarValue::try_from(to)?)));
        };

        let from = stored.data_type(&self.file)?;
        Ok(if from == *to && !contains(to, DataType::is_floating) {
            stored
        } else if from.is_integer() && to.is_integer() {
            // Statistics still count through this cast.
            Arc::new(CastExpr::new(stored, to.clone(), None))
        } else {
            let wanted = Arc::new(wanted.as_ref().clone().with_nullable(true));
            Arc::new(Conform {
                stored,
                wanted,
                path,
                adapter: self.clone(),
            })
        })
    }

    /// Rewrites `x < 3`, `x <= 3` and `x = 3` over floats. NaN is greater than every number.
    fn test_without_nan(&self, expr: &ExprRef) -> Result<Option<ExprRef>> {
        if let Some(test) = expr.downcast_ref::<BinaryExpr>()
            && matches!(test.op(), Operator::Lt | Operator::LtEq | Operator::Eq)
            && let Some(bound) = test.right().downcast_ref::<Literal>().map(Literal::value)
            && (matches!(bound, ScalarValue::Float64(Some(bound)) if !bound.is_nan())
                || matches!(bound, ScalarValue::Float32(Some(bound)) if !bound.is_nan()))
            // A Bloom filter goes by bits, so it would tell 0 from -0.
            && (*test.op() != Operator::Eq || bound.to_string().trim_start_matches('-') != "0")
            && let Some(located) = self.locate(test.left())?
            && let Some(stored) = located.stored.clone()
            && stored.data_type(&self.file)? == bound.data_type()
        {
            let [bare, exact] = [stored, self.read(located)?]
                .map(|left| Arc::new(BinaryExpr::new(left, *test.op(), test.right().clone())));
            return Ok(Some(Arc::new(BinaryExpr::new(bare, Operator::And, exact))));
        }
        Ok(None)
    }
}

/// Calls [`conform`].
#[derive(Debug, Clone)]
struct Conform {
    stored: ExprRef,
    wanted: FieldRef,
    path: String,
    adapter: Adapter,
}

impl PartialEq for Conform {
    fn eq(&self, other: &Self) -> bool {
        (&self.stored, &self.wanted) == (&other.stored, &other.wanted)
    }
}

impl Eq for Conform {}

impl Hash for Conform {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.stored, &self.wanted).hash(state);
    }
}

impl fmt::Display for Conform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "conform({})", self.stored)
    }
}

impl PhysicalExpr for Conform {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(self.wanted.clone())
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let stored = self.stored.evaluate(batch)?.into_array(batch.num_rows())?;
        conform(&stored, self.wanted.data_type(), &self.path)
            .map(ColumnarValue::Array)
            .map_err(|misfit| {
                let Adapter { united, file, .. } = &self.adapter;
                let display = file
                    .field(0)
                    .metadata()
                    .get(DISPLAY)
                    .map_or("a file", String::as_str);
                Refusal::of_table(display, misfit.in_table(united))
            })
    }

    fn children(&self) -> Vec<&ExprRef> {
        vec![&self.stored]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<ExprRef>) -> Result<ExprRef> {
        Ok(Arc::new(Self {
            stored: children[0].clone(),
            ..Self::clone(&self)
        }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.stored.fmt_sql(f)
    }
}
