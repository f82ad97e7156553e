//! Tests of breakers and of the record of an attempt, with a simulated store and clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use tokio::time::Instant;

use super::breaker::{Breaker, Breakers};
use super::tries::Reply;
use super::{ClientWait, Location, RemoteError, Requests, retry_for};

const LATENCY: Duration = Duration::from_millis(20);
const CALLS: u32 = 48;

struct Store {
    breaker: Arc<Breaker>,
    requests: AtomicU32,
    /// Those of each answer.
    headers: HeaderMap,
}

impl Store {
    fn new(breakers: &Breakers) -> Self {
        Self {
            breaker: breakers.get(&Location::parse("s3://lake/a").unwrap(), None),
            requests: AtomicU32::new(0),
            headers: HeaderMap::new(),
        }
    }

    fn with_retry_after(mut self, seconds: u32) -> Self {
        self.headers.insert(RETRY_AFTER, seconds.into());
        self
    }

    /// Makes a call. `status` gets the number of each request, and returns 0 for no answer.
    async fn call(&self, status: &impl Fn(u32) -> u16) -> Result<(), RemoteError> {
        retry_for(|| async {
            let request = async {
                let number = self.requests.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(LATENCY).await;
                Some(status(number)).filter(|status| *status > 0)
            };
            let reply = |status| Reply::from_answer(status, &self.headers);
            let judge = |status: &Option<u16>| Some(status.map_or(Reply::Failed, reply));
            match self.breaker.send(request, judge).await? {
                Some(200) => Ok(()),
                Some(status) => Err(RemoteError::from_status(status)),
                None => Err(RemoteError::late()),
            }
        })
        .await
    }

    /// Makes many calls at once. Returns how many have failed.
    async fn attempt(&self, requests: &Arc<Requests>, status: impl Fn(u32) -> u16) -> usize {
        let calls = join_all((0..CALLS).map(|_| self.call(&status)));
        let ended = requests.clone().record(calls).await;
        ended.iter().filter(|call| call.is_err()).count()
    }

    fn take_requests(&self) -> u32 {
        self.requests.swap(0, Ordering::Relaxed)
    }
}

#[tokio::test(start_paused = true)]
async fn store_that_is_away_gets_six_requests_of_an_attempt_and_one_of_a_clean_up() {
    let store = Store::new(&Breakers::default());
    for expected in [CALLS + 6, 6, 6] {
        let requests = Arc::default();
        assert_eq!(store.attempt(&requests, |_| 503).await, CALLS as usize);
        assert_eq!(store.take_requests(), expected);
        let outage = requests.outage().unwrap();
        assert_eq!((&*outage.store, outage.is_certain), ("s3://lake", true));
        assert!(outage.answer.ends_with("(503)") && requests.answered().is_empty());
    }
    for expected in [6, 1, 1] {
        store.call(&|_| 503).await.unwrap_err();
        assert_eq!(store.take_requests(), expected);
    }

    let (requests, began) = (Arc::default(), Instant::now());
    assert_eq!(store.attempt(&requests, |_| 200).await, 0);
    assert!(
        began.elapsed() < 3 * LATENCY,
        "one request, then all others"
    );
    assert_eq!((requests.outage(), requests.answered().len()), (None, 1));
}

#[tokio::test(start_paused = true)]
async fn retry_on_another_worker_begins_with_single_requests() {
    let store = Store::new(&Breakers::default());
    let requests = Arc::new(Requests::for_retry());
    store.attempt(&requests, |_| 503).await;
    assert_eq!(store.take_requests(), 6);
}

#[tokio::test(start_paused = true)]
async fn attempt_that_ignores_errors_sends_few_requests() {
    let (store, requests) = (Store::new(&Breakers::default()), Arc::<Requests>::default());
    for _ in 0..1_000 {
        let call = requests.clone().record(store.call(&|_| 503));
        call.await.unwrap_err();
    }
    assert_eq!(store.take_requests(), 6 + 8);
}

#[tokio::test(start_paused = true)]
async fn throttling_fails_no_call() {
    let store = Store::new(&Breakers::default());
    let requests = Arc::default();
    let status = |number| match number {
        ..60 if number % 4 > 0 => 503,
        _ => 200,
    };
    assert_eq!(store.attempt(&requests, status).await, 0);
    assert_eq!(requests.outage(), None);
}

