//! Tests which credentials an authority issues, and which are refused.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::assert_matches;
use std::time::{Duration, SystemTime};

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, NamedGroup, ServerConnection};
use vivat_identity::{
    Admission, Authority, Credential, Dialled, IdentityError, Keyring, PendingCredential, Spoken,
    Validity, files, key_digest, shown,
};
use vivat_shared::identity::Identity;

fn identity(text: &str) -> Identity {
    text.parse().unwrap()
}

fn day() -> Validity {
    Validity::lasting(Validity::LIFE_DEFAULT)
}

#[test]
fn authority_and_credential_read_back_from_their_texts() {
    let authority = Authority::create().unwrap();
    let again = Authority::from_pem(&authority.to_pem()).unwrap();
    assert_eq!(again.fingerprint(), authority.fingerprint());
    let issued = again.credential(&identity("worker/attic"), day()).unwrap();
    let read = Credential::from_pem(&issued.to_pem()).unwrap();
    assert_eq!(read.identity(), &identity("worker/attic"));
    assert_eq!(read.certificate(), issued.certificate());
    assert_eq!(read.authority(), authority.certificate());
}

/// Files of a former cluster of release 0.1.0. The certificate has expired, but the file can still
/// be read, and its key can be used to request a new certificate.
#[test]
fn authority_and_credential_of_0_1_0_are_read_and_written_as_they_were() {
    let authority_text = include_str!("released/0.1.0/authority.pem");
    let authority = Authority::from_pem(authority_text).unwrap();
    assert_eq!(authority.to_pem(), authority_text);
    let text = include_str!("released/0.1.0/identity.pem");
    let credential = Credential::from_pem(text).unwrap();
    assert_eq!(credential.to_pem(), text);
    assert_eq!(credential.identity(), &identity("worker/worker-0"));
    assert_eq!(credential.authority(), authority.certificate());
    let request = PendingCredential::of(&credential)
        .unwrap()
        .request()
        .unwrap();
    assert!(
        authority
            .issue(&request, credential.identity(), day())
            .is_ok()
    );
}

/// Passes on what one side of a connection has to say.
fn carry(from: &mut Connection, to: &mut Connection) {
    let mut said = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut said).unwrap();
    }
    let mut unheard = said.as_slice();
    while !unheard.is_empty() {
        to.read_tls(&mut unheard).unwrap();
        to.process_new_packets().unwrap();
    }
}

/// Returns the caller's end of a connection, whose handshake must end within two round trips.
fn connect(caller: &Keyring, master: &Keyring) -> Connection {
    let name = ServerName::try_from("vivat").unwrap();
    let caller = ClientConnection::new(caller.client(Dialled::Master, Spoken::Http2), name);
    let listener = ServerConnection::new(master.server(Admission::Known, Spoken::Http2));
    let mut caller = Connection::Client(caller.unwrap());
    let mut listener = Connection::Server(listener.unwrap());
    for _ in 0..2 {
        carry(&mut caller, &mut listener);
        carry(&mut listener, &mut caller);
    }
    assert!(!caller.is_handshaking() && !listener.is_handshaking());
    caller
}

#[test]
fn nodes_exchange_keys_with_x25519() {
    let authority = Authority::create().unwrap();
    let [worker, master] = ["worker/attic", "master/0"].map(|name| {
        let credential = authority.credential(&identity(name), day()).unwrap();
        Keyring::new(credential).unwrap()
    });
    let connection = connect(&worker, &master);
    let exchange = connection.negotiated_key_exchange_group().unwrap();
    assert_eq!(exchange.name(), NamedGroup::X25519);
}

/// The certificates have the fields and the text types that cert-manager writes.
#[test]
fn secrets_of_cert_manager_are_an_authority_and_an_identity_that_its_masters_accept() {
    let certificate = include_str!("cert-manager/authority.crt");
    let secrets = [
        ("tls.key", include_str!("cert-manager/authority.key")),
        ("tls.crt", certificate),
        ("ca.crt", certificate),
    ];
    let of_admin = [
        ("tls.key", include_str!("cert-manager/operator.key")),
        ("tls.crt", include_str!("cert-manager/operator.crt")),
        ("ca.crt", certificate),
    ];
    let [secret, admin] = [secrets, of_admin].map(|secret| {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in secret {
            files::create(&dir.path().join(name), text).unwrap();
        }
        dir
    });
    let authority = Authority::load(&secret.path().join("authority.pem")).unwrap();
    let master = authority.credential(&identity("master/0"), day()).unwrap();
    let master = Keyring::new(master).unwrap();
    let admin = Keyring::load(&admin.path().join("admin.pem")).unwrap();
    assert_eq!(admin.identity(), identity("client/admin/operator"));
    connect(&admin, &master);
}

