//! Standard output for data. A terminal would obey control characters in results and names, so it
//! gets them escaped. Pipes and files get the exact bytes.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use vivat_shared::masking::masked;
use vivat_shared::shown::shown_lines;
use vivat_view::failure::Failure;

/// The first byte of the control characters U+0080 to U+009F.
const C1_START: u8 = 0xC2;

/// Returns standard output, unbuffered.
pub fn stdout() -> Result<Box<dyn Write + Send>, Failure> {
    let out = File::from(
        io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .map_err(|error| Failure::output(&error))?,
    );
    Ok(match out.is_terminal() {
        true => Box::new(Escaping { out, held: None }),
        false => Box::new(out),
    })
}

struct Escaping<W: Write> {
    out: W,
    /// A byte whose meaning depends on the next one.
    held: Option<u8>,
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut text = Vec::with_capacity(bytes.len());
        for &byte in bytes {
            let is_c1 = self.held == Some(C1_START) && (0x80..0xA0).contains(&byte);
            match self.held.take() {
                Some(b'\r') if byte != b'\n' => text.extend(b"\\r"),
                held => text.extend(held.filter(|_| !is_c1)),
            }
            match byte {
                b'\r' | C1_START => self.held = Some(byte),
                b'\n' | b'\t' => text.push(byte),
                _ if is_c1 || byte.is_ascii_control() => {
                    write!(text, "{}", char::from(byte).escape_default())?;
                }
                _ => text.push(byte),
            }
        }
        self.out.write_all(&text).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl<W: Write> Drop for Escaping<W> {
    fn drop(&mut self) {
        if let Some(byte) = self.held {
            let _terminal_is_gone = write!(self.out, "{}", byte.escape_ascii());
        }
    }
}

/// Writes a line to standard error, with its URLs masked. Ignores errors, so that a closed standard
/// error does not end the command.
pub fn note(text: &str) {
    let _unread = writeln!(io::stderr().lock(), "{}", shown_lines(&masked(text)));
}

/// Writes a failure to standard error. Its text is escaped already, and [`note`] would escape its
/// colours too.
pub fn report(failure: &Failure, is_json: bool, is_painted: bool) {
    let text = if is_json {
        failure.render_json()
    } else {
        failure.render_text(is_painted)
    };
    // If standard error is closed, the exit code still reports the failure.
    let _unread = io::stderr().lock().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_visible_however_the_bytes_arrive() {
        for size in 1..20 {
            let mut shown = Vec::new();
            let mut out = Escaping {
                out: &mut shown,
                held: None,
            };
            for part in "\x1b[2J\t£ě\u{9b}\rx\r\n\r".as_bytes().chunks(size) {
                out.write_all(part).unwrap();
            }
            drop(out);
            assert_eq!(shown, "\\u{1b}[2J\t£ě\\u{9b}\\rx\r\n\\r".as_bytes());
        }
    }
}
