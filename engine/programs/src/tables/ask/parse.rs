//! Parses expressions. Operators with the same priority are applied from left to right.

use regex::bytes::Regex;

use super::function::Function;
use super::node::{Node, Relation, Sign};
use super::time::{self, Moment};
use super::token::{Mistake, Token, tokens};
use crate::tables::sql_line::advice;
use crate::tables::table::names::bracket_length;
use crate::tables::table::number::Number;

/// Priorities of operators. Operators with a higher priority are applied first.
const OR: u8 = 1;
const AND: u8 = 2;
const NOT: u8 = 3;
const COMPARED: u8 = 4;
const JOINED: u8 = 5;
const SUM: u8 = 6;
const PRODUCT: u8 = 7;
const POWER: u8 = 8;
const SINGLE: u8 = 9;

/// How deep brackets may be nested.
const DEPTH_MAX: usize = 100;

/// Words that are operators or values. A column with such a name needs quotes.
const RESERVED: [&str; 12] = [
    "and", "or", "not", "in", "like", "ilike", "between", "is", "null", "true", "false", "matches",
];

/// A name in an expression, and where it first occurs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) at: usize,
}

pub(super) fn parse(text: &str) -> Result<(Node, Vec<Name>), Mistake> {
    let tokens = tokens(text)?;
    for (at, token) in &tokens {
        if let (Token::Number(_), Some(length)) = (token, date_length(&text[*at..])) {
            let date = &text[*at..][..length];
            let what = format!("a date needs single quotes: '{date}'; to compute, add blanks");
            return Err(Mistake::new(*at, what));
        }
    }
    whole(tokens, false)
}

/// Parses the arithmetic that regression models store.
pub(super) fn arithmetic(text: &str) -> Result<(Node, Vec<Name>), Mistake> {
    let mut tokens = tokens(text)?;
    for (at, token) in &mut tokens {
        match *token {
            Token::Word("abs" | "sqrt" | "floor" | "ceil" | "round")
            | Token::Sign("+" | "-" | "*" | "/" | "^" | "(" | ")")
            | Token::Quoted(_)
            | Token::End => {}
            Token::Number(digits) if !digits.contains(['e', 'E']) => {}
            Token::Word(word) => *token = Token::Quoted(word.to_owned()),
            Token::Number(_) | Token::Sign(_) | Token::Text(_) => {
                let what = "it takes only digits, columns, + - * / ^ and abs sqrt floor ceil round";
                return Err(Mistake::new(*at, what));
            }
        }
    }
    whole(tokens, true)
}

/// Returns the length of the date that a text begins with, if that would be read as arithmetic:
/// `2026-11-21` or `3/4/2026`.
pub(super) fn date_length(text: &str) -> Option<usize> {
    ['-', '/'].into_iter().find_map(|sign| {
        let end = text.find(|it: char| !it.is_ascii_digit() && it != sign);
        let date = &text[..end.unwrap_or(text.len())];
        let parts: Vec<u16> = date.split(sign).map_while(|it| it.parse().ok()).collect();
        let is_date = matches!(
            parts[..],
            [1900..=2999, 1..=12, 1..=31] | [1..=31, 1..=31, 1900..=2999]
        );
        is_date.then_some(date.len())
    })
}

/// Returns the mistake of an expression that needs other rows than its own, as windows do.
pub(super) fn for_sql(text: &str) -> Option<Mistake> {
    const OF_ROWS: &str = "count sum avg mean median min max stddev variance rank dense_rank \
        row_number percent_rank cume_dist ntile lag lead first_value last_value";
    let tokens = tokens(text).ok()?;
    let called = |words: &'static str| {
        tokens.windows(2).filter_map(move |pair| match pair {
            [(at, Token::Word(word)), (open, Token::Sign("("))] => {
                let mut words = words.split(' ');
                let is_among = words.any(|it| it.eq_ignore_ascii_case(word));
                is_among.then_some((*at, *open))
            }
            _ => None,
        })
    };
    let (at, _) = called(OF_ROWS).next()?;
    let mut column = text.to_owned();
    if called("over").next().is_none() {
        for (_, open) in called(OF_ROWS).rev() {
            column.insert_str(open + bracket_length(&text[open..])?, " over ()");
        }
    }
    let advice = advice(&format!("select *, {column} from 'FILE'"));
    let what = format!("this needs other rows, and an expression sees only one. {advice}");
    Some(Mistake::new(at, what))
}

