//! Consul's filter expressions, such as `Service.Tags contains "v2" and Node.Meta.zone != "b"`.

use serde_json::Value;

/// Maximum length of an expression, in bytes.
const LEN_MAX: usize = 4_096;
/// Maximum depth of nested expressions.
const DEPTH_MAX: usize = 32;

/// End of error messages.
const EXAMPLE: &str = "write it as in `Service.Tags contains \"v2\" and Node.Meta.zone != \"b\"`";

/// A parsed expression, which selects JSON objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Filter {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    Equals { field: Vec<String>, value: String },
    Contains { field: Vec<String>, value: String },
    IsEmpty { field: Vec<String> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    /// A name, a number or an operator.
    Word(String),
    Text(String),
}

impl Filter {
    /// Matches every object.
    pub(super) const ANY: Self = Self::All(Vec::new());

    /// Returns the objects that match.
    pub(super) fn apply(&self, mut all: Vec<Value>) -> Vec<Value> {
        all.retain(|value| self.matches(value));
        all
    }

    /// Parses an expression.
    ///
    /// # Errors
    ///
    /// The mistake in the expression, in one line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("the filter has {} bytes: use {LEN_MAX} at most", text.len()));
        }
        let mut parser = FilterParser { tokens: tokenize(text)?, position: 0, depth: 0 };
        let filter = parser.parse_or()?;
        match parser.next() {
            None => Ok(filter),
            Some(rest) => Err(syntax_error(&rest)),
        }
    }

    /// Whether an object matches.
    pub(super) fn matches(&self, it: &Value) -> bool {
        match self {
            Self::All(filters) => filters.iter().all(|filter| filter.matches(it)),
            Self::Any(filters) => filters.iter().any(|filter| filter.matches(it)),
            Self::Not(filter) => !filter.matches(it),
            Self::Equals { field, value } => equals(find_field(it, field), value),
            Self::Contains { field, value } => match find_field(it, field) {
                Some(Value::Array(all)) => all.iter().any(|it| equals(Some(it), value)),
                Some(Value::Object(fields)) => fields.contains_key(value),
                Some(Value::String(text)) => text.contains(&**value),
                _ => false,
            },
            Self::IsEmpty { field } => match find_field(it, field) {
                Some(Value::Array(all)) => all.is_empty(),
                Some(Value::Object(fields)) => fields.is_empty(),
                Some(Value::String(text)) => text.is_empty(),
                Some(_) => false,
                None => true,
            },
        }
    }
}

fn find_field<'a>(it: &'a Value, field: &[String]) -> Option<&'a Value> {
    field.iter().try_fold(it, |it, name| it.get(name))
}

fn equals(it: Option<&Value>, value: &str) -> bool {
    match it {
        Some(Value::String(text)) => text == value,
        Some(Value::Number(number)) => number.to_string() == value,
        Some(Value::Bool(yes)) => value == if *yes { "true" } else { "false" },
        _ => false,
    }
}

fn syntax_error(token: &Token) -> String {
    let (Token::Word(text) | Token::Text(text)) = token;
    format!("the filter makes no sense at `{text}`: {EXAMPLE}")
}

fn tokenize(text: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = match first {
            '"' | '`' => {
                let end = rest[1..].find(first);
                let end =
                    end.ok_or_else(|| format!("the filter lacks a {first} at its end: {EXAMPLE}"))?;
                tokens.push(Token::Text(rest[1..=end].to_owned()));
                end + 2
            }
            '(' | ')' | '[' | ']' => 1,
            '=' | '!' => 2.min(rest.len()),
            _ => rest
                .find(|it: char| it.is_whitespace() || "()[]=!\"`".contains(it))
                .unwrap_or(rest.len()),
        };
        let (token, after) = rest
            .split_at_checked(len)
            .ok_or_else(|| format!("the filter ends too early: {EXAMPLE}"))?;
        if !"\"`".contains(first) {
            tokens.push(Token::Word(token.to_owned()));
        }
        rest = after.trim_start();
    }
    Ok(tokens)
}

/// Recursive-descent parser.
#[derive(Debug)]
struct FilterParser {
    tokens: Vec<Token>,
    position: usize,
    depth: usize,
}

impl FilterParser {
    fn next(&mut self) -> Option<Token> {
        let token = self.tokens.get(self.position).cloned();
        self.position += 1;
        token
    }

    /// Takes the next token if it is this word. Returns whether it was.
    fn take_word(&mut self, word: &str) -> bool {
        let is_next =
            matches!(self.tokens.get(self.position), Some(Token::Word(next)) if next == word);
        self.position += usize::from(is_next);
        is_next
    }

    fn parse_or(&mut self) -> Result<Filter, String> {
        let mut filters = vec![self.parse_and()?];
        while self.take_word("or") {
            filters.push(self.parse_and()?);
        }
        Ok(Filter::Any(filters))
    }

    fn parse_and(&mut self) -> Result<Filter, String> {
        let mut filters = vec![self.parse_term()?];
        while self.take_word("and") {
            filters.push(self.parse_term()?);
        }
        Ok(Filter::All(filters))
    }

