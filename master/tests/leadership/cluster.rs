//! A cluster of three masters in one process.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tracing_subscriber::EnvFilter;
use vivat_master::config::{Listen, MasterConfig};
use vivat_master::process::{Master, MasterHandle};
use vivat_proto::v1;
use vivat_proto::v1::cluster_service_client::ClusterServiceClient;
use vivat_proto::v1::job_service_client::JobServiceClient;
use vivat_shared::attempt::Outcome;
use vivat_shared::ids::{JobId, Seat};
use vivat_shared::job::{
    HostIdentity, InputPattern, JobSpec, OutputLocation, StepSpec, Visibility,
};

/// Longer than any wait of a passing test, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// Pause between two checks of a condition.
const LOOK: Duration = Duration::from_millis(10);
/// How many masters a cluster has.
const MASTERS: u32 = 3;

/// The host whose paths the tests' jobs name.
pub const HOST: &str = "test-host";

/// The running masters, by seat.
pub struct Cluster {
    masters: BTreeMap<u32, MasterHandle>,
    dir: TempDir,
}

impl Cluster {
    /// Starts three masters with default settings. They may not have a leader yet.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts three masters with changed settings.
    pub async fn start_with(adjust: impl Fn(&mut MasterConfig)) -> Self {
        // Show the log of the masters when a test fails.
        let _already = tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::new("info,openraft=warn"))
            .with_test_writer()
            .try_init();
        let dir = tempfile::tempdir().unwrap();
        let listeners: Vec<TcpListener> = (0..MASTERS)
            .map(|_| TcpListener::bind("127.0.0.1:0").unwrap())
            .collect();
        let peers: BTreeMap<Seat, String> = (0..)
            .zip(&listeners)
            .map(|(seat, listener)| (Seat(seat), listener.local_addr().unwrap().to_string()))
            .collect();
        let starting = (0..).zip(listeners).map(|(seat, listener)| {
            let dir = dir.path().join(format!("master-{seat}"));
            let mut config = MasterConfig::new(Seat(seat), dir, peers.clone());
            config.raft = Listen::Bound(listener);
            config.http = Some(Listen::Address("127.0.0.1:0".to_owned()));
            adjust(&mut config);
            async move { (seat, Master::start(config).await.unwrap()) }
        });
        let masters = join_all(starting).await.into_iter().collect();
        Self { masters, dir }
    }

    /// Waits for a master that leads and serves requests, and returns its seat.
    pub async fn leader(&self) -> u32 {
        eventually("some master leads and is open", async || {
            let serving =
                |(seat, master): (&u32, &MasterHandle)| master.is_serving().then_some(*seat);
            self.masters.iter().find_map(serving)
        })
        .await
    }

    /// Waits until all masters know the leader, and returns a seat that does not lead.
    pub async fn follower(&self) -> u32 {
        // A leader serves as soon as a majority follows it. The third master may hear of it later.
        eventually("every master is ready", async || {
            let mut masters = self.masters.values();
            masters
                .all(|master| master.health().unready().is_none())
                .then_some(())
        })
        .await;

        let leader = self.leader().await;
        let mut others = self.masters.keys().copied().filter(|seat| *seat != leader);
        others.next().expect("a cluster has followers")
    }

    /// Returns a running master.
    pub fn master(&self, seat: u32) -> &MasterHandle {
        &self.masters[&seat]
    }

    /// Returns the directory of a master.
    pub fn dir_of(&self, seat: u32) -> PathBuf {
        self.dir.path().join(format!("master-{seat}"))
    }

    /// Returns a connection to a master's services.
    pub fn channel(&self, seat: u32) -> Channel {
        let address = &self.masters[&seat].addresses().client;
        Endpoint::from_shared(format!("http://{address}"))
            .unwrap()
            .connect_lazy()
    }

    /// Returns a connection to the leader's services.
    pub async fn leader_channel(&self) -> Channel {
        self.channel(self.leader().await)
    }

    /// Returns a client of the leader's job service.
    pub async fn jobs(&self) -> JobServiceClient<Channel> {
        JobServiceClient::new(self.leader_channel().await)
    }

    /// Stops a master at once, as a kill would.
    pub fn kill(&mut self, seat: u32) {
        drop(self.masters.remove(&seat).expect("it runs"));
    }

    /// Shuts a master down in order.
    pub async fn shutdown(&mut self, seat: u32) {
        self.masters
            .remove(&seat)
            .expect("it runs")
            .shutdown()
            .await;
    }

    /// Submits a job with this many reducers under a key.
    pub async fn submit(&self, key: &str, reducers: u32) -> JobId {
        let request = v1::SubmitJobRequest {
            key: key.to_owned(),
            spec: Some(spec(reducers).into()),
            submission: None,
            details: Vec::new(),
        };
        let response = self.jobs().await.submit_job(request).await.unwrap();
        JobId(response.into_inner().job)
    }

    /// Returns the view of a job.
    pub async fn job(&self, job: JobId) -> v1::Job {
        let request = v1::GetJobRequest { job: job.0 };
        let response = self.jobs().await.get_job(request).await.unwrap();
        response.into_inner().job.unwrap()
    }

    /// Returns the workers in the leader's list.
    pub async fn workers(&self) -> Vec<v1::Worker> {
        let mut client = ClusterServiceClient::new(self.leader_channel().await);
        let response = client.list_workers(v1::ListWorkersRequest::default()).await;
        response.unwrap().into_inner().workers
    }
}

/// Checks until the condition holds, and returns what it found.
pub async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(began.elapsed() < DEADLINE, "never came true: {what}");
        tokio::time::sleep(LOOK).await;
    }
}

/// Sends a request to an HTTP endpoint. Returns the status and the whole response.
pub async fn get(address: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let status = response.split(' ').nth(1).unwrap().parse().unwrap();
    (status, response)
}

/// Returns a job specification that passes every check.
pub fn spec(reducers: u32) -> JobSpec {
    let visibility = Visibility::Host(HostIdentity(HOST.to_owned()));
    let inputs = vec![InputPattern {
        path: "/data/input.txt".to_owned(),
        display: "input.txt".to_owned(),
        visibility: visibility.clone(),
    }];
    let steps = vec![StepSpec::once("word-count", reducers)];
    let output = OutputLocation::Directory {
        path: "/data/output".to_owned(),
        display: "output".to_owned(),
        visibility,
    };
    JobSpec {
        name: "a job".to_owned(),
        split_bytes: 1_000,
        ..JobSpec::new(inputs, steps, output)
    }
}

/// An outcome that hands an attempt back.
pub const HANDED_BACK: Outcome = Outcome::HandedBack;
