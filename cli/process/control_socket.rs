//! A socket in a process's directory, on which the process answers health checks.
//!
//! It is for containers and service managers, which have no shell, no certificate and no address to
//! call. Any user with write access to the directory can connect. The socket is not an interface to
//! the cluster.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use vivat_view::failure::{Failure, exit};

use super::system;

const NAME: &str = "door.sock";
/// How long one question may take. Handing leadership over takes the longest.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of an answer, which is a sentence.
const ANSWER_BYTES_MAX: u64 = 4096;

/// What may be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// Whether the process is alive. If not, it should be restarted.
    Live,
    /// Whether it can serve now.
    Ready,
    /// Asks a leader to hand leadership over.
    StepDown,
}

/// The answer, a sentence: `Ok` for yes, `Err` for no. More lines may follow, with warnings about
/// other processes, or from them.
pub type Answer = Result<String, String>;

impl Question {
    const ALL: [Self; 3] = [Self::Live, Self::Ready, Self::StepDown];

    fn word(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Ready => "ready",
            Self::StepDown => "step-down",
        }
    }

    fn read(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.word() == word)
    }
}

/// The open socket. It closes when dropped.
#[derive(Debug)]
pub struct ControlSocket {
    path: PathBuf,
    task: JoinHandle<()>,
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        self.task.abort();
        // A leftover file is harmless: connections to it are refused.
        let _gone = fs::remove_file(&self.path);
    }
}

/// Opens the socket in this process's directory. A process can work without it, so a failure is
/// only logged.
pub fn open(
    dir: &Path,
    answer: impl Fn(Question) -> BoxFuture<'static, Answer> + Send + Sync + 'static,
) -> Option<ControlSocket> {
    let path = dir.join(NAME);
    // An existing socket is stale, because only one process holds the directory at a time.
    let _gone = fs::remove_file(&path);
    match reach(dir, |socket| UnixListener::bind(socket)) {
        Ok(listener) => Some(ControlSocket {
            path,
            task: tokio::spawn(receive(listener, answer)),
        }),
        Err(error) => {
            tracing::warn!(error = %error, path = %path.display(), "no socket for health checks");
            None
        }
    }
}

async fn receive(listener: UnixListener, answer: impl Fn(Question) -> BoxFuture<'static, Answer>) {
    loop {
        // One at a time: there are few clients, and an answer takes no time.
        if let Ok((visitor, _)) = listener.accept().await {
            let met = tokio::time::timeout(TIMEOUT, converse(visitor, &answer)).await;
            if !matches!(met, Ok(Ok(()))) {
                tracing::debug!("a health check disconnected before its answer");
            }
        }
    }
}

async fn converse(
    visitor: UnixStream,
    answer: &impl Fn(Question) -> BoxFuture<'static, Answer>,
) -> io::Result<()> {
    let mut line = String::new();
    let mut visitor = BufReader::new(visitor).take(ANSWER_BYTES_MAX);
    visitor.read_line(&mut line).await?;
    let answered = match Question::read(line.trim_end()) {
        Some(question) => answer(question).await,
        None => Err(format!("cannot answer `{}`", line.trim_end())),
    };
    let text = match answered {
        Ok(text) => format!("yes {text}\n"),
        Err(text) => format!("no {text}\n"),
    };
    visitor.get_mut().write_all(text.as_bytes()).await
}

/// Asks the process that runs in this directory.
///
/// # Errors
///
/// Exit 3 if there is none, 5 if the answer is no.
pub async fn ask(dir: &Path, question: Question) -> Result<String, Failure> {
    let asked = async {
        let mut stream = connect(dir).await?;
        let line = format!("{}\n", question.word());
        stream.write_all(line.as_bytes()).await?;
        let mut answer = String::new();
        let mut stream = stream.take(ANSWER_BYTES_MAX);
        stream.read_to_string(&mut answer).await?;
        io::Result::Ok(answer)
    };
    let place = dir.display();
    let answer = match tokio::time::timeout(TIMEOUT, asked).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => return Err(nobody(dir, &error)),
        Err(_elapsed) => {
            let message = format!("the process of {place} does not answer");
            return Err(Failure::new("not-ready", exit::TEMPORARY, message));
        }
    };
    match answer.trim_end().split_once(' ') {
        Some(("yes", text)) => Ok(text.to_owned()),
        Some((_, text)) => Err(Failure::new("not-ready", exit::TEMPORARY, text)),
        None => {
            let message = format!("the process of {place} ended while it was asked");
            Err(Failure::new("not-ready", exit::TEMPORARY, message))
        }
    }
}

fn nobody(dir: &Path, error: &io::Error) -> Failure {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            let message = format!("no master or worker runs in {}", dir.display());
            Failure::not_found(message).hint("name the --dir that it was started with")
        }
        _ => Failure::file("ask the process in", dir, error),
    }
}

async fn connect(dir: &Path) -> io::Result<UnixStream> {
    let folder = fs::File::open(dir)?;
    UnixStream::connect(through(dir, &folder)).await
}

/// A socket's path is limited to about a hundred bytes, and a directory's path may be longer. So
/// the socket is reached through the open directory.
fn reach<T>(dir: &Path, use_it: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let folder = fs::File::open(dir)?;
    use_it(&through(dir, &folder))
}

fn through(dir: &Path, folder: &fs::File) -> PathBuf {
    system::short_path(dir, folder).join(NAME)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn answer(question: Question) -> BoxFuture<'static, Answer> {
        let answered = match question {
            Question::Live => Ok("alive".to_owned()),
            Question::Ready | Question::StepDown => Err("no leader known".to_owned()),
        };
        std::future::ready(answered).boxed()
    }

    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    #[tokio::test]
    async fn process_answers_through_a_directory_with_a_long_name() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("d".repeat(200));
        fs::create_dir(&dir).unwrap();
        let control_socket = open(&dir, answer).unwrap();
        assert_eq!(ask(&dir, Question::Live).await.unwrap(), "alive");
        let refused = ask(&dir, Question::Ready).await.unwrap_err();
        assert_eq!(
            (refused.exit, refused.message.as_str()),
            (5, "no leader known")
        );
        drop(control_socket);
        assert_eq!(ask(&dir, Question::Live).await.unwrap_err().exit, 3);
    }

    #[tokio::test]
    async fn door_that_a_killed_process_left_is_opened_again() {
        let dir = tempfile::tempdir().unwrap();
        let left = open(dir.path(), answer).unwrap();
        left.task.abort();
        std::mem::forget(left);
        let _control_socket = open(dir.path(), answer).unwrap();
        assert!(ask(dir.path(), Question::Live).await.is_ok());
    }
}