    fn parse_term(&mut self) -> Result<Filter, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("the filter is nested deeper than {DEPTH_MAX} levels"));
        }
        let term = if self.take_word("not") {
            Filter::Not(Box::new(self.parse_term()?))
        } else if self.take_word("(") {
            let inner = self.parse_or()?;
            if !self.take_word(")") {
                return Err(format!("the filter lacks a `)`: {EXAMPLE}"));
            }
            inner
        } else {
            self.parse_comparison()?
        };
        self.depth -= 1;
        Ok(term)
    }

    fn parse_comparison(&mut self) -> Result<Filter, String> {
        let first = self.next().ok_or_else(|| format!("the filter ends too early: {EXAMPLE}"))?;
        let is_value = matches!(first, Token::Text(_)) || self.is_word("in") || self.is_word("not");
        let is_value = is_value
            && !matches!(self.tokens.get(self.position + 1), Some(Token::Word(it)) if it == "contains");
        if is_value {
            let is_not = self.take_word("not");
            if !self.take_word("in") {
                return Err(syntax_error(&first));
            }
            let (Token::Word(value) | Token::Text(value)) = first;
            let token = self.next();
            return Ok(negate_if(
                is_not,
                Filter::Contains { field: self.parse_field(token)?, value },
            ));
        }
        let field = self.parse_field(Some(first))?;
        if self.take_word("is") {
            let is_not = self.take_word("not");
            let is_empty = self.take_word("empty");
            let filter = negate_if(is_not, Filter::IsEmpty { field });
            return if is_empty {
                Ok(filter)
            } else {
                Err(format!("after `is` comes `empty`: {EXAMPLE}"))
            };
        }
        let is_not = self.take_word("not");
        let contains = self.take_word("contains");
        let differs = !contains && !is_not && self.take_word("!=");
        if !contains && !differs && (is_not || !self.take_word("==")) {
            let next = self.next().unwrap_or_else(|| Token::Word(String::new()));
            return Err(syntax_error(&next));
        }
        let value = self.next().ok_or_else(|| format!("the filter ends too early: {EXAMPLE}"))?;
        let (Token::Word(value) | Token::Text(value)) = value;
        let filter = if contains {
            Filter::Contains { field, value }
        } else {
            Filter::Equals { field, value }
        };
        Ok(negate_if(is_not || differs, filter))
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.tokens.get(self.position), Some(Token::Word(next)) if next == word)
    }

    /// `Node.Meta.zone`, or `Node.Meta["a.b"]`.
    fn parse_field(&mut self, first: Option<Token>) -> Result<Vec<String>, String> {
        let Some(Token::Word(first)) = first else {
            return Err(format!("the filter names no field: {EXAMPLE}"));
        };
        let mut field: Vec<String> = first.split('.').map(str::to_owned).collect();
        while self.take_word("[") {
            match (self.next(), self.take_word("]")) {
                (Some(Token::Text(name)), true) => field.push(name),
                _ => return Err(format!("the filter has no name in its brackets: {EXAMPLE}")),
            }
        }
        Ok(field)
    }
}

fn negate_if(is_not: bool, filter: Filter) -> Filter {
    if is_not { Filter::Not(Box::new(filter)) } else { filter }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn expressions_select_objects_by_their_fields() {
        let web = json!({
            "Node": {"Meta": {"zone": "a", "a.b": "c"}},
            "Service": {"Tags": ["v2", "blue"], "Port": 80, "Meta": {}, "Service": "web"},
        });
        for (filter, is_chosen) in [
            ("Service.Service == web", true),
            ("Service.Port == 80", true),
            ("Service.Port != 80", false),
            ("Service.Tags contains \"v2\"", true),
            ("Service.Tags not contains v2", false),
            ("\"v2\" in Service.Tags and \"v1\" not in Service.Tags", true),
            ("v1 in Service.Tags or v2 in Service.Tags", true),
            ("Node.Meta.zone == `a` and (Service.Port == 1 or not Service.Port == 2)", true),
            ("Node.Meta[\"a.b\"] == c", true),
            ("Node.Meta contains zone", true),
            ("Service.Meta is empty and Service.Tags is not empty", true),
            ("Service.Meta.other != x", true),
        ] {
            let read = Filter::parse(filter).unwrap_or_else(|why| panic!("{filter}: {why}"));
            assert_eq!(read.matches(&web), is_chosen, "{filter}");
        }
    }

    #[test]
    fn invalid_expressions_are_refused() {
        let deep = "not ".repeat(100) + "a == b";
        let long = "a".repeat(LEN_MAX + 1);
        for filter in [
            "",
            "a",
            "a ==",
            "a = b",
            "a == b c",
            "(a == b",
            "a == b)",
            "\"a",
            "a is",
            "a matches b",
            "and",
            "a[ == b",
            "\"a\" == b",
            "!",
            "a !",
            "ü=",
            &deep,
            &long,
        ] {
            assert!(Filter::parse(filter).is_err(), "{filter}");
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_text_never_panics(text in "[a-zü.\"`()=! \\[\\]]{0,40}") {
            let _ = Filter::parse(&text);
        }
    }
}
