//! Workers don't ask the masters about each request. Still, they give blocks only to clients
//! and workers with a ticket from the leader, and nothing to identities that were revoked.

use std::assert_matches;
use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream;
use tokio::runtime::Runtime;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use vivat_client::data::{BlockView, block_service, data_service};
use vivat_client::{ClientOptions, LeaderClient, worker_service};
use vivat_ground::Transport;
use vivat_identity::{BlockRight, Dialled, SegmentTicket, Ticket, Validity};
use vivat_proto::v1;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;
use vivat_proto::v1::write_block_request::Part;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId, JobId};

use crate::datasets::three_workers;
use crate::harness::{Cluster, Shape, describe};
use crate::roles::{channel, known};

/// How soon workers must know of a revocation. Heartbeats tell them, once a second.
const TOLD_MAX: Duration = Duration::from_secs(10);

/// How soon open streams of a revoked identity must end. Workers learn of the revocation and
/// check active connections once a second. The master pings idle connections every five
/// seconds.
const ENDED_MAX: Duration = Duration::from_secs(20);
/// A slow client's pause between two messages.
const PAUSE: Duration = Duration::from_millis(200);
/// More than a slow client reads in that time, and more than fits into buffers.
const LONG_BYTES: usize = 48 << 20;

const ALICE: &str = "client/submit/alice";
/// The identity of a worker to which nothing was granted.
const OTHER: &str = "worker/other";

/// A cluster with a dataset of alice's that has one block.
struct Lent {
    runtime: Runtime,
    cluster: Cluster,
    cluster_id: String,
    block: BlockView,
}

impl Lent {
    fn new() -> Self {
        Self::of("one two\n")
    }

    fn of(text: &str) -> Self {
        Self::among(1, text)
    }

    fn among(workers: usize, text: &str) -> Self {
        let cluster = Cluster::start(Shape {
            masters: 1,
            workers,
            slots: 1,
        });
        let authority = cluster.identities().expect("it uses TLS").authority();
        let day = Validity::lasting(Validity::LIFE_DEFAULT);
        let options = ClientOptions {
            transport: known(authority, ALICE, day),
            ..ClientOptions::default()
        };
        let keyring = options.transport.keyring().expect("it has one");
        let identity = cluster.path("alice.pem");
        vivat_identity::files::replace(&identity, &keyring.current().to_pem())
            .expect("the test owns it");
        fs::write(cluster.path("in"), text).expect("the test owns it");
        let put = ["data", "put", "words", "in", "--identity", "alice.pem"];
        cluster.run(&put);
        let masters = vec![cluster.address_of(0).to_owned()];
        let runtime = Runtime::new().expect("a runtime");
        let (cluster_id, block) = runtime.block_on(async {
            let alice = LeaderClient::new(masters, options);
            let status = alice.cluster_status().await.expect("a master answers");
            let (words, _) = alice.get_dataset("words").await.expect("alice owns it");
            let listed = alice
                .list_blocks(words.id, 0, 1)
                .await
                .expect("alice owns it");
            let block = listed.items.into_iter().next();
            (status.cluster_id, block.expect("it has a block"))
        });
        Self {
            runtime,
            cluster,
            cluster_id,
            block,
        }
    }

    fn transport(&self, who: &str) -> Transport {
        let identities = self.cluster.identities().expect("it uses TLS");
        let day = Validity::lasting(Validity::LIFE_DEFAULT);
        known(identities.authority(), who, day)
    }

    /// A client of the worker that has the block, with this identity.
    fn worker(&self, who: &str) -> (u32, BlockServiceClient<Channel>) {
        let holder = self.block.holders.first().expect("a worker has it");
        let _within = self.runtime.enter();
        let channel = channel(&holder.address, &self.transport(who), Dialled::Worker);
        (holder.worker.0, block_service(channel))
    }

    /// Creates a ticket as a master would.
    fn ticket(&self, who: &str, dataset: DatasetId, right: BlockRight) -> Bytes {
        let ticket = Ticket {
            owner: &who.parse().expect("it is somebody"),
            dataset,
            right,
        };
        let identities = self.cluster.identities().expect("it uses TLS");
        let written = ticket.write(identities.authority());
        written.expect("the system gives randomness").into()
    }

