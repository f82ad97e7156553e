//! Stop words: words that say nothing about a text.

/// Function words of English: articles, pronouns, prepositions, conjunctions, auxiliary verbs, and
/// the pieces of words with an apostrophe.
const ENGLISH: &str = "a about above after again against all also am an and any are as at be \
    because been before being below between both but by can cannot could d did do does doing \
    don down during each few for from further had has have having he her here hers herself him \
    himself his how i if in into is it its itself just ll m me more most must my myself no nor \
    not now of off on once only or other ought our ours ourselves out over own re s same shall \
    she should so some such t than that the their theirs them themselves then there these they \
    this those through to too under until up upon ve very was we were what when where which \
    while who whom why will with would you your yours yourself yourselves";

/// Returns the text of the parameter `stop-words`. It is split into words in the same way as the
/// documents, so if `don't` becomes `don` and `t`, both are stop words.
pub(super) fn text(given: &str) -> String {
    match given {
        "english" => ENGLISH.to_owned(),
        "none" => String::new(),
        list => list.replace(',', " "),
    }
}
