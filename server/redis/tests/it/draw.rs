//! Random commands, with arguments according to the table of commands, and some invalid ones.

use bytes::Bytes;
use rumormill_redis::data::COMMANDS;
use rumormill_redis::reply::Reply;

/// Random number generator with a seed.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        // A step of splitmix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % limit as u64).unwrap()
    }

    /// Returns `true` with a probability in percent.
    pub(crate) fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(crate) fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len())]
    }
}

/// Argument of a command.
#[derive(Debug)]
struct Argument {
    name: String,
    kind: ArgumentKind,
    is_optional: bool,
    is_repeated: bool,
}

#[derive(Debug)]
enum ArgumentKind {
    Token,
    Value,
    One(Vec<Argument>),
    All(Vec<Argument>),
}

#[derive(Debug)]
struct CommandForm {
    words: Vec<String>,
    group: String,
    arguments: Vec<Argument>,
}

/// Generator of commands.
pub(crate) struct Draw {
    pub(crate) random: Random,
    forms: Vec<CommandForm>,
    /// Time in the id of the newest entry of a stream.
    entry: usize,
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bytes(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        Reply::Word(word) => (*word).to_owned(),
        other => panic!("{other:?}"),
    }
}

fn get<'a>(page: &'a Reply, name: &str) -> Option<&'a Reply> {
    let Reply::Map(pairs) = page else { panic!("{page:?}") };
    pairs.iter().find(|(found, _)| text(found) == name).map(|(_, value)| value)
}

fn arguments(list: Option<&Reply>) -> Vec<Argument> {
    let Some(Reply::List(list)) = list else { return Vec::new() };
    let one = |about: &Reply| {
        let Some(Reply::List(flags)) =
            get(about, "flags").or(Some(&Reply::List(Vec::new()))).cloned()
        else {
            panic!("{about:?}")
        };
        let parts = arguments(get(about, "arguments"));
        let kind = match &*text(get(about, "type").unwrap()) {
            "pure-token" => ArgumentKind::Token,
            "oneof" => ArgumentKind::One(parts),
            "block" => ArgumentKind::All(parts),
            _ => ArgumentKind::Value,
        };
        let has = |flag: &str| flags.iter().any(|found| text(found) == flag);
        let name = text(
            get(about, if matches!(kind, ArgumentKind::Token) { "token" } else { "name" }).unwrap(),
        );
        Argument { name, kind, is_optional: has("optional"), is_repeated: has("multiple") }
    };
    list.iter().map(one).collect()
}

/// First letters of keys, one for each kind of value.
pub(crate) const KEY_KINDS: &[&str] = &["s", "h", "l", "t", "z", "x", "g", "p"];
const TEXTS: &[&str] = &[
    "a",
    "b",
    "c",
    "d",
    "e",
    "f",
    "1",
    "2",
    "3",
    "10",
    "-5",
    "0",
    "",
    "3.5",
    "two words",
    "long enough for memory of its own",
];
const NUMBERS: &[&str] = &["0", "1", "-1", "2", "3", "-2", "5", "10", "-100", "100"];
const ODD_NUMBERS: &[&str] = &[
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "07",
    "+7",
    " 7",
    "1.5",
    "x",
    "",
    "-0",
];
const FLOATS: &[&str] =
    &["1", "2", "3", "0.1", "-1.5", "1e3", "3.0", "10.25", "1000000000000", "0.000001", "-7"];
const ODD_FLOATS: &[&str] =
    &["inf", "-inf", "nan", "x", "", "1e400", "+inf", "1.7976931348623157e308", ".5", "5.", " 1"];
const BOUNDS: &[&str] = &[
    "-inf", "+inf", "1", "(1", "3", "(3", "-5", "10", "-", "+", "[a", "(b", "[d", "(f", "0", "-1",
    "2",
];
const PATTERNS: &[&str] = &["*", "a*", "?", "[a-c]", "[^a]", "s*", "*1", "x"];
const LOOKUPS: &[&str] = &["s*", "#", "h*->a", "nosort", "w*", "h*->", "*"];
/// Minimum idle times: shorter than any test, or longer.
const IDLE: &[&str] = &["0", "0", "0", "1000000", "-1"];
const GROUPS: &[&str] = &["g", "g", "g", "h"];
const CONSUMERS: &[&str] = &["ann", "ann", "bob", "cleo"];
/// Positions: most are close together, some at the edges of the map, and some invalid.
const LONGITUDES: &[&str] = &["180", "-180", "179.99", "-179.99", "0", "-77.5", "181", "x"];
const LATITUDES: &[&str] = &["85.05112878", "-85.05112878", "84.9", "-70", "0", "86", "x"];
const LENGTHS: &[&str] = &["0", "1", "40", "100", "300", "500.5", "20000", "300000", "1e7"];
/// Commands that are drawn more often, as other commands need entries, groups and positions.
const OFTEN: &[&str] =
    &["xadd", "xadd", "xadd", "xgroup create", "xreadgroup", "xreadgroup", "geoadd", "geoadd"];
