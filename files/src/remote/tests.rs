//! Tests of secrets and downloads, against servers that record their requests.

use std::fs;
use std::sync::Arc;

use futures_util::StreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use vivat_shared::ids::JobId;
use vivat_shared::networks::Networks;

use super::*;
use crate::secrets::{OwnCredentials, Secrets};

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];

/// It redirects the key `moved`, and refuses pieces of uploads with the key `expiring`.
struct Server {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = requests.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                answer(BufReader::new(stream), &seen).await;
            }
        });
        Self { url, requests }
    }

    /// Returns the file of a secret that opens a prefix in all kinds of stores.
    fn secret(&self, prefix: &str, key: &str) -> String {
        let (urls, url) = (
            SCHEMES.map(|scheme| format!("{scheme}://{prefix}")),
            &self.url,
        );
        format!(
            "owners = ['ada']\nurls = {urls:?}\n[env]
             AWS_ENDPOINT_URL = '{url}'\nAWS_ALLOW_HTTP = true
             AWS_ACCESS_KEY_ID = '{key}'\nAWS_SECRET_ACCESS_KEY = 'hunter2'
             GOOGLE_BASE_URL = '{url}'\nGOOGLE_ALLOW_HTTP = true\nGOOGLE_BEARER_TOKEN = '{key}'
             AZURE_ENDPOINT = '{url}'\nAZURE_ALLOW_HTTP = true
             AZURE_STORAGE_ACCOUNT_NAME = 'a'\nAZURE_STORAGE_TOKEN = '{key}'"
        )
    }

    /// Returns the only request since the last call.
    fn request(&self) -> String {
        let mut requests = self.requests.lock();
        assert_eq!(requests.len(), 1, "{requests:?}");
        requests.remove(0)
    }
}

async fn answer(mut stream: BufReader<TcpStream>, seen: &Mutex<Vec<String>>) {
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream
        .read_exact(&mut vec![0; length.unwrap_or(0)])
        .await
        .unwrap();

    let status = if head.contains("moved") {
        "307 Moved\r\nlocation: /b/elsewhere"
    } else if head.contains("partNumber") && head.contains("expiring") {
        "403 Forbidden"
    } else {
        "200 OK"
    };
    seen.lock().push(head);
    let body = "<Result><UploadId>1</UploadId></Result>";
    let answer = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\netag: \"1\"\r\n\
         last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(answer.as_bytes()).await.unwrap();
}

struct Worker {
    folder: TempDir,
    secrets: Secrets,
    stores: Stores,
}

impl Worker {
    fn new(files: &[(&str, String)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(folder.path().join(format!("{name}.toml")), text).unwrap();
        }
        let secrets = Secrets::from_folder(folder.path()).unwrap();
        let stores = Stores::new(Networks::default(), OwnCredentials::Keep, &secrets);
        Self {
            folder,
            secrets,
            stores,
        }
    }

    fn object(&self, names: &str, owner: &str, url: &str) -> Result<RemoteObject, RemoteError> {
        let names = names.split_whitespace().map(str::to_owned).collect();
        let secrets = self.secrets.for_job(names, owner.parse().ok());
        self.stores
            .for_job(secrets)
            .object(&Location::parse(url).unwrap())
    }

