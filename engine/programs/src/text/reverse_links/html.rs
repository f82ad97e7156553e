//! Finds the links of an HTML page.
//!
//! It uses a tokenizer that follows the HTML standard, so it ignores text in comments and scripts
//! that only looks like a link.

use html5gum::{State, Token, Tokenizer};

/// The links of a page.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The `href` of the first `base` element that has one. All links are relative to it.
    pub(super) base: Option<Vec<u8>>,
    /// The `href`s of its `a` and `area` elements, in order.
    pub(super) hrefs: Vec<Vec<u8>>,
}

/// Returns the links of a page as they are written. Only character references are decoded, and
/// white space around the links is removed.
pub(super) fn links(page: &[u8]) -> Links {
    let mut links = Links::default();
    let mut tokenizer = Tokenizer::new(page);
    while let Some(Ok(token)) = tokenizer.next() {
        let Token::StartTag(tag) = token else {
            continue;
        };
        // SVG and XHTML may have self-closing elements such as `<title/>`. HTML authors avoid them,
        // because a browser would read the rest of the page as the element's text.
        if let Some(state) = state_within(&tag.name).filter(|_| !tag.self_closing) {
            tokenizer.set_state(state);
        }
        let Some(href) = tag.attributes.get(b"href".as_slice()) else {
            continue;
        };
        let href = href.trim_ascii().to_vec();
        match tag.name.as_slice() {
            b"base" if links.base.is_none() => links.base = Some(href),
            b"a" | b"area" => links.hrefs.push(href),
            _ => {}
        }
    }
    links
}

/// Returns the tokenizer state for an element's content, if the element holds only text.
fn state_within(name: &[u8]) -> Option<State> {
    match name {
        b"script" => Some(State::ScriptData),
        b"title" | b"textarea" => Some(State::RcData),
        b"style" | b"xmp" | b"iframe" | b"noembed" | b"noframes" | b"noscript" => {
            Some(State::RawText)
        }
        b"plaintext" => Some(State::PlainText),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(page: &str) -> Vec<String> {
        let hrefs = links(page.as_bytes()).hrefs;
        let text = |href: &Vec<u8>| String::from_utf8_lossy(href).into_owned();
        hrefs.iter().map(text).collect()
    }

    #[test]
    fn links_are_the_targets_of_elements_that_link() {
        let page = "<!doctype html><A HREF=' a.html '>x</a><a class=x href=b.html>y</a>\
            <area href=\"c.html?x=1&amp;y=2\"><link href=style.css><a name=z>\
            <a href='#top'>up</a><img src=i.png>";
        assert_eq!(found(page), ["a.html", "b.html", "c.html?x=1&y=2", "#top"]);
    }

    #[test]
    fn base_is_the_first_that_has_a_target() {
        let links = links(b"<base target=_top><a href=x><base href=' y/ '><base href=z>");
        assert_eq!(links.base.as_deref(), Some(b"y/".as_slice()));
    }

    #[test]
    fn what_only_looks_like_a_link_is_none() {
        let page = "<!-- <a href=no1> --><textarea>x</textarea>< a href=no2>\
            <p title='<a href=no3>'><a href=yes";
        assert!(found(page).is_empty(), "{:?}", found(page));
    }

    #[test]
    fn texts_of_scripts_styles_and_the_like_hold_no_links() {
        for name in [
            "script", "style", "title", "textarea", "noscript", "iframe", "noframes", "xmp",
        ] {
            let upper = name.to_uppercase();
            let page = format!(
                "<a href=1><{name} class='x'>'</p>' < <a href=no></{upper} ><a href=2><{upper}>\
                 <a href=no></{name}><a href=3>"
            );
            assert_eq!(found(&page), ["1", "2", "3"], "{page}");
        }
        let page = "<svg><title/><style/><a href=1></a></svg><script src='x'/><a href=2>\
            <script><!-- <a href=no> </script><a href=3><plaintext><a href=no>";
        assert_eq!(found(page), ["1", "2", "3"]);
    }
}