    /// Asks the worker for a segment of job 7, which it does not have. Returns the refusal.
    fn fetch_segment(&self, who: &str, ticket: Bytes) -> Status {
        let holder = self.block.holders.first().expect("a worker has it");
        let request = v1::FetchSegmentsRequest {
            job: 7,
            maps: vec![v1::FetchedMap { map: 0, attempt: 1 }],
            ticket,
            ..v1::FetchSegmentsRequest::default()
        };
        let fetched = self.runtime.block_on(async {
            let channel = channel(&holder.address, &self.transport(who), Dialled::Worker);
            let mut client = SegmentServiceClient::new(channel);
            let answers = client.fetch_segments(stream::iter([request])).await?;
            answers.into_inner().message().await
        });
        fetched.expect_err("there is no such segment")
    }

    /// Does the same for a download of that job.
    fn read_download(&self, who: &str, ticket: Bytes) -> Status {
        let holder = self.block.holders.first().expect("a worker has it");
        let request = v1::ReadDownloadRequest {
            job: 7,
            ticket,
            ..v1::ReadDownloadRequest::default()
        };
        let read = self.runtime.block_on(async {
            let channel = channel(&holder.address, &self.transport(who), Dialled::Worker);
            let mut client = SegmentServiceClient::new(channel);
            client.read_download(request).await
        });
        read.expect_err("there is no such download")
    }

    /// Starts reading the block from the worker.
    async fn open(
        &self,
        (worker, mut client): (u32, BlockServiceClient<Channel>),
        ticket: &Bytes,
    ) -> Result<Streaming<v1::ReadBlockResponse>, Status> {
        let request = v1::ReadBlockRequest {
            block: Some(self.block.summary.id.into()),
            offset: 0,
            bytes: 0,
            worker,
            cluster_id: self.cluster_id.clone(),
            ticket: ticket.clone(),
        };
        client.read_block(request).await.map(|it| it.into_inner())
    }

    /// Reads the first bytes of the block with this identity.
    fn read(&self, who: &str, ticket: &Bytes) -> Result<Bytes, Status> {
        let worker = self.worker(who);
        self.runtime.block_on(async {
            let first = self.open(worker, ticket).await?.message().await?;
            Ok(first.expect("it has bytes").data)
        })
    }

    /// Reads some bytes of some blocks in one request, as the task of a query does.
    fn read_ranges(
        &self,
        ticket: &Bytes,
        ranges: &[(BlockSummary, u64, u64)],
    ) -> Result<Bytes, Status> {
        let (worker, mut client) = self.worker(OTHER);
        let ranges = ranges.iter().map(|&(block, offset, bytes)| v1::BlockRange {
            block: Some(block.into()),
            offset,
            bytes,
        });
        let request = v1::ReadRangesRequest {
            ranges: ranges.collect(),
            worker,
            cluster_id: self.cluster_id.clone(),
            ticket: ticket.clone(),
        };
        let answer = self.runtime.block_on(client.read_ranges(request))?;
        Ok(answer.into_inner().data)
    }

    /// The first message for writing another block of the same dataset. `owner` is empty if the
    /// ticket is the caller's own.
    fn begin(&self, worker: u32, ticket: &Bytes, owner: &str) -> v1::BeginBlock {
        let dataset = self.block.summary.id.dataset;
        v1::BeginBlock {
            block: Some(BlockId { dataset, index: 7 }.into()),
            worker,
            cluster_id: self.cluster_id.clone(),
            bytes_max: 1 << 20,
            next: Vec::new(),
            ticket: ticket.clone(),
            ticket_owner: owner.to_owned(),
            next_tickets: Vec::new(),
            is_temporary: false,
        }
    }

    fn write(&self, who: &str, ticket: &Bytes) -> Result<(), Status> {
        self.pass_on(who, ticket, "")
    }

    /// Writes a block as a worker of a pipeline does, with the ticket of somebody else.
    fn pass_on(&self, who: &str, ticket: &Bytes, owner: &str) -> Result<(), Status> {
        let (worker, client) = self.worker(who);
        let written = self.send(client, self.begin(worker, ticket, owner))?;
        assert_eq!(written.workers, [worker]);
        Ok(())
    }

    /// Writes a small block that begins with this message.
    fn send(
        &self,
        mut client: BlockServiceClient<Channel>,
        begin: v1::BeginBlock,
    ) -> Result<v1::WriteBlockResponse, Status> {
        let data = Bytes::from_static(b"three\n");
        let finish = v1::FinishBlock {
            bytes: data.len() as u64,
            crc32c: crc32c::crc32c(&data),
        };
        let parts = [Part::Begin(begin), Part::Data(data), Part::Finish(finish)];
        let parts = parts.map(|part| v1::WriteBlockRequest { part: Some(part) });
        let written = self
            .runtime
            .block_on(client.write_block(stream::iter(parts)))?;
        Ok(written.into_inner())
    }

