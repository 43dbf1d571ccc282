//! `GEOSEARCH`, `GEOSEARCHSTORE`, and their older forms such as `GEORADIUS`.

use core::cmp::Ordering;

use bytes::Bytes;

use super::super::call::{Call, Outcome, split_changes};
use super::super::collection::Elements;
use super::super::write::Change;
use super::grid::{Area, Point, score_to_geohash};
use super::{distance_reply, parse_point, parse_unit, point_reply, position};
use crate::float;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, number, option, shown};

/// Number of members that are read at a time, so that a search with `ANY` ends early.
const STEP: usize = 256;

/// Form of a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SearchForm {
    /// `GEORADIUS` and its relatives: centre and radius come first, without keywords.
    Radius {
        is_by_member: bool,
        may_store: bool,
    },
    Search,
    SearchStore,
}

/// Arguments of a search.
#[derive(Default)]
struct Query<'a> {
    centre: Option<Point>,
    is_from_member: bool,
    area: Option<Area>,
    /// Unit of distances in replies, in metres.
    unit: f64,
    /// Whether the nearest or the farthest members come first. `None`: unsorted.
    is_ascending: Option<bool>,
    count: Option<usize>,
    /// Whether the search ends with the first `count` members that it finds.
    takes_any: bool,
    with_distance: bool,
    with_geohash: bool,
    with_position: bool,
    destination: Option<&'a Bytes>,
    /// Whether the destination gets distances as scores, not positions.
    stores_distance: bool,
}

/// Member within the area.
struct Hit {
    member: Bytes,
    score: f64,
    /// Distance from the centre in metres.
    distance: f64,
}

fn parse_length(word: &[u8], name: &str) -> Result<f64, Fault> {
    float::read(word).ok_or_else(|| format!("need numeric {name}").into())
}

impl<'a> Query<'a> {
    fn read(
        form: SearchForm,
        words: &'a [Bytes],
        sorted: Option<&Elements<'_>>,
    ) -> Result<Self, Fault> {
        let mut query = Self::default();
        let options = match form {
            SearchForm::Radius { is_by_member: false, .. } => {
                query.centre = Some(parse_point(&words[2], &words[3])?);
                query.read_circle(&words[4], &words[5])?;
                &words[6..]
            }
            SearchForm::Radius { is_by_member: true, .. } => {
                if sorted.is_some() {
                    query.read_member(sorted, &words[2])?;
                    query.read_circle(&words[3], &words[4])?;
                }
                &words[5..]
            }
            SearchForm::Search => &words[2..],
            SearchForm::SearchStore => {
                query.destination = Some(&words[1]);
                &words[3..]
            }
        };
        query.read_options(form, options, sorted)?;
        query.check(form, &words[0]).map(|()| query)
    }

    fn read_member(&mut self, sorted: Option<&Elements<'_>>, member: &[u8]) -> Result<(), Fault> {
        // Without a key the reply is empty, wherever the centre is.
        let centre = position(sorted, member).or(sorted.is_none().then(Point::default));
        self.centre = Some(centre.ok_or("could not decode requested zset member")?);
        self.is_from_member = true;
        Ok(())
    }

    fn read_circle(&mut self, radius: &[u8], unit: &Bytes) -> Result<(), Fault> {
        let radius = parse_length(radius, "radius")?;
        if radius < 0.0 {
            return Err("radius cannot be negative".into());
        }
        self.unit = parse_unit(unit)?;
        self.area = Some(Area::Circle { radius: radius * self.unit });
        Ok(())
    }

    fn read_box(&mut self, width: &[u8], height: &[u8], unit: &Bytes) -> Result<(), Fault> {
        let (width, height) = (parse_length(width, "width")?, parse_length(height, "height")?);
        if width < 0.0 || height < 0.0 {
            return Err("height or width cannot be negative".into());
        }
        self.unit = parse_unit(unit)?;
        self.area = Some(Area::Box { width: width * self.unit, height: height * self.unit });
        Ok(())
    }

