//! Clients that try to keep others from being served, by silent, slow or very many requests.
//!
//! They have an IP address of their own. The leader must stay the leader and serve everybody else.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpSocket;
use tonic::Code;
use vivat_ground::Transport;
use vivat_identity::{Dialled, FirstSeen};

use crate::harness::{Cluster, DEADLINE, Shape, web};
use crate::roles::{call, channel};

const SILENT: usize = 5_000;
const SLOW: usize = 200;
/// Open files that this process needs besides those connections.
const OTHERS: u64 = 1_000;
/// The flooding clients' address. All of 127/8 is this machine.
const FLOODER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

fn cluster() -> Cluster {
    Cluster::start(Shape {
        workers: 1,
        ..Shape::THREE_MASTERS
    })
}

/// The leader's seat, its term, and its address for clients.
fn leader(cluster: &Cluster) -> (usize, u64, SocketAddr) {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let seat = status.leader().expect("awaited just now");
    let address = cluster.address_of(seat).parse().expect("HOST:PORT");
    (seat, status.term(), address)
}

/// Checks that another client's job succeeds and that there was no election.
fn assert_serves_on(cluster: &Cluster, (seat, term, _): (usize, u64, SocketAddr)) {
    let began = Instant::now();
    cluster.assert_serves_another_job();
    eprintln!(
        "another client's job, under the flood: {:?}",
        began.elapsed()
    );
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(
        (status.leader(), status.term()),
        (Some(seat), term),
        "{}",
        status.0
    );
}

#[test]
fn thousands_of_silent_and_slow_connections_keep_nobody_out() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    if maximum.is_some_and(|maximum| maximum < SILENT as u64 + OTHERS) {
        vivat_testkit::skip(format!("only {maximum:?} open files are allowed here"));
        return;
    }
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).expect("up to the maximum it is allowed");
    let cluster = cluster();
    let before = leader(&cluster);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let to = before.2;
    let connect = move || async move {
        let socket = TcpSocket::new_v4()?;
        socket.bind((FLOODER, 0).into())?;
        socket.connect(to).await
    };
    let silent = runtime.block_on(async {
        let mut silent = Vec::new();
        for _ in 0..SILENT {
            silent.push(connect().await.expect("the port is open"));
        }
        silent
    });
    // These send the first bytes of a ClientHello that never ends, one byte a second.
    for _ in 0..SLOW {
        let connecting = connect();
        runtime.spawn(async move {
            use tokio::io::AsyncWriteExt;
            let mut stream = connecting.await.expect("the port is open");
            for byte in [22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3, 0, 0, 0, 0] {
                if stream.write_all(&[byte]).await.is_err() {
                    return;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
    }
    assert_serves_on(&cluster, before);
    // The server closed each of them when the time limit for a handshake had passed.
    runtime.block_on(async {
        let ended = async {
            for stream in &silent {
                stream.readable().await.expect("it can be waited for");
            }
        };
        tokio::time::timeout(DEADLINE, ended)
            .await
            .expect("they were closed");
    });
}

/// What clients without an identity may ask for is expensive: the server checks a signature
/// and asks the other masters.
#[test]
fn strangers_who_ask_to_be_enrolled_all_the_time_are_told_to_wait() {
    const AT_ONCE: usize = 200;
    let cluster = cluster();
    let before = leader(&cluster);
    let address = cluster.address_of(before.0);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let stranger = Transport::default().as_stranger(FirstSeen::unknown());
        let channel = channel(address, &stranger, Dialled::Master);
        let began = Instant::now();
        loop {
            let call = |_| call(&channel, "/vivat.v1.EnrolmentService/GetPartySalt");
            let answers = futures_util::future::join_all((0..AT_ONCE).map(call)).await;
            let errors = answers.iter().filter_map(|answer| answer.as_ref().err());
            if errors
                .map(|error| error.code())
                .any(|code| code == Code::ResourceExhausted)
            {
                return;
            }
            assert!(began.elapsed() < DEADLINE, "{:?}", answers.first());
        }
    });
    assert_serves_on(&cluster, before);
}

/// A known weakness of HTTP/2: requests that are cancelled at once cost their sender nothing.
/// Here a client with an identity does this on two connections.
#[test]
fn flood_of_requests_that_are_taken_back_keeps_nobody_out() {
    let cluster = cluster();
    let before = leader(&cluster);
    let keyring = cluster.identities().expect("it uses TLS").admin().clone();
    let (over, resets) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicUsize::new(0)),
    );
    let flooders: Vec<_> = (0..2)
        .map(|_| {
            let (keyring, over, resets) = (keyring.clone(), over.clone(), resets.clone());
            thread::spawn(move || {
                while !over.load(Ordering::Relaxed) {
                    let stream = TcpStream::connect(before.2).expect("the port is open");
                    let stream = web::secured(stream, &keyring, vivat_identity::Spoken::Http2);
                    resets.fetch_add(flood(stream), Ordering::Relaxed);
                }
            })
        })
        .collect();
    assert_serves_on(&cluster, before);
    over.store(true, Ordering::Relaxed);
    for flooder in flooders {
        flooder.join().expect("it found the port open to the end");
    }
    let resets = resets.load(Ordering::Relaxed);
    assert!(
        resets > 1_000,
        "only {resets} requests, too few for a flood"
    );
}

/// Sends and cancels requests until the server closes the connection. Returns how many.
fn flood(mut stream: impl Read + Write) -> usize {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    const BATCH: u32 = 500;
    let mut sent = 0;
    if stream.write_all(PREFACE).is_err() {
        return sent;
    }
    for batch in 0.. {
        let mut bytes = Vec::new();
        for number in 0..BATCH {
            let id = ((batch * BATCH + number) * 2 + 1).to_be_bytes();
            // HEADERS with a whole request: POST http / .
            bytes.extend([0, 0, 3, 1, 5]);
            bytes.extend(id);
            bytes.extend([0x83, 0x86, 0x84]);
            // RST_STREAM with the code CANCEL.
            bytes.extend([0, 0, 4, 3, 0]);
            bytes.extend(id);
            bytes.extend([0, 0, 0, 8]);
        }
        if stream
            .write_all(&bytes)
            .and_then(|()| stream.flush())
            .is_err()
        {
            break;
        }
        sent += BATCH as usize;
    }
    sent
}
