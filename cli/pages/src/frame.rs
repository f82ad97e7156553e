//! The frame of every page: the head, the links between pages, and the equivalent terminal command.

use maud::{DOCTYPE, Html, html};
use serde_json::Value;
use vivat_shared::failed_inputs::lacks_inputs;
use vivat_shared::view::JobView;
use vivat_view::failed_inputs;
use vivat_view::failure::Failure;

use super::Page;
use super::address::Address;

/// The sections, with their addresses.
const SECTIONS: [(&str, &str); 4] = [
    ("/", "Cluster"),
    ("/jobs", "Jobs"),
    ("/schedules", "Schedules"),
    ("/data", "Data"),
];

/// Returns a whole document.
pub fn whole(address: &Address, page: &Page) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                title { (page.title) " · Vivat" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/style.css";
                script src="/live.js" defer {}
                @if page.is_live {
                    noscript { meta http-equiv="refresh" content="5"; }
                }
            }
            body {
                a.skip href="#main" { "Skip to the content" }
                header {
                    nav aria-label="Sections" {
                        a.brand href="/" { "Vivat" }
                        @for (section, name) in SECTIONS {
                            @let is_here = address.is_in(section).then_some("page");
                            a href=(section) aria-current=[is_here] { (name) }
                        }
                    }
                }
                p #banner role="alert" hidden {}
                main #main tabindex="-1" { (content(address, page)) }
            }
        }
    }
}

/// Returns the part of a document that changes.
pub fn content(address: &Address, page: &Page) -> Html {
    html! {
        (page.body)
        footer {
            @if !page.command.is_empty() {
                "In a terminal: " code { (text(&page.command)) } " · "
            }
            a href=(address.json_link()) aria-label="This page as JSON" { "as JSON" }
        }
    }
}

/// Returns the page for a failure.
pub fn problem(failure: &Failure) -> Page {
    let body = html! {
        h1 { "This page cannot be shown" }
        p { (text(&failure.message)) }
        @if !failure.hint.is_empty() {
            p { (text(&failure.hint)) }
        }
    };
    Page {
        title: "Problem".to_owned(),
        command: String::new(),
        body,
        // Keep refreshing, because the missing job or leader may still appear.
        is_live: true,
        json: Box::new(|| Value::Null),
    }
}

/// Returns text with its control characters escaped.
pub fn text(text: &str) -> std::borrow::Cow<'_, str> {
    vivat_shared::shown::shown(text)
}

/// Returns a word for a state, in its colour.
pub fn state(word: &str) -> Html {
    html! { span class={ "state " (word) } { (word) } }
}

/// Returns the state of a job. A success without some inputs must not look like any other.
pub fn job_state(job: &JobView) -> Html {
    let failed = failed_inputs::summary(job).filter(|_| lacks_inputs(job.state, &job.details));
    match failed {
        Some(failed) => html! { span.state.partial { "succeeded, but " (failed) } },
        None => state(job.state.word()),
    }
}

/// Returns the beginning of a job's query or command, for a list.
pub fn statement(job: &JobView) -> Html {
    html! { @if !job.statement.is_empty() { code.statement.quiet { (text(&job.statement)) } } }
}

/// Returns a table. Screen readers read its caption. A table that is wider than the window gets its
/// own scroll area, which works with the keyboard.
pub fn table(caption: &str, heads: &Html, rows: &Html) -> Html {
    html! {
        div.wide tabindex="0" role="region" aria-label=(caption) {
            table {
                caption.unseen { (caption) }
                (heads)
                tbody { (rows) }
            }
        }
    }
}

/// Returns preformatted text. Long text gets its own scroll area, which works with the keyboard.
pub fn lines(label: &str, text: &str) -> Html {
    html! { pre tabindex="0" role="group" aria-label=(label) { (text) } }
}

/// Returns the head of a table. `>` before a name aligns it with numbers, to the right.
pub fn heads(names: &[&str]) -> Html {
    html! {
        thead {
            tr {
                @for name in names {
                    @match name.strip_prefix('>') {
                        Some(name) => th.number scope="col" { (name) },
                        None => th scope="col" { (name) },
                    }
                }
            }
        }
    }
}

/// Returns a part of a page under a heading.
pub fn card(title: &str, content: &Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}
