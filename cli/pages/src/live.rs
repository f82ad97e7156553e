//! Keeps open pages up to date, by server-sent events.
//!
//! There are three events. `page` carries the whole content. `change` carries a diff against the
//! content sent last; see [`change`]. `banner` reports that the leader is gone or back. All three
//! are JSON, because an event cannot hold every character.
//!
//! One task renders a page for all its viewers, and ends when the last viewer leaves. It backs off
//! if rendering is slow or nothing changes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::mem;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use vivat_client::LeaderView;
use vivat_view::failure::exit;

use super::address::Address;
use super::site::{Pulse, Site};
use super::{change, frame, route};

/// Minimum time between two updates of a page.
const EVERY: Duration = Duration::from_secs(1);
/// Time between two updates of a page whose subject no longer changes.
const EVERY_FINAL: Duration = Duration::from_secs(30);
/// Maximum extra pause while updates bring nothing new.
const LONGER_MAX: Duration = Duration::from_secs(3);
/// The pause after an update is the update's duration, multiplied by this factor and by the number
/// of open pages. So pages with long lists do not keep the leader busy, however many are open.
const REST: u32 = 5;
/// Shorter leaderless gaps are not shown, because every hand-over takes a few milliseconds.
const GAP_SHOWN: Duration = Duration::from_millis(250);
/// What the banner says.
const NO_LEADER: &str = "No leader answers. Running tasks continue; nothing new begins or ends \
    until there is one. What you see is from before.";

/// The query of a stream.
#[derive(Deserialize)]
pub struct Wanted {
    /// The address of the page.
    page: String,
}

/// The pages that have viewers. Cheap to clone.
#[derive(Clone)]
pub struct Live {
    site: Site,
    pages: Arc<Mutex<BTreeMap<Address, Weak<Watched>>>>,
}

impl Live {
    /// Creates an empty set of live pages.
    pub fn new(site: &Site) -> Self {
        Self {
            site: site.clone(),
            pages: Arc::default(),
        }
    }

    /// Returns a handle to a page, which is kept up to date until the last handle is dropped.
    fn watch(&self, address: Address) -> Arc<Watched> {
        // Nothing panics while the lock is held.
        let mut pages = self.pages.lock();
        let known = pages.get(&address).and_then(Weak::upgrade);
        // A finished task has panicked, which also ended its streams. Start a new task then.
        if let Some(known) = known.filter(|known| !known.making.is_finished()) {
            return known;
        }
        pages.retain(|_, page| page.strong_count() > 0);
        let page = Arc::new(Watched::start(self.clone(), address.clone()));
        pages.insert(address, Arc::downgrade(&page));
        page
    }

    /// Returns the number of distinct pages that have viewers.
    fn open(&self) -> u32 {
        let pages = self.pages.lock();
        let open = pages.values().filter(|page| page.strong_count() > 0);
        u32::try_from(open.count()).unwrap_or(u32::MAX)
    }
}

/// Answers with the stream for a page.
pub async fn stream(State(live): State<Live>, Query(wanted): Query<Wanted>) -> Response {
    let Ok(uri) = wanted.page.parse::<Uri>() else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let updates = Updates::new(&live, Address::from_uri(&uri));
    let events = stream::unfold(updates, |mut updates| async move {
        let event = updates.next().await?;
        Some((Ok::<_, Infallible>(event), updates))
    });
    Sse::new(events)
        .keep_alive(KeepAlive::default())
        .into_response()
}

/// The content of a page.
#[derive(Clone)]
struct Rendered {
    /// When the cluster was asked.
    at: Instant,
    /// The same `Arc` as before if nothing has changed.
    text: Arc<str>,
}

/// A page that has viewers.
struct Watched {
    made: watch::Receiver<Option<Rendered>>,
    calls: Arc<Calls>,
    making: JoinHandle<()>,
}

/// Requests to the task that makes a page.
#[derive(Default)]
struct Calls {
    /// Cancels the current rendering and starts another at once.
    anew: Notify,
    /// Skips the next pause, but lets the current rendering finish. If each new viewer restarted
    /// the rendering, a slow page with many viewers would never be ready.
    soon: Notify,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.making.abort();
    }
}

impl Watched {
    fn start(live: Live, address: Address) -> Self {
        let (sender, made) = watch::channel(None);
        let calls = Arc::new(Calls::default());
        let making = tokio::spawn(keep_making(live, address, sender, Arc::clone(&calls)));
        Self {
            made,
            calls,
            making,
        }
    }
}