fn whole(tokens: Vec<(usize, Token<'_>)>, is_bare: bool) -> Result<(Node, Vec<Name>), Mistake> {
    let mut parser = Parser {
        tokens,
        next: 0,
        names: Vec::new(),
        depth: 0,
        is_bare,
    };
    let node = parser.expression(0)?;
    match parser.peek() {
        Token::End => Ok((node, parser.names)),
        Token::Sign(")") => Err(parser.mistake("this bracket was never opened")),
        Token::Sign(sign) => Err(parser.mistake(format!("`{sign}` does not fit here"))),
        Token::Number(_) | Token::Quoted(_) | Token::Word(_) | Token::Text(_) => {
            Err(parser.mistake("an operator is missing before this; names with spaces need braces"))
        }
    }
}

struct Parser<'t> {
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    names: Vec<Name>,
    depth: usize,
    /// Whether functions need no brackets.
    is_bare: bool,
}

impl<'t> Parser<'t> {
    fn peek(&self) -> &Token<'t> {
        &self.tokens[self.next].1
    }

    fn mistake(&self, what: impl Into<String>) -> Mistake {
        Mistake::new(self.tokens[self.next].0, what)
    }

    fn take(&mut self) -> Token<'t> {
        let token = self.tokens[self.next].1.clone();
        // The last token marks the end. The cursor never moves past it.
        self.next = (self.next + 1).min(self.tokens.len() - 1);
        token
    }

    fn takes_sign(&mut self, sign: &str) -> bool {
        let is_it = matches!(self.peek(), Token::Sign(found) if *found == sign);
        if is_it {
            self.take();
        }
        is_it
    }

    fn takes_word(&mut self, word: &str) -> bool {
        let is_it = self.is_word(word);
        if is_it {
            self.take();
        }
        is_it
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.peek(), Token::Word(found) if found.eq_ignore_ascii_case(word))
    }

    fn wants_sign(&mut self, sign: &str) -> Result<(), Mistake> {
        match self.takes_sign(sign) {
            true => Ok(()),
            false => Err(self.mistake(format!("`{sign}` is missing here"))),
        }
    }

    /// Parses an expression up to the first operator with a lower priority than `least`.
    fn expression(&mut self, least: u8) -> Result<Node, Mistake> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.mistake("the expression is nested too deeply"));
        }
        let mut left = match self.is_word("not") && least <= NOT {
            true => {
                self.take();
                Node::Not(Box::new(self.expression(NOT)?))
            }
            false => self.single()?,
        };
        while let Some(priority) = self.priority().filter(|priority| *priority >= least) {
            left = self.operator(left, priority)?;
            if priority == COMPARED && self.priority() == Some(COMPARED) {
                return Err(self.mistake("comparisons cannot follow one another: use `and`"));
            }
        }
        self.depth -= 1;
        Ok(left)
    }

    /// Returns the priority of the operator that comes next.
    fn priority(&self) -> Option<u8> {
        match self.peek() {
            Token::Sign(sign) => match *sign {
                "||" => Some(JOINED),
                "+" | "-" => Some(SUM),
                "*" | "/" | "%" => Some(PRODUCT),
                "^" => Some(POWER),
                "(" | ")" | "," | ";" => None,
                _ => Some(COMPARED),
            },
            Token::Word(word) => match word.to_ascii_lowercase().as_str() {
                "or" => Some(OR),
                "and" => Some(AND),
                "not" | "in" | "like" | "ilike" | "between" | "is" | "matches" => Some(COMPARED),
                _ => None,
            },
            Token::Number(_) | Token::Quoted(_) | Token::Text(_) | Token::End => None,
        }
    }

    fn operator(&mut self, left: Node, priority: u8) -> Result<Node, Mistake> {
        if priority == COMPARED {
            return self.comparison(Box::new(read_once(left)));
        }
        let left = Box::new(left);
        let operator = self.take();
        let right = Box::new(self.expression(priority + 1)?);
        let sign = match operator {
            Token::Sign("||") => return Ok(Node::Joined(left, right)),
            Token::Sign("+") => Sign::Plus,
            Token::Sign("-") => Sign::Minus,
            Token::Sign("*") => Sign::Times,
            Token::Sign("/") => Sign::Divided,
            Token::Sign("%") => Sign::Rest,
            Token::Sign(_) => Sign::Power,
            _ if priority == OR => return Ok(Node::Or(left, right)),
            _ => return Ok(Node::And(left, right)),
        };
        Ok(Node::Sum(sign, left, right))
    }

    fn comparison(&mut self, left: Box<Node>) -> Result<Node, Mistake> {
        let is_not = self.takes_word("not");
        let negated = |node: Node| match is_not {
            true => Node::Not(Box::new(node)),
            false => node,
        };
        if self.takes_word("in") {
            self.wants_sign("(")?;
            let others = self.list()?.into_iter().map(read_once);
            return Ok(negated(Node::In(left, others.collect())));
        }
        if self.takes_word("between") {
            let low = Box::new(self.bound()?);
            if !self.takes_word("and") {
                return Err(self.mistake("`between` takes two values with `and` between them"));
            }
            let high = Box::new(self.bound()?);
            let above = Node::Compare(Relation::GreaterOrEqual, left.clone(), low);
            let below = Node::Compare(Relation::LessOrEqual, left, high);
            return Ok(negated(Node::And(Box::new(above), Box::new(below))));
        }
        for word in ["like", "ilike", "matches"] {
            if self.takes_word(word) {
                return Ok(negated(Node::Matches(left, self.pattern(word)?)));
            }
        }
        if is_not {
            return Err(self.mistake("`not` needs `in`, `like`, `between` or `matches` after it"));
        }
        if self.takes_word("is") {
            let is_not = self.takes_word("not");
            if !self.takes_word("null") {
                return Err(self.mistake("`is` takes `null` or `not null`"));
            }
            let node = Node::IsMissing(left);
            return Ok(match is_not {
                true => Node::Not(Box::new(node)),
                false => node,
            });
        }
        let relation = match self.take() {
            Token::Sign("=" | "==") => Relation::Equal,
            Token::Sign("!=" | "<>") => Relation::Unequal,
            Token::Sign("<") => Relation::Less,
            Token::Sign("<=") => Relation::LessOrEqual,
            Token::Sign(">") => Relation::Greater,
            Token::Sign(">=") => Relation::GreaterOrEqual,
            Token::Sign("=~") => return Ok(Node::Matches(left, self.pattern("matches")?)),
            _ => {
                let matches = Node::Matches(left, self.pattern("matches")?);
                return Ok(Node::Not(Box::new(matches)));
            }
        };
        let right = match relation.is_of_equality() {
            true => read_once(self.expression(JOINED)?),
            false => self.bound()?,
        };
        Ok(Node::Compare(relation, left, Box::new(right)))
    }

    /// Parses the value after `<`, `<=`, `>` or `>=`, or a limit of `between`.
    fn bound(&mut self) -> Result<Node, Mistake> {
        let at = self.next;
        let bound = self.expression(JOINED)?;
        if let Node::Text(text) = &bound
            && time::is_ambiguous(text)
        {
            self.next = at;
            return Err(self.mistake(
                "days and months cannot be told apart here: compare strptime(COLUMN, '%m/%d/%Y') \
                 with a date like '2026-11-21'",
            ));
        }
        Ok(read_once(bound))
    }

    /// Parses the pattern after `like`, `ilike` or `matches`.
    fn pattern(&mut self, word: &str) -> Result<Regex, Mistake> {
        let at = self.next;
        let Token::Text(pattern) = self.take() else {
            self.next = at;
            return Err(self.mistake(format!("`{word}` takes a pattern in single quotes")));
        };
        let expression = match word {
            "matches" => pattern,
            "like" => like(&pattern, "(?s)"),
            _ => like(&pattern, "(?si)"),
        };
        Regex::new(&expression).map_err(|error| {
            self.next = at;
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default();
            self.mistake(format!("invalid regular expression: {reason}"))
        })
    }

    /// Parses values up to a closing bracket.
    fn list(&mut self) -> Result<Vec<Node>, Mistake> {
        let mut list = Vec::new();
        if self.takes_sign(")") {
            return Ok(list);
        }
        loop {
            list.push(self.expression(0)?);
            if self.takes_sign(")") {
                return Ok(list);
            }
            if !self.takes_sign(",") {
                return Err(self.mistake(match self.peek() {
                    Token::Word(_) | Token::Quoted(_) | Token::Number(_) | Token::Text(_) => {
                        "`,` or `)` is missing before this; names with spaces need braces"
                    }
                    Token::Sign(_) | Token::End => "`,` or `)` is missing here",
                }));
            }
        }
    }

    /// Parses a value with the signs before it.
    fn single(&mut self) -> Result<Node, Mistake> {
        let at = self.next;
        match self.take() {
            Token::Sign("-") => Ok(Node::Negative(Box::new(self.expression(SINGLE)?))),
            Token::Sign("+") => self.expression(SINGLE),
            Token::Sign("(") => {
                let inner = self.expression(0)?;
                self.wants_sign(")")?;
                Ok(inner)
            }
            Token::Text(text) => Ok(Node::Text(text.into_bytes())),
            Token::Quoted(name) => Ok(self.column(name, at)),
            Token::Number(text) => match Number::parse(text.as_bytes()) {
                Some(number) => Ok(Node::Number(number)),
                None => {
                    self.next = at;
                    let what = format!(
                        "`{text}` is not a number; a name like this needs quotes, and a date \
                         single quotes"
                    );
                    Err(self.mistake(what))
                }
            },
            Token::Word(word) if self.takes_sign("(") => {
                let arguments = self.list()?;
                let function = Function::find(word, arguments.len());
                let function = function.map_err(|what| Mistake::new(self.tokens[at].0, what))?;
                self.checked(function, arguments, at)
            }
            Token::Word(word) if self.is_bare => {
                let function = Function::find(word, 1).map_err(|what| self.mistake(what))?;
                Ok(Node::Call(function, vec![self.expression(SINGLE)?]))
            }
            Token::Word(word) => match word.to_ascii_lowercase().as_str() {
                "null" => Ok(Node::Missing),
                "true" => Ok(Node::Truth(true)),
                "false" => Ok(Node::Truth(false)),
                lower if RESERVED.contains(&lower) => {
                    self.next = at;
                    Err(self.mistake(format!("a value is missing before `{word}`")))
                }
                _ => Ok(self.column(word.to_owned(), at)),
            },
            Token::End => Err(self.mistake("a value is missing here")),
            Token::Sign(sign) => {
                self.next = at;
                Err(self.mistake(format!("a value is missing before `{sign}`")))
            }
        }
    }

    /// Checks constant arguments, so that mistakes in them are found before anything runs.
    fn checked(
        &self,
        function: Function,
        mut arguments: Vec<Node>,
        at: usize,
    ) -> Result<Node, Mistake> {
        let mistake = |what: String| Mistake::new(self.tokens[at].0, what);
        time::prepare(function, &mut arguments).map_err(mistake)?;
        if function == Function::Extract {
            let Some(Node::Text(pattern)) = arguments.pop() else {
                return Err(mistake(
                    "`extract` takes a pattern in single quotes".to_owned(),
                ));
            };
            let pattern = Regex::new(&String::from_utf8_lossy(&pattern));
            let pattern = pattern.map_err(|error| mistake(error.to_string()))?;
            let text = arguments.pop().unwrap_or(Node::Missing);
            arguments.push(Node::Matches(Box::new(text), pattern));
        }
        Ok(Node::Call(function, arguments))
    }

    fn column(&mut self, name: String, at: usize) -> Node {
        let known = self.names.iter().position(|known| known.text == name);
        Node::Column(known.unwrap_or_else(|| {
            let at = self.tokens[at].0;
            self.names.push(Name { text: name, at });
            self.names.len() - 1
        }))
    }
}

/// Parses a constant time once, instead of for each row.
fn read_once(node: Node) -> Node {
    match node {
        Node::Text(text) => match Moment::written(&text) {
            Some(time) => Node::Time(text, time),
            None => Node::Text(text),
        },
        node => node,
    }
}

/// Returns the regular expression for a pattern in which `%` stands for any text and `_` for any
/// character.
fn like(pattern: &str, flags: &str) -> String {
    let mut expression = format!("{flags}^");
    for character in pattern.chars() {
        match character {
            '%' => expression.push_str(".*"),
            '_' => expression.push('.'),
            other => expression.push_str(&regex::escape(other.encode_utf8(&mut [0; 4]))),
        }
    }
    expression.push('$');
    expression
}
