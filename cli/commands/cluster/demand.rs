//! `vivat cluster demand`: the slots that jobs could use now, and those that are live.

use vivat_client::demand::{self, SlotDemand};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::table::{Column, number, or_dash};

const COLUMNS: &[Column<SlotDemand>] = &[
    Column::Usual("NEEDS", |it| or_dash(Some(&it.needs))),
    Column::Usual("SLOTS WANTED", |it| number(it.slots_wanted)),
    Column::Usual("SLOTS LIVE", |it| number(it.slots_live)),
];

/// Lists the demand for each kind of needs.
pub async fn list(app: &App) -> Result<(), Failure> {
    let rows = demand::list(&app.client()?).await?;
    app.list(&rows, |it| it, COLUMNS, "no slots are wanted")
}
