//! The spellings of `mode` and of quantiles.
//!
//! ```text
//! percentile_disc(0.9) within group (order by x desc)   =>   quantile_disc(x, 0.9, true)
//! quantile_cont(x, [0.1, 0.9])   =>   [quantile_cont(x, 0.1), quantile_cont(x, 0.9)]
//! ```

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments,
    OrderBySort, Value,
};

use super::{Refusal, Result, build};

/// Checks a call, and returns what replaces it.
pub(super) fn call(call: &mut Function, name: &str) -> Result<Option<Expr>> {
    let usage = |example| Refusal::new(format!("write it like {example}"));
    match name {
        "mode" => {
            order_as_arguments(call, 1).ok_or_else(|| usage("mode(x)"))?;
            Ok(None)
        }
        "quantile_disc" => {
            order_as_arguments(call, 2).ok_or_else(|| usage("quantile_disc(x, 0.9)"))?;
            Ok(call_for_each_share(call))
        }
        "approx_percentile_cont" | "percentile_cont" | "quantile_cont" => {
            Ok(call_for_each_share(call))
        }
        _ => Ok(None),
    }
}

fn argument(value: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
}

/// Saves the sort that DataFusion would plan. Returns `None` if the call has another form.
fn order_as_arguments(call: &mut Function, parameters: usize) -> Option<()> {
    build::arguments(call)?;
    let FunctionArguments::List(list) = &mut call.args else {
        return None;
    };
    let mut order = std::mem::take(&mut call.within_group);
    if let Some(key) = order.first() {
        list.args.insert(0, argument(key.expr.clone()));
    }
    if let [FunctionArgumentClause::OrderBy(keys)] = list.clauses.as_mut_slice() {
        order.append(keys);
        list.clauses.clear();
    }
    if list.args.len() != parameters {
        return None;
    }

    match order.as_slice() {
        [] => {}
        [key] if list.args[0] == argument(key.expr.clone()) => {
            let is_descending = Value::Boolean(key.options.sort == Some(OrderBySort::Desc));
            list.args.push(argument(Expr::value(is_descending)));
        }
        _ => return None,
    }
    Some(())
}

/// Returns `None` unless the call has a list of shares.
fn call_for_each_share(call: &Function) -> Option<Expr> {
    let position = usize::from(call.within_group.is_empty());
    let Expr::Array(shares) = *build::arguments(call)?.get(position)? else {
        return None;
    };
    let with_share = |share: &Expr| {
        let mut single = call.clone();
        if let FunctionArguments::List(list) = &mut single.args {
            list.args[position] = argument(share.clone());
        }
        Expr::Function(single)
    };
    let calls: Vec<_> = shares.elem.iter().map(with_share).collect();
    Some(build::expr(
        "case when $1 is not null then $2 end",
        &[calls.first()?, &build::call("make_array", &calls)],
    ))
}
