//! An object store on loopback, and a query that reads from it and writes to it.
//!
//! Each worker has its own key, and reaches the store through a front that can refuse requests.
//! Clients reach the store itself.

use vivat_testkit::moto::{Moto, create_bucket, put_object};
use vivat_testkit::store_front::{Refusal, Refusing, StoreFront};

use crate::Node;
use crate::home::Home;

pub const QUERY: &str = "select shop, sum(id) total from 's3://lake/sales.csv' group by 1";
const ROWS: u64 = 8_000;
const SHOPS: u64 = 7;

/// The running store.
pub struct Store {
    front: StoreFront,
    moto: Moto,
}

impl Store {
    /// Starts it, with the query's input. Returns `None`, and says so, if moto is missing.
    pub fn start() -> Option<Self> {
        let moto = Moto::start()?;
        create_bucket(moto.port(), "lake");
        let rows: String = (0..ROWS)
            .map(|id| format!("{id},{}\n", id % SHOPS))
            .collect();
        let file = format!("id,shop\n{rows}");
        put_object(moto.port(), "lake/sales.csv", file.as_bytes());
        let front = StoreFront::start(moto.port()).expect("loopback has a free port");
        Some(Self { front, moto })
    }

    /// Returns the port for clients.
    pub fn port(&self) -> u16 {
        self.moto.port()
    }

    /// Returns the words that start a worker with its key.
    pub fn launcher(&self, worker: usize) -> Vec<String> {
        let key = ("AWS_ACCESS_KEY_ID", Node::Worker(worker).to_string());
        let variables = variables(self.front.port()).into_iter().chain([key]);
        let variables = variables.map(|(name, value)| format!("{name}={value}"));
        std::iter::once("env".to_owned()).chain(variables).collect()
    }

    /// Answers 503 to all workers.
    pub fn refuse_all(&self) -> Refusing {
        self.front.refuse(Refusal::Busy)
    }

    /// Answers 403 to one worker.
    pub fn refuse_key(&self, worker: usize) -> Refusing {
        let key = Node::Worker(worker).to_string();
        self.front.refuse(Refusal::StaleKey(key))
    }
}

/// Returns the variables that lead to a store at this port, whatever the caller's own say.
pub fn variables(port: u16) -> Vec<(&'static str, String)> {
    let mut variables = Moto::environment(port, "secret").to_vec();
    let endpoints = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"];
    variables.extend(endpoints.map(|name| (name, format!("http://127.0.0.1:{port}"))));
    variables
}

/// Returns the arguments that submit [`QUERY`], except for its key.
pub fn job(key: &str) -> String {
    format!("sql --detach --split-size 16KiB --policy random --output s3://lake/out/{key}")
}

/// Returns true if the job of this key has written the right result.
pub fn is_right(home: &Home, key: &str) -> bool {
    let query = format!("select count(*) n, sum(total) total from 's3://lake/out/{key}'");
    let counted = home.insist(&["sql", "--cluster", "embedded", &query]);
    counted.stdout == format!("n,total\n{SHOPS},{}\n", (0..ROWS).sum::<u64>()).as_bytes()
}
