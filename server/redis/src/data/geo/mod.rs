//! `GEOADD` and the other commands on positions, which are stored as scores of a sorted set.

mod grid;
mod search;

use bytes::Bytes;

use super::call::{Call, DataHandler, Outcome};
use super::collection::Elements;
use super::ranges::parse_float;
use super::sorted;
use crate::reply::{Fault, Reply};
use crate::words::{SYNTAX, option};
use grid::Point;

pub(super) const HANDLERS: &[(&str, DataHandler)] = &[
    ("geoadd", DataHandler(geoadd)),
    ("geodist", DataHandler(geodist)),
    ("geohash", DataHandler(geohash)),
    ("geopos", DataHandler(geopos)),
    ("georadius", DataHandler(search::search)),
    ("georadius_ro", DataHandler(search::search)),
    ("georadiusbymember", DataHandler(search::search)),
    ("georadiusbymember_ro", DataHandler(search::search)),
    ("geosearch", DataHandler(search::search)),
    ("geosearchstore", DataHandler(search::search)),
];

fn parse_point(longitude: &[u8], latitude: &[u8]) -> Result<Point, Fault> {
    let (longitude, latitude) = (parse_float(longitude)?, parse_float(latitude)?);
    let invalid = || format!("invalid longitude,latitude pair {longitude:.6},{latitude:.6}").into();
    Some(Point { longitude, latitude }).filter(|point| point.is_valid()).ok_or_else(invalid)
}

/// Parses a unit of length. Returns the length in metres.
fn parse_unit(word: &Bytes) -> Result<f64, Fault> {
    match option(word).as_str() {
        "M" => Ok(1.0),
        "KM" => Ok(1_000.0),
        "FT" => Ok(0.3048),
        "MI" => Ok(1_609.34),
        _ => Err("unsupported unit provided. please use M, KM, FT, MI".into()),
    }
}

fn position(sorted: Option<&Elements<'_>>, member: &[u8]) -> Option<Point> {
    sorted?.score(member).map(Point::from_score)
}

fn distance_reply(distance: f64) -> Reply {
    Reply::text(format!("{distance:.4}"))
}

fn point_reply(point: Point) -> Reply {
    let coordinate = |degrees: f64| {
        let digits = format!("{degrees:.17}");
        Reply::Decimal(digits.trim_end_matches('0').trim_end_matches('.').to_owned())
    };
    Reply::List(vec![coordinate(point.longitude), coordinate(point.latitude)])
}

fn geoadd(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let is_option = |word: &String| matches!(word.as_str(), "NX" | "XX" | "CH");
    let options: Vec<String> = words[2..].iter().map(option).take_while(is_option).collect();
    let (head, positions) = words.split_at(2 + options.len());
    let (positions, rest) = positions.as_chunks::<3>();
    let has = |wanted: &str| options.iter().any(|option| option == wanted);
    if !rest.is_empty() || has("NX") && has("XX") {
        return Err(SYNTAX.into());
    }
    let mut zadd = head.to_vec();
    for [longitude, latitude, member] in positions {
        zadd.extend([parse_point(longitude, latitude)?.score().to_string().into(), member.clone()]);
    }
    sorted::zadd(call, &zadd)
}

fn geodist(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let unit = match &words[4..] {
        [] => 1.0,
        [unit] => parse_unit(unit)?,
        _ => return Err(SYNTAX.into()),
    };
    let sorted = call.sorted(&words[1])?;
    let ends = position(sorted.as_ref(), &words[2]).zip(position(sorted.as_ref(), &words[3]));
    Ok(ends.map_or(Reply::Nothing, |(from, to)| distance_reply(from.distance(to) / unit)))
}

fn geohash(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let sorted = call.sorted(&words[1])?;
    let points = words[2..].iter().map(|member| position(sorted.as_ref(), member));
    let reply = |point: Point| Reply::text(point.standard_geohash());
    Ok(Reply::List(points.map(|point| point.map_or(Reply::Nothing, reply)).collect()))
}

fn geopos(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let sorted = call.sorted(&words[1])?;
    let points = words[2..].iter().map(|member| position(sorted.as_ref(), member));
    Ok(Reply::List(points.map(|point| point.map_or(Reply::NoList, point_reply)).collect()))
}
