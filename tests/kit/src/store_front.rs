//! Stands before an object store on loopback, and refuses requests as a real store does.
//!
//! Each connection carries one request. The front answers it itself while a [`Refusal`] applies,
//! and passes it to the store otherwise.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

/// Which requests the store refuses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// All of them, with 503.
    Busy,
    /// Those that are signed with this access key, with 403.
    StaleKey(String),
}

impl Refusal {
    /// Returns the status and the error code for a request with these headers, if it is refused.
    fn answer(&self, head: &str) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Busy => Some(("503 Service Unavailable", "SlowDown")),
            Self::StaleKey(key) => head
                .contains(&format!("Credential={key}/"))
                .then_some(("403 Forbidden", "InvalidAccessKeyId")),
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    refusal: Mutex<Option<Refusal>>,
    /// The requests that the current refusal has met.
    refused: AtomicU64,
    is_closed: AtomicBool,
}

impl Shared {
    fn refusal(&self) -> MutexGuard<'_, Option<Refusal>> {
        self.refusal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running front. Dropping it closes its port.
#[derive(Debug)]
pub struct StoreFront {
    port: u16,
    shared: Arc<Shared>,
}

/// A refusal that lasts until this is dropped.
#[derive(Debug)]
pub struct Refusing(Arc<Shared>);

impl StoreFront {
    /// Listens on a free port, for the store at `store_port`.
    ///
    /// # Errors
    ///
    /// Returns an error if it cannot listen.
    pub fn start(store_port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let front = Self {
            port: listener.local_addr()?.port(),
            shared: Arc::default(),
        };
        let shared = Arc::clone(&front.shared);
        thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                if shared.is_closed.load(Ordering::SeqCst) {
                    return;
                }
                let shared = Arc::clone(&shared);
                // After an error, the caller sees a closed connection.
                thread::spawn(move || serve(&caller, store_port, &shared).ok());
            }
        });
        Ok(front)
    }

    /// Returns the port on which it listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Begins to refuse requests.
    #[must_use]
    pub fn refuse(&self, refusal: Refusal) -> Refusing {
        self.shared.refused.store(0, Ordering::SeqCst);
        *self.shared.refusal() = Some(refusal);
        Refusing(Arc::clone(&self.shared))
    }
}

impl Drop for StoreFront {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::SeqCst);
        // This wakes the thread that accepts connections.
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok();
    }
}

impl Refusing {
    /// Returns how many requests were refused.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.0.refused.load(Ordering::SeqCst)
    }
}

impl Drop for Refusing {
    fn drop(&mut self) {
        *self.0.refusal() = None;
    }
}

fn serve(mut caller: &TcpStream, store_port: u16, shared: &Shared) -> io::Result<()> {
    let mut request = BufReader::new(caller);
    let (head, body_bytes) = read_head(&mut request)?;
    let mut body = request.take(body_bytes);

    let refusal = shared.refusal().clone();
    if let Some((status, code)) = refusal.and_then(|refusal| refusal.answer(&head)) {
        shared.refused.fetch_add(1, Ordering::SeqCst);
        // Closing a connection with unread bytes would reset it.
        io::copy(&mut body, &mut io::sink())?;
        let error = format!("<Error><Code>{code}</Code></Error>");
        let length = error.len();
        let sent = if head.starts_with("HEAD") { "" } else { &error };
        let headers = format!("Content-Length: {length}\r\nConnection: close\r\n");
        return caller.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n{sent}").as_bytes());
    }

    let mut store = TcpStream::connect((Ipv4Addr::LOCALHOST, store_port))?;
    store.write_all(format!("{head}Connection: close\r\n\r\n").as_bytes())?;
    io::copy(&mut body, &mut store)?;
    io::copy(&mut store, &mut caller)?;
    caller.shutdown(Shutdown::Write)
}

/// Reads a request's lines before the empty one. Returns them, and the length of the body.
fn read_head(request: &mut impl BufRead) -> io::Result<(String, u64)> {
    let (mut head, mut body_bytes) = (String::new(), 0);
    loop {
        let mut line = String::new();
        if request.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line.trim_end().is_empty() {
            return Ok((head, body_bytes));
        }
        if let Some(length) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            body_bytes = length.trim().parse().map_err(io::Error::other)?;
        }
        head.push_str(&line);
    }
}