/// The log has the digest from the request, and listeners compare it with that of the certificate.
#[test]
fn certificate_has_the_key_digest_of_its_signing_request() {
    let authority = Authority::create().unwrap();
    let alice = identity("client/submit/alice");
    let keys = [(); 2].map(|()| {
        let pending = PendingCredential::new().unwrap();
        let request = pending.request().unwrap();
        let certificate = authority.issue(&request, &alice, day()).unwrap();
        let holder = shown(Some(std::slice::from_ref(&certificate)));
        let holder = holder.unwrap().unwrap();
        let accepted = pending.accept(certificate, authority.certificate().clone());
        assert_eq!(holder.identity, alice);
        assert_eq!(holder.key, key_digest(&request).unwrap());
        assert_eq!(holder.key, accepted.unwrap().key_digest());
        holder.key
    });
    assert_ne!(keys[0], keys[1]);
}

#[test]
fn request_gets_the_name_that_the_authority_gives() {
    let authority = Authority::create().unwrap();
    let pending = PendingCredential::new().unwrap();
    let request = pending.request().unwrap();
    let alice = identity("client/submit/alice");
    let certificate = authority.issue(&request, &alice, day()).unwrap();
    let accepted = pending.accept(certificate.clone(), authority.certificate().clone());
    assert_eq!(accepted.unwrap().identity(), &alice);
    let other = PendingCredential::new().unwrap();
    assert!(
        other
            .accept(certificate, authority.certificate().clone())
            .is_err()
    );
}

#[test]
fn damaged_request_is_refused() {
    let authority = Authority::create().unwrap();
    let request = PendingCredential::new().unwrap().request().unwrap();
    for place in (0..request.len()).step_by(7) {
        let mut damaged = request.clone();
        damaged[place] ^= 0x21;
        let answer = authority.issue(&damaged, &identity("worker/attic"), day());
        assert!(answer.is_err(), "byte {place}");
    }
    assert!(
        authority
            .issue(&[], &identity("worker/attic"), day())
            .is_err()
    );
}

#[test]
fn key_of_another_certificate_is_refused() {
    let authority = Authority::create().unwrap();
    let one = authority
        .credential(&identity("worker/one"), day())
        .unwrap();
    let two = authority
        .credential(&identity("worker/two"), day())
        .unwrap();
    let (one, two) = (one.to_pem(), two.to_pem());
    let (key, _) = one.split_once("-----BEGIN CERTIFICATE").unwrap();
    let (_, certificates) = two.split_once("-----BEGIN CERTIFICATE").unwrap();
    let mixed = format!("{key}-----BEGIN CERTIFICATE{certificates}");
    assert_matches!(
        Credential::from_pem(&mixed),
        Err(IdentityError::Malformed { .. })
    );
    assert!(Credential::from_pem(&authority.to_pem()).is_err());
    assert!(Authority::from_pem(&one).is_err());
}

#[test]
fn signature_counts_for_its_message_purpose_and_authority_alone() {
    let authority = Authority::create().unwrap();
    let of = |authority: &Authority| {
        let credential = authority.credential(&identity("worker/attic"), day());
        Keyring::new(credential.unwrap()).unwrap()
    };
    let keyring = of(&authority);
    let signature = authority.sign("ticket", b"read 7").unwrap();
    assert!(keyring.verify("ticket", b"read 7", &signature));
    assert!(!keyring.verify("ticket", b"read 8", &signature));
    assert!(!keyring.verify("tick", b"et\0read 7", &signature));
    assert!(!of(&Authority::create().unwrap()).verify("ticket", b"read 7", &signature));
}

#[test]
fn keyring_takes_a_newer_credential_and_none_of_another_authority() {
    let authority = Authority::create().unwrap();
    let attic = identity("worker/attic");
    let keyring = Keyring::new(authority.credential(&attic, day()).unwrap()).unwrap();
    let newer = authority.credential(&attic, day()).unwrap();
    let certificate = newer.certificate().clone();
    keyring.replace(newer).unwrap();
    assert_eq!(keyring.current().certificate(), &certificate);
    let foreign = Authority::create().unwrap().credential(&attic, day());
    let refused = keyring.replace(foreign.unwrap());
    assert_matches!(refused, Err(IdentityError::OtherAuthority));
    assert_eq!(keyring.current().certificate(), &certificate);
}

#[test]
fn renewal_is_due_after_two_thirds_of_a_life() {
    let authority = Authority::create().unwrap();
    let issued = authority
        .credential(&identity("worker/attic"), day())
        .unwrap();
    let due = issued.validity().renewal();
    let now = SystemTime::now();
    assert!(due > now + Duration::from_secs(14 * 3_600));
    assert!(due < now + Duration::from_secs(17 * 3_600));
}

#[test]
fn nothing_prints_a_key() {
    let authority = Authority::create().unwrap();
    let credential = authority
        .credential(&identity("worker/attic"), day())
        .unwrap();
    let pem = credential.to_pem();
    let secret = pem.lines().nth(2).unwrap().to_owned();
    let keyring = Keyring::new(credential).unwrap();
    let printed = format!("{authority:?} {keyring:?} {:?}", keyring.current());
    assert!(printed.contains("worker/attic"));
    assert!(!printed.contains("PRIVATE") && !printed.contains(&secret));
    let error = Credential::from_pem(&pem.replace("PRIVATE KEY", "SECRET KEY")).unwrap_err();
    assert!(!format!("{error} {error:?}").contains(&secret));
}