const ENCODINGS: &[&str] = &["u8", "i16", "i64", "u63", "i5", "u1", "i1", "u64", "i65", "x8"];

impl Draw {
    pub(crate) fn new(seed: u64) -> Self {
        let words = ["COMMAND", "DOCS"].map(|word| Bytes::from_static(word.as_bytes()));
        let Reply::Map(pages) = COMMANDS.explain(&words).unwrap() else { panic!("no docs") };
        let mut forms = Vec::new();
        for (name, page) in pages {
            let group = text(get(&page, "group").unwrap());
            let form = |name: &Reply, page: &Reply| CommandForm {
                words: text(name).split('|').map(str::to_owned).collect(),
                group: group.clone(),
                arguments: arguments(get(page, "arguments")),
            };
            match get(&page, "subcommands") {
                Some(Reply::Map(parts)) => {
                    forms.extend(parts.iter().map(|(name, page)| form(name, page)));
                }
                _ => forms.push(form(&name, &page)),
            }
        }
        Self { random: Random(seed), forms, entry: 0 }
    }

    /// Key, mostly of the type that the command expects.
    fn key(&mut self, group: &str) -> String {
        let kind = match group {
            "string" | "bitmap" => "s",
            "hash" => "h",
            "list" => "l",
            "set" => "t",
            "sorted-set" if self.random.percent(10) => "t",
            "sorted-set" => "z",
            "stream" => "x",
            "geo" => "g",
            "hyperloglog" => "p",
            _ => "",
        };
        let kind = if kind.is_empty() || self.random.percent(4) {
            *self.random.pick(KEY_KINDS)
        } else {
            kind
        };
        format!("{kind}{}", self.random.below(4))
    }

    /// Id of an entry, or a special form such as `$`.
    fn entry(&mut self, form: &str, name: &str) -> String {
        if form == "xadd" {
            self.entry += self.random.below(3);
        }
        let near = (self.entry + 2).saturating_sub(self.random.below(12));
        let entry = format!("{near}-{}", self.random.below(2));
        match (form, name) {
            ("xreadgroup", _) if self.random.percent(70) => ">".to_owned(),
            ("xread" | "xgroup", _) if self.random.percent(50) => {
                (*self.random.pick(&["0", "0", "$"])).to_owned()
            }
            ("xadd", _) if self.random.percent(80) => format!("{}-{}", self.entry, 1),
            (_, "start") if self.random.percent(60) => "-".to_owned(),
            (_, "end") if self.random.percent(60) => "+".to_owned(),
            (_, "start" | "end") if self.random.percent(30) => format!("({entry}"),
            _ if self.random.percent(6) => {
                let odd =
                    ["*", "+", "-", "$", ">", "x", "", "3", "0-0", "5-*", "007", "(1", "1-1-1"];
                (*self.random.pick(&odd)).to_owned()
            }
            _ => entry,
        }
    }

    /// Coordinate within three degrees from `least` on.
    fn degrees(&mut self, least: usize) -> String {
        format!("{}.{:06}", least + self.random.below(3), self.random.below(1_000_000))
    }

