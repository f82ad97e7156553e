//! Sets up the terminal for a live view: the alternate screen, and unbuffered key input. The
//! terminal is restored when the command ends.

use std::io::{self, Read, Write};
use std::sync::Arc;

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};
use tokio::sync::Notify;
use vivat_shared::threads;
use vivat_view::failure::Failure;

use crate::app::App;

/// The number of lines if the terminal does not report its size.
const LINES_DEFAULT: usize = 40;
/// Moves to the first line and clears what was there.
const ANEW: &str = "\x1b[H\x1b[J";
/// Switch to the alternate screen and back.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";
/// The key that ends the command.
const QUIT: u8 = b'q';

/// Controls the terminal, and restores it when dropped.
pub struct Screen {
    /// The settings from before; `None` if standard input is not a terminal.
    before: Option<Termios>,
    quit: Arc<Notify>,
}

impl Screen {
    /// Takes the terminal.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn enter(app: &App) -> Result<Self, Failure> {
        let screen = Self {
            before: read_single_keys(),
            quit: Arc::default(),
        };
        if screen.before.is_some() {
            let quit = Arc::clone(&screen.quit);
            // Nobody waits for the thread: a read cannot be cancelled, and must not delay the exit.
            let _ctrl_c_still_quits = threads::named("keys").spawn(move || {
                let mut keys = io::stdin().lock().bytes().map_while(Result::ok);
                if keys.any(|key| key == QUIT) {
                    quit.notify_one();
                }
            });
        }
        app.styled(ENTER)?;
        Ok(screen)
    }

    /// Replaces what the screen shows. Cuts the text to its size, so that it does not scroll.
    ///
    /// # Errors
    ///
    /// If standard output cannot be written.
    pub fn show(&self, app: &App, text: &str) -> Result<(), Failure> {
        app.styled(&format!("{ANEW}{}", fitting(text)))
    }

    /// Waits until somebody presses `q`. Cancel-safe.
    pub async fn quit(&self) {
        self.quit.notified().await;
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let mut out = io::stdout().lock();
        // If the terminal is gone, there is nothing to restore.
        let _gone = out.write_all(LEAVE.as_bytes()).and_then(|()| out.flush());
        if let Some(before) = &self.before {
            let _gone = tcsetattr(io::stdin(), OptionalActions::Now, before);
        }
    }
}

/// Turns off line buffering and echo. Ctrl-C stays a signal. Returns the previous settings, or
/// `None` if standard input is not a terminal.
fn read_single_keys() -> Option<Termios> {
    let before = tcgetattr(io::stdin()).ok()?;
    let mut settings = before.clone();
    settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
    settings.special_codes[SpecialCodeIndex::VMIN] = 1;
    settings.special_codes[SpecialCodeIndex::VTIME] = 0;
    tcsetattr(io::stdin(), OptionalActions::Now, &settings).ok()?;
    Some(before)
}

fn fitting(text: &str) -> String {
    let size = console::Term::stdout().size_checked();
    let (rows, columns) = size.map_or((LINES_DEFAULT, usize::MAX), |(rows, columns)| {
        (usize::from(rows).saturating_sub(1), usize::from(columns))
    });
    let lines = text.lines().take(rows);
    let cut = lines.map(|line| line.chars().take(columns).collect::<String>());
    cut.collect::<Vec<_>>().join("\r\n")
}
