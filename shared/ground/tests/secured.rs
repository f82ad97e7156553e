//! Tests who may connect to which TLS listener, and that nobody can keep others out.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use vivat_ground::{Authentication, Incoming, Listener, Peer};
use vivat_identity::{
    Admission, Authority, Dialled, FirstSeen, Keyring, PendingCredential, Refusal, Spoken,
    Validity, refusal,
};

const DEADLINE: Duration = Duration::from_secs(20);

fn keyring(authority: &Authority, identity: &str, validity: Validity) -> Keyring {
    let credential = authority.credential(&identity.parse().unwrap(), validity);
    Keyring::new(credential.unwrap()).unwrap()
}

fn day() -> Validity {
    Validity::lasting(Validity::LIFE_DEFAULT)
}

/// Creates a keyring of another cluster that trusts this cluster's authority, so that only the
/// listener can refuse it.
fn foreign(authority: &Authority, identity: &str) -> Keyring {
    let pending = PendingCredential::new().unwrap();
    let request = pending.request().unwrap();
    let other = Authority::create().unwrap();
    let certificate = other.issue(&request, &identity.parse().unwrap(), day());
    let credential = pending.accept(certificate.unwrap(), authority.certificate().clone());
    Keyring::new(credential.unwrap()).unwrap()
}

/// Starts a listener with this keyring. Returns it with its address.
fn listen(keyring: &Keyring, admission: Admission) -> (Incoming, SocketAddr) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let listener = Listener::from(listener).secured(keyring, admission, Spoken::Http2);
    (listener.incoming().unwrap(), address)
}

/// Sends a byte and waits for one, because a TLS client learns only then that it was refused.
async fn call(address: SocketAddr, config: Arc<ClientConfig>) -> io::Result<()> {
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("vivat").unwrap();
    let mut stream = TlsConnector::from(config).connect(name, stream).await?;
    stream.write_all(b"?").await?;
    stream.read_u8().await.map(drop)
}

/// Answers every connection with a byte, and reports its peer.
fn answer(mut incoming: Incoming) -> tokio::sync::mpsc::UnboundedReceiver<Peer> {
    let (told, peers) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(connection) = incoming.next().await {
            let mut connection = connection.unwrap();
            let told = told.clone();
            tokio::spawn(async move {
                let _closed = connection.read_u8().await;
                let _closed = connection.write_all(b"!").await;
                let _closed = connection.flush().await;
                let _unheard = told.send(connection.peer());
            });
        }
    });
    peers
}

#[tokio::test]
async fn each_listener_lets_in_whom_it_should() {
    let authority = Authority::create().unwrap();
    let master = keyring(&authority, "master/0", day());
    let past = SystemTime::now() - Duration::from_secs(3_600);
    let expired = Validity {
        from: past - Duration::from_secs(3_600),
        until: past,
    };
    let as_known = |keyring: &Keyring| keyring.client(Dialled::Master, Spoken::Http2);
    let callers = [
        ("nobody", FirstSeen::unknown().client(Spoken::Http2)),
        ("foreign", as_known(&foreign(&authority, "master/1"))),
        (
            "expired",
            as_known(&keyring(&authority, "master/1", expired)),
        ),
        ("master", as_known(&keyring(&authority, "master/1", day()))),
        (
            "worker",
            as_known(&keyring(&authority, "worker/attic", day())),
        ),
        (
            "client",
            as_known(&keyring(&authority, "client/admin/a", day())),
        ),
    ];
    let (none, old) = (Some(Refusal::IdentityNeeded), Some(Refusal::OwnExpired));
    let (other, part) = (Some(Refusal::NotAccepted), Some(Refusal::NotAccepted));
    for (admission, expected) in [
        (Admission::Masters, [none, other, old, None, part, part]),
        (Admission::Known, [none, other, old, None, None, None]),
        (Admission::Anyone, [None, other, old, None, None, None]),
    ] {
        let (incoming, address) = listen(&master, admission);
        let mut peers = answer(incoming);
        for ((caller, config), expected) in callers.iter().zip(expected) {
            let outcome = call(address, config.clone()).await;
            let found = outcome.as_ref().err().map(|error| refusal(error));
            let told = format!("{caller} at {admission:?}: {outcome:?}");
            assert_eq!(found, expected.map(Some), "{told}");
            if expected.is_none() {
                let peer = peers.recv().await.unwrap();
                let is_known = matches!(peer.standing, Authentication::Known(_));
                assert_eq!(is_known, *caller != "nobody", "{told}");
            }
        }
    }
}

#[tokio::test]
async fn caller_believes_its_own_authority_and_the_part_that_it_called() {
    let authority = Authority::create().unwrap();
    let worker = keyring(&authority, "worker/attic", day());
    let (incoming, address) = listen(&worker, Admission::Known);
    let _peers = answer(incoming);
    let caller = keyring(&authority, "worker/cellar", day());
    let outcome = |config| async move {
        let error = call(address, config).await.err();
        error.map(|error| refusal(&error))
    };
    assert_eq!(
        outcome(caller.client(Dialled::Worker, Spoken::Http2)).await,
        None
    );
    let master = caller.client(Dialled::Master, Spoken::Http2);
    assert_eq!(outcome(master).await, Some(Some(Refusal::OtherPart)));
    let stranger = keyring(&Authority::create().unwrap(), "worker/cellar", day());
    let stranger = stranger.client(Dialled::Worker, Spoken::Http2);
    assert_eq!(outcome(stranger).await, Some(Some(Refusal::OtherAuthority)));
}