    fn read_options(
        &mut self,
        form: SearchForm,
        mut words: &'a [Bytes],
        sorted: Option<&Elements<'_>>,
    ) -> Result<(), Fault> {
        let has_keywords = !matches!(form, SearchForm::Radius { .. });
        let may_store = matches!(form, SearchForm::Radius { may_store: true, .. });
        while let [word, rest @ ..] = words {
            let is_from_point = self.centre.is_some() && !self.is_from_member;
            let is_circle = self.area.map(|area| matches!(area, Area::Circle { .. }));
            words = rest;
            match (option(word).as_str(), rest) {
                ("WITHDIST", _) => self.with_distance = true,
                ("WITHHASH", _) => self.with_geohash = true,
                ("WITHCOORD", _) => self.with_position = true,
                ("ANY", _) => self.takes_any = true,
                (order @ ("ASC" | "DESC"), _) => self.is_ascending = Some(order == "ASC"),
                ("COUNT", [count, rest @ ..]) => {
                    let count = usize::try_from(number(count)?).ok().filter(|&count| count > 0);
                    (self.count, words) = (Some(count.ok_or("COUNT must be > 0")?), rest);
                }
                (store @ ("STORE" | "STOREDIST"), [key, rest @ ..]) if may_store => {
                    (self.destination, words) = (Some(key), rest);
                    self.stores_distance = store == "STOREDIST";
                }
                ("STOREDIST", _) if form == SearchForm::SearchStore => self.stores_distance = true,
                ("FROMMEMBER", [member, rest @ ..]) if has_keywords && !is_from_point => {
                    self.read_member(sorted, member)?;
                    words = rest;
                }
                ("FROMLONLAT", [longitude, latitude, rest @ ..])
                    if has_keywords && !self.is_from_member =>
                {
                    (self.centre, words) = (Some(parse_point(longitude, latitude)?), rest);
                }
                ("BYRADIUS", [radius, unit, rest @ ..])
                    if has_keywords && is_circle != Some(false) =>
                {
                    self.read_circle(radius, unit)?;
                    words = rest;
                }
                ("BYBOX", [width, height, unit, rest @ ..])
                    if has_keywords && is_circle != Some(true) =>
                {
                    self.read_box(width, height, unit)?;
                    words = rest;
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(())
    }

    fn check(&self, form: SearchForm, command: &[u8]) -> Result<(), Fault> {
        let has_keywords = !matches!(form, SearchForm::Radius { .. });
        let missing = |choice: &str| {
            Err(format!("exactly one of {choice} can be specified for {}", shown(command)).into())
        };
        if self.destination.is_some() && self.has_details() {
            let store = if has_keywords { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            let details = "WITHDIST, WITHHASH and WITHCOORD options";
            Err(format!("{store} is not compatible with {details}").into())
        } else if has_keywords && self.centre.is_none() {
            missing("FROMMEMBER or FROMLONLAT")
        } else if has_keywords && self.area.is_none() {
            missing("BYRADIUS and BYBOX")
        } else if self.takes_any && self.count.is_none() {
            Err("the ANY argument requires COUNT argument".into())
        } else {
            Ok(())
        }
    }

    const fn has_details(&self) -> bool {
        self.with_distance || self.with_geohash || self.with_position
    }

    /// Members within the area, in the order of the reply.
    fn find(&self, sorted: &Elements<'_>) -> Vec<Hit> {
        let (Some(centre), Some(area)) = (self.centre, self.area) else { return Vec::new() };
        let rank = |bound: u64| {
            sorted.count_before(&|score, _| {
                if score < bound as f64 { Ordering::Less } else { Ordering::Greater }
            })
        };
        let enough = self.count.filter(|_| self.takes_any).unwrap_or(usize::MAX);
        let mut hits = Vec::new();
        for scores in area.score_ranges(centre) {
            let (mut next, end) = (rank(scores.start), rank(scores.end));
            while next < end && hits.len() < enough {
                sorted.members(next..end.min(next + STEP), &mut |member, score| {
                    if let Some(distance) = area.distance_within(centre, Point::from_score(score)) {
                        hits.push(Hit { member: Bytes::copy_from_slice(member), score, distance });
                    }
                });
                next += STEP;
            }
        }
        hits.truncate(enough);
        // `COUNT` alone means the nearest members.
        match self.is_ascending.or((self.count.is_some() && !self.takes_any).then_some(true)) {
            Some(true) => hits.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
            Some(false) => hits.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
            None => {}
        }
        hits.truncate(self.count.unwrap_or(usize::MAX));
        hits
    }

    fn reply(&self, Hit { member, score, distance }: Hit) -> Reply {
        if !self.has_details() {
            return Reply::Bytes(member);
        }
        let details = [
            Some(Reply::Bytes(member)),
            self.with_distance.then(|| distance_reply(distance / self.unit)),
            self.with_geohash.then(|| Reply::Number(score_to_geohash(score).cast_signed())),
            self.with_position.then(|| point_reply(Point::from_score(score))),
        ];
        Reply::List(details.into_iter().flatten().collect())
    }
}

pub(super) fn search(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (form, source) = match option(&words[0]).as_str() {
        "GEOSEARCH" => (SearchForm::Search, &words[1]),
        "GEOSEARCHSTORE" => (SearchForm::SearchStore, &words[2]),
        name => {
            let (is_by_member, may_store) = (name.contains("BYMEMBER"), !name.ends_with("_RO"));
            (SearchForm::Radius { is_by_member, may_store }, &words[1])
        }
    };
    let sorted = call.sorted(source)?;
    let query = Query::read(form, words, sorted.as_ref())?;
    let hits = sorted.map_or_else(Vec::new, |sorted| query.find(&sorted));
    let Some(destination) = query.destination else {
        return Ok(Reply::List(hits.into_iter().map(|hit| query.reply(hit)).collect()));
    };
    let count = hits.len();
    let scores = hits.into_iter().map(|Hit { member, score, distance }| {
        (if query.stores_distance { distance / query.unit } else { score }, member)
    });
    call.recreate(destination, split_changes(scores, |(_, member)| member.len(), Change::Scores));
    Ok(Reply::count(count))
}
