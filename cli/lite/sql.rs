//! What `vivat-lite` has in place of the command `sql`.

use vivat_shared::features::LACKS_TABLES;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::sql::SqlArgs;
use crate::draft::Draft;

pub async fn sql(_: &App, _: &SqlArgs, _: &FlagSources<'_>) -> Result<(), Failure> {
    crate::tables::require()
}

pub async fn draft(_: &App, _: SqlArgs, _: &FlagSources<'_>) -> Result<Draft, Failure> {
    Err(Failure::usage(LACKS_TABLES))
}
