//! What `vivat-lite` has in place of the command `sql`.

use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::sql::SqlArgs;

pub async fn sql(_: &App, _: &SqlArgs, _: &FlagSources<'_>) -> Result<(), Failure> {
    crate::tables::require()
}
