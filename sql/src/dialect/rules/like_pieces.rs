//! Tests `like '%time%out%'` by searching for its pieces, one after the other.
//!
//! Arrow does so only for one piece. For more, it compiles a regular expression for each batch.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{ColumnarValue, Expr, Like, LogicalPlan};
use memchr::memmem::Finder;

use crate::functions::scalar;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// The name of the function that takes the operator's place. It never fails.
pub(crate) const LIKE_PIECES: &str = "like_pieces";

/// Rewrites the filters of an optimized plan, in which a pattern has the type of its text.
pub(crate) fn replace_in_filters(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| match plan {
        LogicalPlan::Filter(_) => {
            plan.rewrite_expressions(|condition| condition.rewrite_up(|part| Ok(as_call(part))))
        }
        _ => Ok(Transformed::no(plan)),
    })
}

fn as_call(expr: Expr) -> Transformed<Expr> {
    match expr {
        Expr::Like(like) if has_only_pieces(&like) => {
            let operands = vec![DataType::Utf8View; 2];
            let function = scalar(LIKE_PIECES, operands, DataType::Boolean, like_pieces);
            let call = function.call(vec![*like.expr, *like.pattern]);
            Transformed::yes(if like.negated { !call } else { call })
        }
        other => Transformed::no(other),
    }
}

fn has_only_pieces(like: &Like) -> bool {
    let Expr::Literal(ScalarValue::Utf8View(Some(pattern)), _) = &*like.pattern else {
        return false;
    };
    !like.case_insensitive
        && like.escape_char.is_none()
        && !pattern.contains(['_', '\\'])
        && pattern.starts_with('%')
        && pattern.ends_with('%')
        && pattern.trim_matches('%').contains('%')
}

fn like_pieces(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let [
        texts,
        ColumnarValue::Scalar(ScalarValue::Utf8View(Some(pattern))),
    ] = arguments
    else {
        return internal_err!("{LIKE_PIECES} takes a text and a constant pattern");
    };
    let pieces: Vec<_> = pattern
        .trim_matches('%')
        .split('%')
        .map(Finder::new)
        .collect();
    let texts = texts.cast_to(&DataType::Utf8View, None)?.into_array(1)?;
    let matches = BooleanArray::from_unary(texts.as_string_view(), |text| {
        let rest = pieces.iter().try_fold(text.as_bytes(), |rest, piece| {
            Some(&rest[piece.find(rest)? + piece.needle().len()..])
        });
        rest.is_some()
    });
    Ok(ColumnarValue::Array(Arc::new(matches)))
}