    /// Asks the worker to fetch the block. It already has it, so a request that is allowed
    /// succeeds at once.
    fn copy(&self, who: &str, ticket: &Bytes) -> Result<(), Status> {
        let (worker, mut client) = self.worker(who);
        let holder = self.block.holders.first().expect("a worker has it");
        let request = v1::CopyBlockRequest {
            block: Some(self.block.summary.into()),
            worker,
            cluster_id: self.cluster_id.clone(),
            from: Some(holder.clone().into()),
            ticket: ticket.clone(),
            copy_ticket: Bytes::new(),
        };
        let copied = self.runtime.block_on(client.copy_block(request));
        copied.map(|_| ())
    }
}

#[test]
fn block_is_given_to_whom_the_leader_gave_a_ticket_for_it_and_to_nobody_else() {
    let lent = Lent::new();
    let (ticket, none) = (lent.block.ticket.clone(), Bytes::new());
    let got = lent.read(ALICE, &ticket);
    assert_eq!(got.expect("alice owns it"), "one two\n");
    for (who, ticket, code) in [
        (ALICE, &none, Code::Unauthenticated),
        ("client/submit/bob", &ticket, Code::PermissionDenied),
        ("client/admin/eve", &ticket, Code::PermissionDenied),
    ] {
        let refused = lent.read(who, ticket).expect_err(who);
        assert_eq!(refused.code(), code, "{who}: {refused}");
    }
}

#[test]
fn worker_without_an_attempt_neither_reads_nor_writes_blocks_of_others() {
    let lent = Lent::new();
    let dataset = lent.block.summary.id.dataset;
    let none = Bytes::new();
    let to_write = lent.ticket("client/alice", dataset, BlockRight::Write);
    for (ticket, code) in [
        (&none, Code::Unauthenticated),
        (&lent.block.ticket, Code::PermissionDenied),
        (&to_write, Code::PermissionDenied),
    ] {
        let refused = lent.read(OTHER, ticket).expect_err("it runs nothing");
        assert_eq!(refused.code(), code, "{refused}");
        let refused = lent.write(OTHER, ticket).expect_err("it runs nothing");
        assert_eq!(refused.code(), code, "{refused}");
    }
    let to_read = lent.ticket(OTHER, dataset, BlockRight::Read);
    let got = lent.read(OTHER, &to_read);
    assert_eq!(got.expect("it has a ticket"), "one two\n");
    // A worker passes on blocks of clients and of other workers, with their tickets.
    let of_worker = lent.ticket("worker/third", dataset, BlockRight::Write);
    for (ticket, owner) in [(&to_write, "client/alice"), (&of_worker, "worker/third")] {
        let passed_on = lent.pass_on(OTHER, ticket, owner);
        passed_on.unwrap_or_else(|error| panic!("{owner}: {error}"));
    }
    for (who, ticket, owner) in [
        (OTHER, &lent.block.ticket, "client/alice"),
        (OTHER, &to_write, "client/bob"),
        (OTHER, &to_write, "nobody"),
        ("client/submit/bob", &to_write, "client/alice"),
    ] {
        let refused = lent.pass_on(who, ticket, owner).expect_err(who);
        assert_eq!(refused.code(), Code::PermissionDenied, "{owner}: {refused}");
    }
}

#[test]
fn ranges_need_a_ticket_for_all_their_blocks_and_must_lie_within_them() {
    let lent = Lent::new();
    let block = lent.block.summary;
    let ticket = lent.ticket(OTHER, block.id.dataset, BlockRight::Read);
    let got = lent.read_ranges(&ticket, &[(block, 4, 3), (block, 0, 4)]);
    assert_eq!(got.expect("it has a ticket"), "twoone ");

    let mut foreign = block;
    foreign.id.dataset.0 += 1;
    for (ticket, ranges, code) in [
        (&Bytes::new(), vec![(block, 0, 1)], Code::Unauthenticated),
        (&ticket, vec![(foreign, 0, 1)], Code::PermissionDenied),
        (
            &ticket,
            vec![(block, 0, 1), (foreign, 0, 1)],
            Code::InvalidArgument,
        ),
        (&ticket, vec![(block, 0, u64::MAX)], Code::InvalidArgument),
        (&ticket, vec![(block, 0, 1); 1_025], Code::InvalidArgument),
        (&ticket, vec![(block, u64::MAX, 1)], Code::OutOfRange),
    ] {
        let refused = lent.read_ranges(ticket, &ranges).expect_err("it is wrong");
        assert_eq!(refused.code(), code, "{refused}");
    }
}

