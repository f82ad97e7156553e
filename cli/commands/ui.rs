//! `vivat ui`: serves the pages, and opens them in the browser if there is one.

use std::io::IsTerminal;
use std::process::{Command, Stdio};

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_pages::{ServerOptions, Ui};
use vivat_view::failure::Failure;

use crate::app::App;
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
        open(&address);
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

/// Serves the pages while another command runs, and prints their address. Serving stops when the
/// returned handle is dropped.
///
/// # Errors
///
/// If there is no free port.
pub async fn serve_in_background(app: &App, client: &LeaderClient) -> Result<PageServer, Failure> {
    let ui = Ui::start(client, &ServerOptions::default()).await?;
    let address = ui.address();
    app.note(&format!("the page is at {address}"));
    open(&address);
    Ok(PageServer(tokio::spawn(async move {
        if let Err(failure) = ui.serve().await {
            crate::process::terminal::note(&failure.message);
        }
    })))
}

/// Pages that are served until this is dropped.
#[derive(Debug)]
pub struct PageServer(tokio::task::JoinHandle<()>);

impl Drop for PageServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Opens the address in the browser, if the command runs in a terminal on a desktop.
fn open(address: &str) {
    let has = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let opener = match std::env::consts::OS {
        "macos" => "open",
        _ if has("DISPLAY") || has("WAYLAND_DISPLAY") => "xdg-open",
        _ => return,
    };
    if !std::io::stderr().is_terminal() {
        return;
    }
    // If the opener is missing, the printed address is enough.
    let _opened = Command::new(opener)
        .arg(address)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}
