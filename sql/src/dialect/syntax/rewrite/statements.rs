//! The statements that a job or a client runs, with their clauses.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast::{
    CreateTableOptions, CreateView, DescribeAlias, ObjectName, ObjectType, ShowStatementFilter,
    Statement, ViewColumnDef,
};

use super::{Refusal, Result, build, calls, refuse_if};
use crate::dialect::syntax::advice;
use crate::dialect::syntax::parse::{IfExists, Kind};

pub(super) fn not_a_query() -> Refusal {
    Refusal::new(format!(
        "only queries and views are supported, and `delete from`, `optimize`, `restore` and \
         `vacuum` of a Delta table; to keep a result, {}",
        advice::WRITE
    ))
}

/// Returns what a statement does, or refuses it.
pub(in crate::dialect::syntax) fn kind_of(tree: &mut Statement) -> Result<Kind> {
    match tree {
        Statement::Query(_)
        | Statement::ExplainTable {
            describe_alias: _,
            hive_format: _,
            has_table_keyword: _,
            table_name: _,
        } => Ok(Kind::Query),
        // There is one plan to show, with all its details.
        Statement::Explain {
            describe_alias,
            analyze,
            verbose: _,
            query_plan: _,
            estimate: _,
            statement,
            format,
            options,
        } if matches!(**statement, Statement::Query(_)) => {
            let instead = "write `explain` or `explain analyze`";
            refuse_if(format.is_some(), "explain format", instead)?;
            for option in options.take().into_iter().flatten() {
                match option.to_string().to_lowercase().trim_end_matches(" true") {
                    "analyze" => (*analyze, *describe_alias) = (true, DescribeAlias::Explain),
                    "verbose" => {}
                    other => {
                        return Err(Refusal::unsupported(&format!("explain ({other})"), instead));
                    }
                }
            }
            Ok(Kind::Query)
        }
        Statement::CreateView(view) => create_view(view),
        Statement::CreateSecret { .. } => Err(Refusal::unsupported("create secret", advice::KEYS)),
        Statement::Drop {
            object_type: ObjectType::View,
            if_exists,
            names,
            // A view looks its tables up when it is used, so none depends on another.
            cascade: _,
            restrict: _,
            purge: _,
            temporary: _,
            table: None,
        } => Ok(Kind::DropViews {
            names: names.iter().map(view_name).collect::<Result<_>>()?,
            must_exist: !*if_exists,
        }),
        Statement::ShowTables {
            terse: _,
            history: _,
            extended: _,
            full: _,
            external: _,
            show_options,
        } => {
            let options = show_options.to_string().to_lowercase();
            refuse_if(
                !options.is_empty(),
                &format!("show tables{options}"),
                "write `show tables`",
            )?;
            Ok(Kind::ShowTables)
        }
        Statement::ShowFunctions { filter } => {
            *tree = show_functions(filter.take());
            Ok(Kind::Query)
        }
        _ => Err(not_a_query()),
    }
}

fn view_name(name: &ObjectName) -> Result<String> {
    match name.0.as_slice() {
        [part] if let Some(name) = part.as_ident() => Ok(name.value.clone()),
        _ => Err(Refusal::new(format!(
            "there are no schemas: give the view `{name}` a plain name"
        ))),
    }
}

fn create_view(view: &mut CreateView) -> Result<Kind> {
    let CreateView {
        or_alter,
        or_replace,
        materialized,
        name,
        name_before_not_exists: _,
        columns,
        query: _,
        options,
        cluster_by,
        comment,
        with_no_schema_binding,
        if_not_exists,
        temporary,
        to,
        secure,
        copy_grants,
        params,
    } = view;
    refuse_if(
        *materialized || to.is_some(),
        "materialized view",
        advice::WRITE,
    )?;
    let has_options = *options != CreateTableOptions::None
        || !cluster_by.is_empty()
        || *secure
        || *copy_grants
        || params.is_some()
        || columns.iter().any(
            |ViewColumnDef {
                 name: _,
                 data_type,
                 options,
             }| data_type.is_some() || options.is_some(),
        );
    refuse_if(
        has_options,
        "create view with options",
        "write `create view name as query`",
    )?;

    let if_exists = if std::mem::take(or_alter) || *or_replace {
        IfExists::Replace
    } else if std::mem::take(if_not_exists) {
        IfExists::Keep
    } else {
        IfExists::Refuse
    };
    // Every view is temporary, and looks its tables up when it is used.
    (*temporary, *with_no_schema_binding, *comment) = (false, false, None);
    Ok(Kind::CreateView {
        name: view_name(name)?,
        if_exists,
    })
}

/// Returns a query of the functions' names and kinds.
fn show_functions(filter: Option<ShowStatementFilter>) -> Statement {
    let condition = match filter {
        Some(ShowStatementFilter::Where(condition)) => condition,
        Some(
            ShowStatementFilter::Like(pattern)
            | ShowStatementFilter::ILike(pattern)
            | ShowStatementFilter::NoKeyword(pattern),
        ) => build::expr("name ilike $1", &[&build::text(pattern)]),
        None => build::expr("true", &[]),
    };
    let functions: BTreeMap<_, _> = calls::all().collect();
    let rows: Vec<_> = functions
        .iter()
        .map(|(name, kind)| format!("('{name}', '{kind}')"))
        .collect();
    let query = format!(
        "select * from (values {}) as functions(name, kind) where $1",
        rows.join(", ")
    );
    Statement::Query(build::query(&query, &[&condition]))
}