async fn keep_making(
    live: Live,
    address: Address,
    made: watch::Sender<Option<Rendered>>,
    calls: Arc<Calls>,
) {
    let mut decisions = Decisions::new(live.site.applied_index());
    // How many updates in a row brought nothing new.
    let (mut every, mut unchanged) = (EVERY, 0);
    loop {
        decisions.applied_index.mark_unchanged();
        let at = Instant::now();
        let page = tokio::select! {
            page = route::page(&live.site, &address) => page,
            () = calls.anew.notified() => continue,
        };
        let page = match page {
            Ok(page) => {
                every = match page.is_live {
                    true => rest_after(at.elapsed(), live.open()),
                    false => EVERY_FINAL,
                };
                Some(page)
            }
            // The banner reports the failure, and the old page is better than none.
            Err(failure) if failure.exit == exit::TEMPORARY => {
                (every, unchanged) = (EVERY, 0);
                None
            }
            Err(failure) => Some(frame::problem(&failure)),
        };
        if let Some(page) = page {
            let text = frame::content(&address, &page).into_string();
            made.send_modify(|made| {
                let last = made.take().map(|made| made.text);
                let same = last.filter(|last| **last == *text);
                unchanged = if same.is_some() { unchanged + 1 } else { 0 };
                let text = same.unwrap_or_else(|| text.into());
                *made = Some(Rendered { at, text });
            });
        }
        tokio::select! {
            () = decisions.rest(every, unchanged) => {}
            () = calls.anew.notified() => {}
            () = calls.soon.notified() => {}
        }
    }
}

/// Returns the pause after an update, given its duration and the number of open pages.
fn rest_after(took: Duration, open: u32) -> Duration {
    let rest = took.saturating_mul(REST.saturating_mul(open));
    rest.clamp(EVERY, EVERY_FINAL)
}

/// Detects a new log entry after a quiet period. On a busy cluster entries are a poor signal: they
/// arrive all the time, and few of them affect a given page.
struct Decisions {
    applied_index: watch::Receiver<u64>,
    /// Whether no entry was applied between the last two updates.
    was_quiet: bool,
}

impl Decisions {
    fn new(applied_index: watch::Receiver<u64>) -> Self {
        Self {
            applied_index,
            was_quiet: false,
        }
    }

    /// Sleeps until the next update. Backs off if the last updates brought nothing new, but a log
    /// entry after a quiet period ends the back-off.
    async fn rest(&mut self, every: Duration, unchanged: u32) {
        tokio::time::sleep(every).await;
        let is_quiet = self.applied_index.has_changed().is_ok_and(|it| !it);
        let was_quiet = mem::replace(&mut self.was_quiet, is_quiet);
        tokio::select! {
            () = tokio::time::sleep(EVERY.saturating_mul(unchanged).min(LONGER_MAX)) => {}
            _decided = self.applied_index.changed(), if is_quiet || was_quiet => {}
        }
    }
}

/// The stream of events for one viewer of a page.
struct Updates {
    leader: watch::Receiver<LeaderView>,
    _pulse: Arc<Pulse>,
    page: Arc<Watched>,
    made: watch::Receiver<Option<Rendered>>,
    /// Older content is not sent.
    not_before: Instant,
    /// The content that was sent last.
    sent: Option<Arc<str>>,
    is_banner_up: bool,
}

impl Updates {
    fn new(live: &Live, address: Address) -> Self {
        let now = Instant::now();
        let page = live.watch(address);
        // Content that another viewer has just received is fresh enough.
        let not_before = now.checked_sub(EVERY).unwrap_or(now);
        let made = page.made.clone();
        if made.borrow().as_ref().is_some_and(|it| it.at < not_before) {
            page.calls.soon.notify_one();
        }
        Self {
            leader: live.site.probe().leadership(),
            _pulse: live.site.pulse(),
            page,
            made,
            not_before,
            sent: None,
            is_banner_up: false,
        }
    }

    /// Returns the next event; `None` if there can be no more.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let gone_for = self.leader.borrow_and_update().gone_for();
            let is_gone = gone_for.is_some_and(|gone_for| gone_for >= GAP_SHOWN);
            if is_gone != self.is_banner_up {
                self.is_banner_up = is_gone;
                if !is_gone {
                    // A leader is back: render the page again and send all of it.
                    self.sent = None;
                    self.not_before = Instant::now();
                    self.page.calls.anew.notify_one();
                }
                let text = json_text(if is_gone { NO_LEADER } else { "" });
                return Some(Event::default().event("banner").data(text));
            }
            if let Some(event) = self.new_content() {
                return Some(event);
            }
            let told_in = gone_for.map(|gone_for| GAP_SHOWN.saturating_sub(gone_for));
            tokio::select! {
                // The sender lives as long as the site.
                _changed = self.leader.changed() => {}
                () = pause(told_in), if !is_gone => {}
                changed = self.made.changed() => changed.ok()?,
            }
        }
    }

    /// Returns the page if this viewer does not have it yet.
    fn new_content(&mut self) -> Option<Event> {
        let made = self.made.borrow_and_update().clone()?;
        let has_it = |sent: &Arc<str>| Arc::ptr_eq(sent, &made.text);
        if made.at < self.not_before || self.sent.as_ref().is_some_and(has_it) {
            return None;
        }
        let event = match &self.sent {
            Some(sent) => {
                let change = change::change(sent, &made.text);
                Event::default().event("change").data(change)
            }
            None => Event::default().event("page").data(json_text(&made.text)),
        };
        self.sent = Some(made.text);
        Some(event)
    }
}

