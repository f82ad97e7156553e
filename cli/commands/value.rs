//! `vivat value ...`

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use serde_json::json;
use vivat_client::data::ValueView;
use vivat_client::json::timestamp;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::dataset::check_name;
use vivat_shared::limits::VALUE_BYTES_MAX;
use vivat_view::failure::Failure;
use vivat_view::format;
use vivat_view::quantity::ByteSize;

use crate::app::App;
use crate::app::table::{Column, number, text};
use crate::args::data::ValueCommand;

const COLUMNS: &[Column<ValueView>] = &[
    Column::Usual("NAME", |it| text(&it.name)),
    Column::Usual("VERSION", |it| number(it.version)),
    Column::Usual("SIZE", |it| number(ByteSize(it.bytes))),
    Column::Usual("AGE", |it| number(format::age(it.written_at_ms))),
];

/// Runs the command.
pub async fn value(app: &App, command: ValueCommand) -> Result<(), Failure> {
    match command {
        ValueCommand::Put {
            name,
            value,
            if_version,
        } => put(app, &name, value, if_version).await,
        ValueCommand::Get { name } => {
            let value = app.client()?.get_value(&name).await?;
            if app.print.is_json() {
                return app.json(&json!({
                    "name": name,
                    "version": value.version,
                    "bytes": value.bytes.len(),
                    "written_at": timestamp(value.written_at_ms),
                    "value": String::from_utf8_lossy(&value.bytes),
                    "is_text": std::str::from_utf8(&value.bytes).is_ok(),
                }));
            }
            let mut out = crate::process::terminal::stdout()?;
            out.write_all(&value.bytes)
                .and_then(|()| out.flush())
                .map_err(|error| Failure::output(&error))
        }
        ValueCommand::Rm {
            name,
            if_version,
            yes: _,
        } => remove(app, &name, if_version).await,
        ValueCommand::Ls => {
            let values = app.client()?.list_values().await?;
            let when_empty = "there are no values: `vivat value put` makes one";
            app.list(&values, |it| it, COLUMNS, when_empty)
        }
    }
}

async fn put(
    app: &App,
    name: &str,
    typed: OsString,
    if_version: Option<u64>,
) -> Result<(), Failure> {
    check_name("NAME", name)?;
    let client = app.client()?;
    let bytes = tokio::task::spawn_blocking(move || bytes_of(&typed)).await??;
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(Failure::usage(format!(
            "a value has at most {}, and this one has more",
            ByteSize(VALUE_BYTES_MAX as u64)
        ))
        .hint(format!(
            "larger things are datasets: `vivat data put {name} FILE`"
        )));
    }
    let version = client
        .put_value(&key(), name, bytes.into(), if_version)
        .await?;
    let json = json!({"name": name, "version": version});
    app.show(&json, name, &format!("version {version}"))
}

/// Returns the typed value, or the content of the file that it names. Reads at most one byte more
/// than is allowed, which is enough to refuse it.
fn bytes_of(typed: &OsString) -> Result<Vec<u8>, Failure> {
    let typed = typed.as_bytes();
    let Some(path) = typed.strip_prefix(b"@") else {
        return Ok(typed.to_vec());
    };
    let most = VALUE_BYTES_MAX as u64 + 1;
    let mut bytes = Vec::new();
    if path == b"-" {
        let read = io::stdin().lock().take(most).read_to_end(&mut bytes);
        read.map_err(|error| Failure::failed(format!("cannot read standard input: {error}")))?;
        return Ok(bytes);
    }
    let path = Path::new(std::ffi::OsStr::from_bytes(path));
    File::open(path)
        .and_then(|file| file.take(most).read_to_end(&mut bytes))
        .map_err(|error| Failure::file("read", path, &error))?;
    Ok(bytes)
}

async fn remove(app: &App, name: &str, if_version: Option<u64>) -> Result<(), Failure> {
    let client = app.client()?;
    client.get_value(name).await?;
    match client.remove_value(&key(), name, if_version).await {
        Ok(()) => {}
        // It existed a moment ago, so an earlier try removed it and its answer was lost.
        Err(error) if matches!(error.detail(), Some(Kind::UnknownValue(_))) => {}
        Err(error) => return Err(error.into()),
    }
    app.print_change(&json!({"name": name}), name, "removed")
}

/// Returns a key for this command, so that a try whose answer was lost does not write twice.
fn key() -> String {
    format!("value-{:032x}", rand::random::<u128>())
}