    fn value(&mut self, form: &str, group: &str, name: &str) -> String {
        let odd = self.random.percent(3);
        if group == "stream" {
            match name {
                "id" | "start" | "end" | "last-id" | "lastid" | "max-deleted-id" => {
                    return self.entry(form, name);
                }
                // Redis trims by whole nodes, regardless of the number.
                "entries-added" => return self.random.below(60).to_string(),
                "threshold" => return self.random.below(12).to_string(),
                "group" => return (*self.random.pick(GROUPS)).to_owned(),
                "consumer" => return (*self.random.pick(CONSUMERS)).to_owned(),
                "min-idle-time" | "ms" if !odd => return (*self.random.pick(IDLE)).to_owned(),
                "unix-time-milliseconds" => {
                    let times = ["1", "1000000000000", "99999999999999"];
                    return (*self.random.pick(&times)).to_owned();
                }
                _ => {}
            }
        }
        let numbers = if odd { ODD_NUMBERS } else { NUMBERS };
        let floats = if odd { ODD_FLOATS } else { FLOATS };
        // No key may expire during a test.
        let later = |random: &mut Random| 100_000 + 10 * random.below(100_000);
        let all = match name {
            "key" | "source" | "destination" | "destkey" | "newkey" | "sourcekey" | "key1"
            | "key2" => {
                return self.key(group);
            }
            "longitude" if self.random.percent(85) => return self.degrees(12),
            "latitude" if self.random.percent(85) => return self.degrees(44),
            "longitude" => LONGITUDES,
            "latitude" => LATITUDES,
            "radius" | "width" | "height" if odd => &["-1", "x", ""],
            "radius" | "width" | "height" => LENGTHS,
            "element" if group == "hyperloglog" => return self.random.below(300).to_string(),
            "timeout" => &["0", "1", "0.5", "-1", "x", "nan"],
            "seconds" if !odd => return later(&mut self.random).to_string(),
            "milliseconds" if !odd => return format!("{}000", later(&mut self.random)),
            "seconds" | "milliseconds" => &["0", "-1", "x", "9223372036854775807"][..],
            "unix-time-seconds" if !odd => {
                return format!("{}", 4_000_000_000 + later(&mut self.random));
            }
            "unix-time-milliseconds" if !odd => {
                return format!("{}000", 4_000_000_000 + later(&mut self.random));
            }
            "offset" if group == "bitmap" && !odd => {
                let hash =
                    if form.starts_with("bitfield") && self.random.percent(30) { "#" } else { "" };
                return format!("{hash}{}", self.random.below(100));
            }
            "offset" if form == "setrange" && !odd => return self.random.below(50).to_string(),
            "value" if group == "bitmap" && form == "setbit" => &["0", "1", "1", "2"][..],
            "value" if group == "bitmap" => {
                &["0", "1", "-1", "127", "200", "65536", "9223372036854775807"]
            }
            "bit" => &["0", "1", "1", "2"],
            "increment" if form.ends_with("float") || group == "sorted-set" => floats,
            "score" | "weight" => floats,
            "min" | "max" => BOUNDS,
            "encoding" => ENCODINGS,
            "pattern" if form.starts_with("sort") => LOOKUPS,
            "pattern" => PATTERNS,
            "cursor" => &["0"],
            "type" => &["string", "hash", "zset", "nonsense"],
            "db" | "destination-db" | "index1" | "index2" => &["0", "0", "1", "1", "2", "16", "x"],
            "index" if form == "select" => &["0", "0", "0", "0", "0", "1", "16"],
            "start" | "stop" | "end" | "index" | "count" | "offset" | "increment" | "decrement"
            | "rank" | "len" | "num-matches" | "limit" | "min-match-len" => numbers,
            _ => TEXTS,
        };
        (*self.random.pick(all)).to_owned()
    }

    fn draw(
        &mut self,
        form: usize,
        argument: &Argument,
        keys: &mut Option<usize>,
        words: &mut Vec<String>,
    ) {
        if argument.is_optional && self.random.percent(60) {
            return;
        }
        let (name, group) = (self.forms[form].words[0].clone(), self.forms[form].group.clone());
        let count = match argument.name.as_str() {
            "key" | "weight" | "id"
                if argument.is_repeated && keys.is_some() && !self.random.percent(2) =>
            {
                keys.unwrap()
            }
            _ if argument.is_repeated => *self.random.pick(&[1, 1, 2, 3, 6]),
            _ => 1,
        };
        if group == "stream" && argument.name == "key" && argument.is_repeated {
            *keys = Some(count);
        }
        for _ in 0..count {
            match &argument.kind {
                ArgumentKind::Token => words.push(argument.name.clone()),
                ArgumentKind::Value if argument.name == "numkeys" => {
                    let count = *self.random.pick(&[1, 2, 2, 3]);
                    *keys = Some(count);
                    words.push(if self.random.percent(2) {
                        "x".to_owned()
                    } else {
                        count.to_string()
                    });
                }
                ArgumentKind::Value => words.push(self.value(&name, &group, &argument.name)),
                ArgumentKind::One(parts) => {
                    let part = self.random.below(parts.len());
                    self.draw(form, &parts[part], keys, words);
                }
                ArgumentKind::All(parts) => {
                    parts.iter().for_each(|part| self.draw(form, part, keys, words));
                }
            }
        }
    }

    pub(crate) fn command(&mut self) -> Vec<Bytes> {
        let mut number = self.random.below(self.forms.len());
        if self.random.percent(10) {
            let often = *self.random.pick(OFTEN);
            let is_it = |form: &CommandForm| form.words.join(" ") == often;
            number = self.forms.iter().position(is_it).expect("it is known");
        }
        let (mut words, mut keys) = (self.forms[number].words.clone(), None);
        let arguments = core::mem::take(&mut self.forms[number].arguments);
        arguments.iter().for_each(|argument| self.draw(number, argument, &mut keys, &mut words));
        self.forms[number].arguments = arguments;
        if self.random.percent(3) {
            let index = 1 + self.random.below(words.len());
            let stray = (*self.random.pick(&["x", "1", "", "LIMIT", "WITHSCORES", "COUNT", "NX"]))
                .to_owned();
            match self.random.below(3) {
                0 => words.insert(index, stray),
                1 => words.truncate(index),
                _ => words.push(stray),
            }
        }
        words.into_iter().map(Bytes::from).collect()
    }
}
