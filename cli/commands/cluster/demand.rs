//! `vivat cluster demand`: the slots that jobs could use now, and those that are live.

use vivat_client::demand::{self, SlotDemand};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::table::{Column, number, or_dash};

const COLUMNS: &[Column<SlotDemand>] = &[
    Column::Usual("NEEDS", |row| or_dash(Some(&row.needs))),
    Column::Usual("SLOTS WANTED", |row| number(row.slots_wanted)),
    Column::Usual("SLOTS LIVE", |row| number(row.slots_live)),
];

/// Lists the demand for each kind of needs.
pub async fn list(app: &App) -> Result<(), Failure> {
    let rows = demand::list(&app.client()?).await?;
    app.list(&rows, |row| row, COLUMNS, "no slots are wanted")
}