#[tokio::test(start_paused = true)]
async fn refused_burst_is_no_outage_if_the_store_has_just_served() {
    let store = Store::new(&Breakers::default());
    store.call(&|_| 200).await.unwrap();
    let status = |number| if number <= 120 { 503 } else { 200 };
    assert_eq!(store.attempt(&Arc::default(), status).await, 0);

    // If the refusals go on, the store is spared after all.
    for requests_max in [6 * CALLS + 6, 6] {
        store.take_requests();
        store.attempt(&Arc::default(), |_| 503).await;
        assert!(store.take_requests() <= requests_max);
    }

    // A worker that meets the outage late does not begin with throttling.
    store.call(&|_| 200).await.unwrap();
    tokio::time::advance(Duration::from_secs(30)).await;
    store.take_requests();
    store.attempt(&Arc::default(), |_| 503).await;
    assert_eq!(store.take_requests(), CALLS + 6);
}

#[tokio::test(start_paused = true)]
async fn all_calls_wait_for_a_short_retry_after() {
    let store = Store::new(&Breakers::default()).with_retry_after(3);
    let began = Instant::now();
    let status = |number| {
        assert!(number == 0 || began.elapsed() >= Duration::from_secs(3));
        if number == 0 { 429 } else { 200 }
    };
    let later = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        store.attempt(&Arc::default(), status).await
    };
    assert_eq!(tokio::join!(store.call(&status), later), (Ok(()), 0));
}

#[tokio::test(start_paused = true)]
async fn long_retry_after_ends_its_attempt_at_once_and_no_other() {
    let store = Store::new(&Breakers::default()).with_retry_after(120);
    let (requests, began) = (Arc::<Requests>::default(), Instant::now());
    let call = requests.clone().record(store.call(&|_| 503));
    let error = call.await.unwrap_err().to_string();
    assert!(error.ends_with("(503), and asks to wait 2 min"), "{error}");
    assert_eq!(store.attempt(&requests, |_| 200).await, CALLS as usize);
    assert_eq!((store.take_requests(), began.elapsed()), (1, LATENCY));
    assert_eq!(requests.outage().unwrap().retry_after_ms, 120_000);
    assert_eq!(store.attempt(&Arc::default(), |_| 200).await, 0);
}

#[tokio::test(start_paused = true)]
async fn key_that_always_fails_stops_no_other_attempt() {
    let store = Store::new(&Breakers::default());
    let (bad, good) = (Arc::default(), Arc::default());
    let later = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let began = Instant::now();
        assert_eq!(store.attempt(&good, |_| 200).await, 0);
        assert!(began.elapsed() < 3 * LATENCY);
    };
    tokio::join!(store.attempt(&bad, |_| 500), later);
    assert!(bad.outage().is_some() && good.outage().is_none());
}

#[tokio::test(start_paused = true)]
async fn only_a_store_that_does_not_serve_has_an_outage() {
    for (status, is_certain) in [
        (429, Some(true)),
        (502, Some(false)),
        (0, Some(false)),
        (403, None),
        (404, None),
        (416, None),
        (501, None),
    ] {
        let (store, requests) = (Store::new(&Breakers::default()), Arc::default());
        store.attempt(&requests, |_| status).await;
        let found = requests.outage().map(|outage| outage.is_certain);
        assert_eq!(found, is_certain, "{status}");
        assert_eq!(requests.answered().is_empty(), found.is_some(), "{status}");
    }

    let requests = Arc::<Requests>::default();
    let unsent = retry_for(|| async { Err::<(), _>(RemoteError::no_certificates()) });
    requests.clone().record(unsent).await.unwrap_err();
    assert_eq!(requests.outage(), None);
}

#[tokio::test(start_paused = true)]
async fn client_waits_for_a_busy_store_within_its_limit_and_not_for_a_wrong_address() {
    static NOTES: AtomicU32 = AtomicU32::new(0);
    let note = |_: &str| {
        NOTES.fetch_add(1, Ordering::Relaxed);
    };
    let _wait = ClientWait::new(Duration::from_mins(10), note);
    let store = Store::new(&Breakers::for_client());
    store.call(&|_| 0).await.unwrap_err();
    assert_eq!(NOTES.load(Ordering::Relaxed), 0);

    let back_soon = |number| if number < 15 { 503 } else { 200 };
    store.call(&back_soon).await.unwrap();
    assert!(NOTES.load(Ordering::Relaxed) > 0);

    let patient = Store::new(&Breakers::for_client()).with_retry_after(100);
    let began = Instant::now();
    let third_is_served = |number| if number < 2 { 429 } else { 200 };
    patient.call(&third_is_served).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 200);

    store.take_requests();
    let error = store.call(&|_| 0).await.unwrap_err().to_string();
    assert!(error.contains("waited 10 min for s3://lake"), "{error}");
    assert!(store.take_requests() < 60);
}
