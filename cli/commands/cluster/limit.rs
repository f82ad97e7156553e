//! `vivat cluster limit`: sets and shows the limits on owners' slots and stored bytes.

use std::collections::BTreeSet;
use std::fmt::Display;

use serde_json::{Value, json};
use vivat_client::LimitClient;
use vivat_shared::identity::Name;
use vivat_shared::owner_limits::{Limit, LimitChange, Limits, LimitsView, OwnerUse};
use vivat_view::failure::Failure;
use vivat_view::quantity::ByteSize;

use crate::app::App;
use crate::app::table::{TextTable, number, text};
use crate::args::Print;
use crate::args::limit::LimitArgs;
use crate::commands::share::note_unknown_clients;

/// Makes the change that the flags ask for, and prints the limits.
pub async fn limit(app: &App, args: &LimitArgs) -> Result<(), Failure> {
    let is_change = args.slots.is_some() || args.disk.is_some();
    if is_change && args.owner.is_none() && !args.default {
        return Err(Failure::usage("a limit needs an owner, or --default")
            .hint("for example: `vivat cluster limit ann --slots 8`"));
    }

    let client = app.client()?;
    let limits = LimitClient::new(&client);
    if is_change {
        let change = LimitChange {
            owner: args.owner.clone(),
            slots: args.slots,
            disk: args.disk,
        };
        limits.set(change).await?;
    }
    let view = match &args.owner {
        Some(owner) => limits.get(owner).await?,
        None => limits.list().await?,
    };
    print(app, &view)?;

    if is_change && view.owners.iter().any(|row| is_above(row, view.defaults)) {
        app.note("more is in use than a limit allows: granted tasks go on, and stored data stays");
    }
    if let Some(owner) = &args.owner {
        note_unknown_clients(app, &client, BTreeSet::from([owner.to_string()])).await;
    }
    Ok(())
}

fn is_above(row: &OwnerUse, defaults: Limits) -> bool {
    let slots_max = row.limits.slots.resolve(defaults.slots);
    let bytes_max = row.limits.disk.resolve(defaults.disk);
    slots_max.is_some_and(|max| row.slots_used > max)
        || bytes_max.is_some_and(|max| row.disk_bytes_used > max)
}

fn print(app: &App, view: &LimitsView) -> Result<(), Failure> {
    match app.print {
        Print::Json | Print::Ndjson => return app.json(&to_json(view)),
        Print::Name => return app.lines(view.owners.iter().filter_map(|row| row.owner.as_ref())),
        Print::Table | Print::Wide => {}
    }

    let Limits { slots, disk } = view.defaults;
    let heads = [
        "OWNER",
        "SLOTS USED",
        "SLOT LIMIT",
        "DISK USED",
        "DISK LIMIT",
    ];
    let mut sheet = TextTable::new(app, &heads);
    sheet.row([
        text("(default)"),
        number("-"),
        text(describe(slots, Limit::Lifted, u64::from)),
        number("-"),
        text(describe(disk, Limit::Lifted, ByteSize)),
    ]);
    for row in &view.owners {
        sheet.row([
            text(row.owner.as_ref().map_or("(no owner)", Name::as_str)),
            number(row.slots_used),
            text(describe(row.limits.slots, slots, u64::from)),
            number(ByteSize(row.disk_bytes_used)),
            text(describe(row.limits.disk, disk, ByteSize)),
        ]);
    }
    sheet.print(app, "")
}

/// Returns a text like `8`, `8 (default)` or `none`.
fn describe<T: Display>(limit: Limit, default: Limit, amount: impl Fn(u64) -> T) -> String {
    match limit.resolve(default) {
        None => "none".to_owned(),
        Some(max) if limit == Limit::Default => format!("{} (default)", amount(max)),
        Some(max) => amount(max).to_string(),
    }
}

fn to_json(view: &LimitsView) -> Value {
    let Limits { slots, disk } = view.defaults;
    let owners = view.owners.iter().map(|row| {
        json!({
            "owner": row.owner,
            "slots_used": row.slots_used,
            "slots_max": row.limits.slots.resolve(slots),
            "has_default_slots": row.limits.slots == Limit::Default,
            "disk_bytes_used": row.disk_bytes_used,
            "disk_bytes_max": row.limits.disk.resolve(disk),
            "has_default_disk": row.limits.disk == Limit::Default,
        })
    });
    json!({
        "default": {
            "slots_max": Limit::Default.resolve(slots),
            "disk_bytes_max": Limit::Default.resolve(disk),
        },
        "owners": owners.collect::<Vec<_>>(),
    })
}