/// One of the two workers gets the block from alice, and passes it on to the other one.
#[test]
fn worker_of_a_pipeline_passes_a_block_on_with_its_own_ticket_alone() {
    let lent = Lent::among(2, "one two\n");
    let dataset = lent.block.summary.id.dataset;
    let holders = lent.block.holders.clone();
    assert_eq!(holders.len(), 2, "{holders:?}");
    let to_write = lent.ticket("client/alice", dataset, BlockRight::Write);
    let written = ["worker/worker-0", "worker/worker-1"].map(|owner| {
        let (worker, client) = lent.worker(ALICE);
        let begin = v1::BeginBlock {
            next: vec![holders[1].clone().into()],
            next_tickets: vec![lent.ticket(owner, dataset, BlockRight::Write)],
            ..lent.begin(worker, &to_write, "")
        };
        let written = lent.send(client, begin).expect("alice may write");
        written.workers.len()
    });
    assert_matches!(written, [1, 2] | [2, 1]);
}

#[test]
fn worker_without_a_reduce_of_the_job_gets_no_segments() {
    let lent = Lent::new();
    let identities = lent.cluster.identities().expect("it uses TLS");
    let ticket = |worker: &str, job| {
        let ticket = SegmentTicket {
            worker: &worker.parse().expect("it is a name"),
            job: JobId(job),
        };
        let written = ticket.write_for(identities.authority(), Duration::from_secs(60));
        Bytes::from(written.expect("the system gives randomness"))
    };
    for (ticket, code) in [
        (Bytes::new(), Code::Unauthenticated),
        (ticket("other", 8), Code::PermissionDenied),
        (ticket("third", 7), Code::PermissionDenied),
        (ticket("other", 7), Code::NotFound),
    ] {
        let refused = lent.read_download(OTHER, ticket.clone());
        assert_eq!(refused.code(), code, "{refused}");
        let refused = lent.fetch_segment(OTHER, ticket);
        assert_eq!(refused.code(), code, "{refused}");
    }
}

/// A refusal would only show in the logs, because the leader makes missing copies later.
#[test]
fn workers_of_a_job_have_all_tickets_that_they_need() {
    let mut cluster = Cluster::start(three_workers());
    let text = "one two\n".repeat(1 << 17);
    fs::write(cluster.path("in"), text).expect("the test owns it");
    let put = ["data", "put", "words", "in", "--block-size", "65536"];
    let count = ["submit", "word-count", "vivat://words", "--wait"];
    let sort = ["submit", "sort", "vivat://words", "--wait"];
    for args in [&put[..], &count, &sort] {
        cluster.run(args);
    }
    for index in 0..3 {
        let log = cluster.worker(index).log();
        assert!(!log.contains("ticket"), "{log}");
    }
}

#[test]
fn leader_gives_a_worker_without_an_attempt_no_ticket() {
    let lent = Lent::new();
    let dataset = lent.block.summary.id.dataset.0;
    let master = lent.cluster.address_of(0).to_owned();
    let transport = lent.transport(OTHER);
    let (listed, placed, registered) = lent.runtime.block_on(async {
        let channel = channel(&master, &transport, Dialled::Master);
        let mut data = data_service(channel.clone());
        let list = v1::ListBlocksRequest {
            dataset,
            ..v1::ListBlocksRequest::default()
        };
        let place = v1::PlaceBlocksRequest {
            dataset,
            count: 1,
            replicas: 1,
            block_bytes: 1,
            ..v1::PlaceBlocksRequest::default()
        };
        // Workers of release 0.1.0 have no labels, and show no tickets.
        let register = v1::RegisterWorkerRequest {
            uid: "other".to_owned(),
            address: "127.0.0.1:1".to_owned(),
            slots: 1,
            ..v1::RegisterWorkerRequest::default()
        };
        (
            data.list_blocks(list).await,
            data.place_blocks(place).await,
            worker_service(channel).register_worker(register).await,
        )
    });
    let refused = listed.expect_err("it reads nothing");
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    let placed = placed.expect("there is room").into_inner();
    assert!(placed.ticket.is_empty(), "{placed:?}");
    let refused = registered.expect_err("others would have to trust it");
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
}

