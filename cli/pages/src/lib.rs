//! Pages for a browser: the cluster, its jobs and its data.
//!
//! This process serves the pages and queries the cluster with the identity of the user who started
//! it. So masters need no port for browsers, and browsers need no certificates. Pages are
//! read-only: no request changes anything. They work without scripts; one small script keeps them
//! up to date.
//!
//! User input is never treated as markup: both the templates and the drawings escape it.

mod address;
mod attempt;
mod change;
mod cluster;
mod contents;
mod data;
mod drawing;
mod frame;
mod guard;
mod job;
mod jobs;
mod listen;
mod live;
mod overview;
mod pagination;
mod recent;
mod replay;
pub mod report;
mod result;
mod route;
mod schedules;
mod site;
mod usage;
mod worker;

pub use listen::ServerOptions;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use maud::Html;
use serde_json::Value;
use vivat_client::LeaderClient;
use vivat_view::failure::{Failure, exit};

use address::Address;
use guard::Guard;
use listen::Listening;
use live::Live;
use site::Site;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("live.js");

type Json = Box<dyn FnOnce() -> Value + Send>;

/// One page.
struct Page {
    title: String,
    /// The equivalent terminal command.
    command: String,
    body: Html,
    /// Whether it can still change.
    is_live: bool,
    /// Builds the page's JSON. It is lazy, because browsers do not need it.
    json: Json,
}

/// Pages that are ready to be served.
pub struct Ui {
    listening: Listening,
    router: Router,
}

impl Ui {
    /// Starts to listen. Nothing is answered before [`Ui::serve`].
    ///
    /// # Errors
    ///
    /// Exit 2 if the address is reachable from other machines and the password is too short, 4 if
    /// the port is taken.
    pub async fn start(client: &LeaderClient, args: &ServerOptions) -> Result<Self, Failure> {
        let listening = Listening::open(args).await?;
        let guard = Guard::new(&args.host, &listening);
        let site = Site::new(client);
        let live = get(live::stream).with_state(Live::new(&site));
        let router = Router::new()
            .route("/style.css", get(style))
            .route("/live.js", get(script))
            .route("/live", live)
            .fallback(answer)
            .with_state(site)
            .layer(from_fn_with_state(guard, guard::check));
        Ok(Self { listening, router })
    }

    /// Returns the address for a browser.
    pub fn address(&self) -> String {
        self.listening.address()
    }

    /// Returns the password if this process generated it.
    pub fn new_password(&self) -> Option<&str> {
        self.listening.new_password()
    }

    /// Serves until the future is dropped.
    ///
    /// # Errors
    ///
    /// If the listener fails.
    pub async fn serve(self) -> Result<(), Failure> {
        let served = self.listening.serve(self.router).await;
        served.map_err(|error| Failure::failed(format!("the pages are no longer served: {error}")))
    }
}

async fn style() -> Response {
    ([(header::CONTENT_TYPE, "text/css")], STYLE).into_response()
}

async fn script() -> Response {
    ([(header::CONTENT_TYPE, "text/javascript")], SCRIPT).into_response()
}

/// Answers with a page, with its JSON, or with the text of a log.
async fn answer(State(site): State<Site>, request: Request) -> Response {
    if request.method() != Method::GET {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    }
    let address = Address::from_uri(request.uri());
    if address.get("download").is_some() {
        return match route::download(&site, &address).await {
            Ok(response) => response,
            Err(failure) => problem(&address, &failure),
        };
    }
    match route::page(&site, &address).await {
        Ok(page) if address.wants_json() => json(StatusCode::OK, (page.json)().to_string()),
        Ok(page) => frame::whole(&address, &page).into_response(),
        Err(failure) => problem(&address, &failure),
    }
}

fn json(status: StatusCode, text: String) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (status, kind, text).into_response()
}

fn problem(address: &Address, failure: &Failure) -> Response {
    let status = match failure.exit {
        exit::USAGE => StatusCode::BAD_REQUEST,
        exit::NOT_FOUND => StatusCode::NOT_FOUND,
        exit::NOT_ALLOWED => StatusCode::FORBIDDEN,
        exit::TEMPORARY | exit::TIMEOUT => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    if address.wants_json() {
        return json(status, failure.render_json());
    }
    (status, frame::whole(address, &frame::problem(failure))).into_response()
}