    async fn read(&self, names: &str, url: &str) -> Result<(), RemoteError> {
        self.object(names, "ada", url)?.read(100).await.map(drop)
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let message = result.err().expect("it must fail").to_string();
    assert!(
        message.contains(expected) && !message.contains("hunter2"),
        "{message}"
    );
}

#[tokio::test]
async fn longest_prefix_among_the_jobs_secrets_chooses_server_and_key() {
    let (first, second) = (Server::start().await, Server::start().await);
    let worker = Worker::new(&[
        ("wide", first.secret("b", "wide-key")),
        ("team", second.secret("b/team", "team-key")),
        ("twin", first.secret("b/team/", "twin-key")),
    ]);
    for scheme in SCHEMES {
        for (names, path, server, key) in [
            ("team wide", "team/x", &second, "team-key"),
            ("team wide", "team2/x", &first, "wide-key"),
            ("twin", "team/x", &first, "twin-key"),
        ] {
            worker
                .read(names, &format!("{scheme}://b/{path}"))
                .await
                .unwrap();
            assert!(server.request().contains(key));
        }
        let url = format!("{scheme}://b/team/x");
        assert_fails(worker.object("team twin", "ada", &url), "both open it");
        assert_fails(worker.object("team", "bob", &url), "no secret `team`");
        assert_fails(worker.object("", "ada", &url), "name a --secret");
    }
}

#[tokio::test]
async fn secret_is_sent_for_no_key_outside_its_prefix() {
    let server = Server::start().await;
    let worker = Worker::new(&[("team", server.secret("b/team/", "key"))]);
    for scheme in SCHEMES {
        let scope = "the secret `team` opens only [s3://b/team/";
        for (rest, expected) in [
            ("b/team2/x", scope),
            ("b2/team/x", scope),
            ("b/team%2Fx", scope),
            ("b/team/../x", "`..`"),
            ("b/team", scope),
        ] {
            assert_fails(
                worker.read("team", &format!("{scheme}://{rest}")).await,
                expected,
            );
        }

        let url = format!("{scheme}://b/team/x");
        let RemoteObject { store, path, .. } = worker.object("team", "ada", &url).unwrap();
        let (objects, outside) = (&store.objects, Path::from("team2/x"));
        assert_fails(objects.get(&outside).await, scope);
        assert_fails(objects.put(&"team".into(), "x".into()).await, scope);
        assert_fails(objects.put_multipart(&outside).await, scope);
        assert_fails(objects.copy(&outside, &path).await, scope);
        assert_fails(objects.copy(&path, &outside).await, scope);
        assert_fails(store.copier(&outside, &path), scope);
        assert_fails(objects.delete(&outside).await, scope);
        assert_fails(objects.list(None).next().await.unwrap(), scope);
        assert_fails(store.list(&Path::default(), false, 1).await, scope);

        assert_fails(
            worker.read("team", &format!("{url}/moved")).await,
            "redirects",
        );
        assert!(server.request().contains("moved"));
        for odd in ["%2e%2e/%2e%2e/y", "..\\..\\y"] {
            worker.read("team", &format!("{url}/{odd}")).await.unwrap();
            let request = server.request();
            let sent = percent_encoding::percent_decode_str(&request).decode_utf8_lossy();
            assert!(sent.starts_with(&format!("GET /b/team/x/{odd} ")), "{sent}");
        }
    }
}

#[tokio::test]
async fn upload_goes_on_with_the_new_key_of_its_secret() {
    let server = Server::start().await;
    let worker = Worker::new(&[("lake", server.secret("b", "expiring"))]);
    let RemoteObject { store, path, .. } = worker.object("lake", "ada", "s3://b/x").unwrap();
    let uploads = store.uploads().unwrap();
    let id = uploads.create_multipart(&path).await.unwrap();
    let piece = || retry_for(|| soon(uploads.put_part(&path, &id, 0, "x".into())));
    assert_fails(piece().await, "(403), with the secret `lake`");

    fs::write(
        worker.folder.path().join("lake.toml"),
        server.secret("b", "fresh"),
    )
    .unwrap();
    piece().await.unwrap();
    assert!(server.requests.lock().last().unwrap().contains("fresh"));
}

#[test]
fn secret_that_would_need_the_machines_role_or_has_a_mistake_makes_no_client() {
    for (scheme, variables, expected) in [
        ("s3", "AWS_ACCESS_KEY_ID = 'hunter2'", "no complete"),
        ("s3", "AWS_WEB_IDENTITY_TOKEN_FILE = 'x'", "no complete"),
        ("gs", "TOKEN = 'hunter2'", "no complete"),
        ("az", "AZURE_STORAGE_ACCOUNT_NAME = 'a'", "no complete"),
        ("az", "AZURE_CREDENTIAL_TYPE = 'azure_cli'", "cannot set"),
        ("s3", "AWS_ENDPOINT_ULR = 'hunter2'", "cannot set"),
        ("s3", "AWS_ENDPOINT_URL = 'hunter2:9000'", "must be a URL"),
        (
            "s3",
            "AWS_ENDPOINT_URL = 'http://hunter2'",
            "AWS_ALLOW_HTTP",
        ),
        ("s3", "AWS_SESSION_TOKEN = \"hunter2\\nx\"", "one line"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT_KEY = 'hunter2'", "wrong form"),
    ] {
        let keys = if expected == "no complete" {
            ""
        } else {
            "AWS_ACCESS_KEY_ID = 'a'\nAWS_SECRET_ACCESS_KEY = 'b'"
        };
        let text = format!("owners = 'all'\nurls = ['{scheme}://b']\n[env]\n{variables}\n{keys}");
        let worker = Worker::new(&[("lake", text)]);
        assert_fails(
            worker.object("lake", "ada", &format!("{scheme}://b/x")),
            expected,
        );
    }
}

#[tokio::test]
async fn plan_reads_the_download_of_its_own_job_and_not_that_of_another() {
    let server = Server::start().await;
    let location = Location::parse(&format!("{}/feed", server.url)).unwrap();
    let object = Stores::for_client().object(&location).unwrap();
    let downloads = Downloads::default();
    for (job, asks_server) in [(5, true), (5, false), (6, true)] {
        let of_plan = downloads.for_job(JobId(job), 0);
        assert!(of_plan.find(&object).await.unwrap().crc32c.is_some());
        let requests = std::mem::take(&mut *server.requests.lock());
        assert_eq!(!requests.is_empty(), asks_server, "{job}");
    }
}