#[test]
fn nothing_is_written_without_a_ticket_to_write_for_that_client_and_dataset() {
    let lent = Lent::new();
    let dataset = lent.block.summary.id.dataset;
    let ticket = |who, dataset| lent.ticket(who, dataset, BlockRight::Write);
    let alices = ticket("client/alice", dataset);
    let bobs = ticket("client/bob", dataset);
    let elsewhere = ticket("client/alice", DatasetId(dataset.0 + 1));
    let (to_read, none) = (lent.block.ticket.clone(), Bytes::new());
    type Way = fn(&Lent, &str, &Bytes) -> Result<(), Status>;
    let ways: [(&str, Way); 2] = [("write", Lent::write), ("copy", Lent::copy)];
    for (way, go) in ways {
        for (who, ticket, code) in [
            (ALICE, &none, Code::Unauthenticated),
            (ALICE, &to_read, Code::PermissionDenied),
            (ALICE, &elsewhere, Code::PermissionDenied),
            (ALICE, &bobs, Code::PermissionDenied),
            ("client/submit/bob", &alices, Code::PermissionDenied),
            ("client/admin/eve", &none, Code::Unauthenticated),
            // A client with read access cannot get such a ticket, and cannot use one either.
            ("client/read/alice", &alices, Code::PermissionDenied),
        ] {
            let refused = go(&lent, who, ticket).expect_err(who);
            assert_eq!(refused.code(), code, "{way} of {who}: {refused}");
        }
        go(&lent, ALICE, &alices).unwrap_or_else(|error| panic!("{way}: {error}"));
    }
}

/// Opens a stream that reports a master's health until the client ends it.
async fn watch(channel: Channel) -> Result<Streaming<()>, Status> {
    let mut client = tonic::client::Grpc::new(channel);
    let ready = client.ready().await;
    ready.map_err(|error| Status::from_error(Box::new(error)))?;
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Watch");
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let watched = client.server_streaming(Request::new(()), path, codec);
    watched.await.map(|it| it.into_inner())
}

/// Reads a stream slowly until it ends, and returns how it ended.
async fn drained<T>(mut stream: Streaming<T>) -> Result<(), Status> {
    while stream.message().await?.is_some() {
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// The access rules are checked when a call begins, but these calls could last for ever.
#[test]
fn reads_writes_and_watches_under_way_end_when_their_owner_is_shut_out() {
    let lent = Lent::of(&"one two\n".repeat(LONG_BYTES / 8));
    let dataset = lent.block.summary.id.dataset;
    let to_write = lent.ticket("client/alice", dataset, BlockRight::Write);
    let (reader, (worker, mut writer)) = (lent.worker(ALICE), lent.worker(ALICE));
    let master = lent.cluster.address_of(0).to_owned();
    let transport = lent.transport(ALICE);
    let begin = Part::Begin(lent.begin(worker, &to_write, ""));
    let (reading, writing, watching) = lent.runtime.block_on(async {
        let reading = lent.open(reader, &lent.block.ticket).await;
        // Sends a byte now and then, and never finishes.
        let parts = stream::unfold(Some(begin), |begin| async move {
            let part = match begin {
                Some(begin) => begin,
                None => {
                    tokio::time::sleep(PAUSE).await;
                    Part::Data(Bytes::from_static(b"x"))
                }
            };
            Some((v1::WriteBlockRequest { part: Some(part) }, None))
        });
        let writing = tokio::spawn(async move { writer.write_block(parts).await });
        let watching = watch(channel(&master, &transport, Dialled::Master)).await;
        (
            reading.expect("alice owns it"),
            writing,
            watching.expect("alice may watch"),
        )
    });
    assert!(!writing.is_finished());
    let revoked = lent
        .cluster
        .vivat(&["cluster", "identity", "revoke", "client/alice"]);
    assert!(revoked.status.success(), "{}", describe(&revoked));
    let ended = async { tokio::join!(drained(reading), writing, drained(watching)) };
    let ended = async { tokio::time::timeout(ENDED_MAX, ended).await };
    let (read, written, watched) = lent.runtime.block_on(ended).expect("all of them ended");
    let written = written.expect("it does not panic");
    assert!(read.is_err(), "the whole block was read");
    assert!(written.is_err(), "{written:?}");
    assert!(watched.is_err(), "{watched:?}");
}

#[test]
fn workers_refuse_who_was_shut_out_until_it_is_let_in_again() {
    let lent = Lent::new();
    let ticket = lent.ticket(OTHER, lent.block.summary.id.dataset, BlockRight::Read);
    for (word, is_refused) in [("revoke", true), ("allow", false)] {
        let judge = ["cluster", "identity", word, OTHER];
        lent.cluster.run(&judge);
        let began = Instant::now();
        loop {
            let read = lent.read(OTHER, &ticket);
            let code = read.as_ref().err().map(Status::code);
            assert_matches!(code, None | Some(Code::PermissionDenied), "{read:?}");
            if code.is_some() == is_refused {
                break;
            }
            assert!(began.elapsed() < TOLD_MAX, "{word}: {read:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
