//! A web server on loopback that serves only signed requests, and keeps the events posted to it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

use super::SIGNATURE;

const TABLE: &str = "n,day\n1,01/02/2026\n2,03/04/2026\n";

/// The server. It ends with the test's process.
pub struct Server {
    address: String,
    events: Arc<Mutex<Vec<String>>>,
}

impl Server {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has ports");
        let address = listener.local_addr().expect("it is bound").to_string();
        let events = Arc::<Mutex<Vec<String>>>::default();
        let kept = Arc::clone(&events);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let kept = Arc::clone(&kept);
                // A client may hang up early, which is no failure of the test.
                thread::spawn(move || answer(stream, &kept).ok());
            }
        });
        Self { address, events }
    }

    /// Returns the signed URL of a file. Only `a.csv` and `hook` exist.
    pub fn signed(&self, name: &str) -> String {
        // The padding makes sure that whoever shortens the URL cuts within its query.
        let padding = "p".repeat(60);
        format!(
            "http://{}/{name}?a={SIGNATURE}&b={padding}&sig={SIGNATURE}",
            self.address
        )
    }

    pub fn events(&self) -> Vec<String> {
        self.events.lock().clone()
    }
}

fn answer(stream: TcpStream, events: &Mutex<Vec<String>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let length = head
        .to_ascii_lowercase()
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut event = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut event)?;
    if !event.is_empty() {
        events
            .lock()
            .push(String::from_utf8_lossy(&event).into_owned());
    }

    let target = head.split(' ').nth(1).unwrap_or_default();
    let (status, body) = match target.split('?').next() {
        _ if !target.ends_with(&format!("&sig={SIGNATURE}")) => ("403 Forbidden", ""),
        Some("/a.csv") => ("200 OK", TABLE),
        Some("/hook") => ("200 OK", ""),
        _ => ("404 Not Found", ""),
    };
    let length = body.len();
    let body = if head.starts_with("HEAD") { "" } else { body };
    let text =
        format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}");
    reader.into_inner().write_all(text.as_bytes())
}
