//! An object store for tests: moto, a server written in Python that speaks the S3
//! protocol.
//!
//! Each test that needs a store starts its own. If Python or PyPI is not available, the
//! test prints that it is skipped.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::ports::free_port;
use crate::python;

/// What the server needs for S3. Its own list, `moto[server]`, takes six times as long.
const PACKAGE: &str = "moto[s3]==5.2.5 flask==3.1.* flask-cors==6.*";
const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// A running server. Dropping it stops the server.
pub struct Moto {
    child: Child,
    port: u16,
}

impl Moto {
    /// Starts a server on a free port of the loopback interface. If moto cannot be
    /// installed, prints a message and returns `None`.
    ///
    /// # Panics
    ///
    /// Panics if moto is installed but does not start.
    #[must_use]
    pub fn start() -> Option<Self> {
        let server = python::installed(PACKAGE, "moto_server")?;
        let port = free_port();
        let child = Command::new(server)
            .args(["-H", "127.0.0.1", "-p", &port.to_string()])
            // Otherwise every server compiles its modules again.
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("moto: {error}"));
        let mut moto = Self { child, port };
        moto.await_port();
        Some(moto)
    }

    /// Returns the port on which the server listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the environment variables that a process needs to use the store at this
    /// port with this secret. The port may be that of a proxy.
    #[must_use]
    pub fn environment(port: u16, secret: &str) -> [(&'static str, String); 5] {
        [
            ("AWS_ENDPOINT", format!("http://127.0.0.1:{port}")),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "ada".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", secret.to_owned()),
        ]
    }

    fn await_port(&mut self) {
        let deadline = Instant::now() + STARTS_WITHIN;
        while TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            let ended = self.child.try_wait().ok().flatten();
            assert!(ended.is_none(), "moto ended: {ended:?}");
            assert!(Instant::now() < deadline, "moto does not listen");
            // Pauses between two attempts.
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _gone = self.child.wait();
    }
}

/// Creates a bucket in the store at this port.
///
/// # Panics
///
/// Panics if the store refuses the request.
pub fn create_bucket(port: u16, bucket: &str) {
    put_object(port, bucket, &[]);
}

/// Stores an object at a path like `BUCKET/KEY`, which must be percent-encoded.
///
/// # Panics
///
/// Panics if the store refuses the request.
pub fn put_object(port: u16, path: &str, bytes: &[u8]) {
    let status = request(port, "PUT", path, bytes)
        .unwrap_or_else(|error| panic!("the store does not answer: {error}"));
    assert!(status == 200, "{path}: {status}");
}

/// Sends a request and returns the status of the answer.
fn request(port: u16, method: &str, path: &str, body: &[u8]) -> io::Result<u16> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    write!(
        stream,
        "{method} /{path} HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )?;
    stream.write_all(body)?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    let head = String::from_utf8_lossy(&answer);
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    status.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no HTTP answer"))
}
