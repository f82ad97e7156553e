//! Starts an object store for each test, behind a proxy that breaks connections.

use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{ObjectStore, ObjectStoreExt};
use vivat_testkit::moto::{Moto, create_bucket};
use vivat_testkit::ports::free_port;

use super::proxy::{self, Faults};

/// Tells the process that runs a test's body where the store is.
const STORE_PORT: &str = "VIVAT_TEST_STORE_PORT";
const PROXY_PORT: &str = "VIVAT_TEST_PROXY_PORT";
pub const BUCKET: &str = "vivat-test";
/// A secret that must not appear in any message.
pub const SECRET: &str = "hunter2hunter2";

/// The store, for the body of a test.
pub struct Store {
    pub client: AmazonS3,
    port: u16,
    pub faults: Arc<Faults>,
}

/// Runs a test's body with a store, in a process whose environment has the store's address.
pub fn with_store<F: Future<Output = ()>>(name: &str, body: impl FnOnce(Store) -> F) {
    let port = |name| std::env::var(name).ok()?.parse::<u16>().ok();
    if let (Some(store), Some(proxy)) = (port(STORE_PORT), port(PROXY_PORT)) {
        let faults = proxy::start(proxy, store);
        create_bucket(store, BUCKET);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let builder = AmazonS3Builder::from_env().with_bucket_name(BUCKET);
        // The test's own calls do not go through the proxy.
        let endpoint = format!("http://127.0.0.1:{store}");
        let _first = vivat_identity::cryptography().install_default();
        let client = builder.with_endpoint(endpoint).build().unwrap();
        return runtime.block_on(body(Store {
            client,
            port: store,
            faults,
        }));
    }
    let Some(moto) = Moto::start() else {
        return;
    };
    let proxy = free_port();
    let ran = Command::new(std::env::current_exe().unwrap())
        .args([&format!("remote::{name}"), "--exact", "--nocapture"])
        .env(STORE_PORT, moto.port().to_string())
        .env(PROXY_PORT, proxy.to_string())
        .envs(Moto::environment(proxy, SECRET))
        .output()
        .unwrap();
    let (told, complaints) = (
        String::from_utf8_lossy(&ran.stdout),
        String::from_utf8_lossy(&ran.stderr),
    );
    // If no test had this name, none would run, and the process would succeed.
    assert!(
        ran.status.success() && told.contains("1 passed"),
        "{name} failed in its own process:\n{told}\n{complaints}"
    );
}

impl Store {
    pub async fn put(&self, key: &str, bytes: impl Into<Bytes>) {
        let path = key.into();
        self.client.put(&path, bytes.into().into()).await.unwrap();
    }

    /// Stores an object with a name that the library refuses. `key` is in the form that URLs have.
    pub async fn put_odd(&self, key: &str) {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", self.port))
            .await
            .unwrap();
        let request = format!(
            "PUT /{BUCKET}/{key} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 4\r\n\
             Connection: close\r\n\r\nodd\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }

    /// Returns all keys below a prefix, without the prefix.
    pub async fn keys(&self, prefix: &str) -> Vec<String> {
        let path = prefix.into();
        let found = self.client.list(Some(&path));
        let found: Vec<_> = found.try_collect().await.unwrap();
        let below = |key: String| key[prefix.len() + 1..].to_owned();
        let mut keys: Vec<_> = found
            .into_iter()
            .map(|object| below(object.location.to_string()))
            .collect();
        keys.sort();
        keys
    }
}
