//! Serves the pages beside a command, and opens them in the browser.

use std::io::IsTerminal;
use std::process::{Command, Stdio};

use vivat_client::LeaderClient;
use vivat_pages::{ServerOptions, Ui};
use vivat_view::failure::Failure;

use super::App;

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
    open_in_browser(&address);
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
pub fn open_in_browser(address: &str) {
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
