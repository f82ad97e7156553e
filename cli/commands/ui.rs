//! `vivat ui`: serves the pages, and opens them in the browser if there is one.

use serde_json::json;
use vivat_pages::{ServerOptions, Ui};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::page_server::open_in_browser;
use crate::args::ui::UiArgs;
use crate::process::signals::Interrupt;

/// Runs the command until Ctrl-C.
pub async fn ui(app: &App, args: UiArgs) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    let options = ServerOptions {
        listen: args.listen,
        password_file: args.password_file,
        certificate: args.certificate,
        host: args.host,
    };
    let ui = Ui::start(&app.client()?, &options).await?;
    let address = ui.address();
    if app.print.is_json() {
        app.json(&json!({"address": address, "password": ui.new_password()}))?;
    } else {
        app.data(&format!("{address}\n"))?;
        tell_password(app, &ui);
        app.note("Ctrl-C ends it");
    }
    if !args.no_browser {
        open_in_browser(&address);
    }
    tokio::select! {
        served = ui.serve() => served,
        () = interrupt.wait() => Ok(()),
    }
}

fn tell_password(app: &App, ui: &Ui) {
    if let Some(password) = ui.new_password() {
        app.note(&format!(
            "user vivat, password {password}\nthe certificate is new, so the browser warns once"
        ));
    }
}