async fn pause(time: Option<Duration>) {
    match time {
        Some(time) => tokio::time::sleep(time).await,
        None => std::future::pending().await,
    }
}

fn json_text(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use vivat_client::{ClientOptions, LeaderClient};

    use super::*;

    async fn next(page: &Watched) -> Rendered {
        let mut made = page.made.clone();
        let made = made.wait_for(Option::is_some).await;
        let made = made.expect("the task runs").clone();
        made.expect("awaited just now")
    }

    #[tokio::test]
    async fn page_is_made_once_for_all_who_look_at_it() {
        // This page asks the cluster nothing.
        let client = LeaderClient::new(Vec::new(), ClientOptions::default());
        let live = Live::new(&Site::new(&client));
        let address = |path: &str| Address::from_uri(&path.parse().expect("a path"));
        let (one, other) = (live.watch(address("/no")), live.watch(address("/no")));
        assert!(Arc::ptr_eq(&one, &other));
        assert_eq!(live.open(), 1);
        let made = next(&one).await;
        assert!(made.text.contains("there is no such page"), "{}", made.text);

        // Unchanged content is not sent again.
        let mut changes = one.made.clone();
        changes.mark_unchanged();
        one.calls.anew.notify_one();
        changes.changed().await.expect("the task runs");
        let again = next(&one).await;
        assert!(again.at > made.at && Arc::ptr_eq(&again.text, &made.text));

        drop((one, other));
        let _new = live.watch(address("/other"));
        let pages = live.pages.lock();
        assert_eq!(pages.len(), 1, "a page that nobody looks at is kept");
    }

    #[test]
    fn slow_pages_are_made_less_often_the_more_of_them_are_open() {
        let slow = Duration::from_millis(300);
        assert_eq!(rest_after(Duration::from_millis(10), 10), EVERY);
        assert_eq!(rest_after(slow, 1), slow * REST);
        assert_eq!(rest_after(slow, 10), slow * REST * 10);
        assert_eq!(rest_after(slow, 1_000), EVERY_FINAL);
    }

    #[tokio::test(start_paused = true)]
    async fn page_without_news_waits_longer_or_for_a_decision_after_a_quiet_time() {
        let (masters, applied_index) = watch::channel(1);
        let mut decisions = Decisions::new(applied_index);
        let mut rest = async |unchanged, decided_after: Option<Duration>| {
            decisions.applied_index.mark_unchanged();
            let began = Instant::now();
            let deciding = async {
                if let Some(time) = decided_after {
                    tokio::time::sleep(time).await;
                    masters.send_modify(|index| *index += 1);
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = decisions.rest(EVERY, unchanged) => {}
                () = deciding => {}
            }
            // Timers count in milliseconds.
            began.elapsed().as_millis() / 100
        };
        assert_eq!(rest(0, None).await, 10);
        assert_eq!(rest(1, None).await, 20);
        assert_eq!(rest(100, None).await, 40);
        let (soon, late) = (EVERY / 2, EVERY * 5 / 2);
        assert_eq!(rest(100, Some(late)).await, 25);
        assert_eq!(rest(100, Some(soon)).await, 10);
        // The cluster now counts as busy.
        assert_eq!(rest(100, Some(soon)).await, 40);
    }

    #[tokio::test]
    async fn new_viewer_does_not_interrupt_a_page_that_is_being_made() {
        let client = LeaderClient::new(Vec::new(), ClientOptions::default());
        let live = Live::new(&Site::new(&client));
        let address = Address::from_uri(&"/jobs".parse().expect("a path"));
        let old = Rendered {
            at: Instant::now(),
            text: "old".into(),
        };
        let (_sender, made) = watch::channel(Some(old));
        let slow = Arc::new(Watched {
            made,
            calls: Arc::default(),
            making: tokio::spawn(std::future::pending()),
        });
        let known = (address.clone(), Arc::downgrade(&slow));
        live.pages.lock().extend([known]);
        tokio::time::pause();
        tokio::time::advance(EVERY * 2).await;

        let _viewer = Updates::new(&live, address);
        assert!(slow.calls.soon.notified().now_or_never().is_some());
        assert!(slow.calls.anew.notified().now_or_never().is_none());
    }
}