#[tokio::test]
async fn stranger_believes_the_authority_that_it_was_told_and_no_second_one() {
    let (one, two) = (Authority::create().unwrap(), Authority::create().unwrap());
    let (incoming, first) = listen(&keyring(&one, "master/0", day()), Admission::Anyone);
    let _peers = answer(incoming);
    let (incoming, second) = listen(&keyring(&two, "master/0", day()), Admission::Anyone);
    let _peers_too = answer(incoming);
    let pinned = FirstSeen::pinned(one.fingerprint());
    assert!(call(second, pinned.client(Spoken::Http2)).await.is_err());
    assert_eq!(pinned.authority(), None);
    call(first, pinned.client(Spoken::Http2)).await.unwrap();
    assert_eq!(pinned.authority(), Some(one.certificate()));
    let unknown = FirstSeen::unknown();
    call(second, unknown.client(Spoken::Http2)).await.unwrap();
    assert!(call(first, unknown.client(Spoken::Http2)).await.is_err());
    assert_eq!(unknown.authority(), Some(two.certificate()));
}

#[tokio::test]
async fn replaced_credential_is_shown_from_the_next_handshake_on() {
    let authority = Authority::create().unwrap();
    let server = keyring(&authority, "master/0", day());
    let (incoming, address) = listen(&server, Admission::Known);
    let mut peers = answer(incoming);
    let client = keyring(&authority, "client/read/old", day());
    let config = client.client(Dialled::Master, Spoken::Http2);
    call(address, config.clone()).await.unwrap();
    let newer = authority.credential(&"client/read/new".parse().unwrap(), day());
    client.replace(newer.unwrap()).unwrap();
    call(address, config.clone()).await.unwrap();
    for name in ["client/read/old", "client/read/new"] {
        let known = match peers.recv().await.unwrap().standing {
            Authentication::Known(holder) => Some(holder.identity.to_string()),
            Authentication::Local | Authentication::OtherUser | Authentication::Anonymous => None,
        };
        assert_eq!(known.as_deref(), Some(name));
    }
    // The listener's credential can be replaced too: here the listener becomes a worker, and the
    // client refuses it, because it expects a master.
    let other = authority.credential(&"worker/attic".parse().unwrap(), day());
    server.replace(other.unwrap()).unwrap();
    let error = call(address, config).await.unwrap_err();
    assert_eq!(refusal(&error), Some(Refusal::OtherPart));
}

#[tokio::test]
async fn caller_in_clear_is_told_that_the_port_speaks_tls() {
    let master = keyring(&Authority::create().unwrap(), "master/0", day());
    let (_incoming, address) = listen(&master, Admission::Anyone);
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\n\r\n")
        .await
        .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 400 ") && answer.contains("TLS"),
        "{answer}"
    );
}

/// Silent connections take up handshake slots for a while, but a real client still gets one.
#[tokio::test]
async fn silent_connections_do_not_keep_a_speaking_one_out() {
    let authority = Authority::create().unwrap();
    let (incoming, address) = listen(&keyring(&authority, "master/0", day()), Admission::Known);
    let _peers = answer(incoming);
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let client = keyring(&authority, "client/read/a", day());
    let config = client.client(Dialled::Master, Spoken::Http2);
    let served = async {
        while call(address, config.clone()).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, served).await.unwrap();
    // The listener closes them when the deadline of the handshake has passed.
    let closed = async {
        for stream in &mut silent {
            let _end = stream.read(&mut [0]).await;
        }
    };
    tokio::time::timeout(DEADLINE, closed).await.unwrap();
}

/// Requests are only checked when they begin, and may run for a long time.
#[tokio::test]
async fn connection_that_is_used_ends_when_its_owner_may_not_stay() {
    let authority = Authority::create().unwrap();
    let worker = keyring(&authority, "worker/attic", day());
    let (incoming, address) = listen(&worker, Admission::Known);
    let (is_out, looked_at) = (Arc::new(AtomicBool::new(false)), Arc::default());
    let (out, looked): (_, Arc<AtomicBool>) = (is_out.clone(), Arc::clone(&looked_at));
    let mut incoming = incoming.attended(move |who| {
        looked.store(true, Ordering::Relaxed);
        who.identity.to_string() != "client/read/ann" || !out.load(Ordering::Relaxed)
    });
    tokio::spawn(async move {
        let mut connection = incoming.next().await.unwrap().unwrap();
        while let Ok(byte) = connection.read_u8().await {
            let _closed = connection.write_all(&[byte]).await;
            let _closed = connection.flush().await;
        }
    });
    let ann = keyring(&authority, "client/read/ann", day());
    let config = ann.client(Dialled::Worker, Spoken::Http2);
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("vivat").unwrap();
    let stream = TlsConnector::from(config).connect(name, stream).await;
    let mut stream = stream.unwrap();
    let used = async {
        loop {
            stream.write_all(b"?").await?;
            stream.read_u8().await?;
            if looked_at.load(Ordering::Relaxed) {
                // The connection was checked, and is still open.
                is_out.store(true, Ordering::Relaxed);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let ended: io::Result<()> = tokio::time::timeout(DEADLINE, used).await.unwrap();
    assert!(ended.is_err() && is_out.load(Ordering::Relaxed));
}
