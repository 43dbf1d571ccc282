//! `PUBLISH` and `SPUBLISH`. Servers deliver the messages when applying the writes.

use bytes::Bytes;

use super::call::{Call, DataHandler, Outcome};
use super::write::Write;
use crate::reply::Reply;
use crate::topics::commands::published;

pub(super) const HANDLERS: &[(&str, DataHandler)] =
    &[("publish", DataHandler(publish)), ("spublish", DataHandler(publish))];

fn publish(call: &mut Call<'_>, words: &[Bytes]) -> Outcome {
    let (kind, channel, message) = published(words);
    call.write(Write::Publish { kind, channel: channel.clone(), message: message.clone() });
    let count = call.audience().map_or(0, |audience| audience.count(kind, channel));
    Ok(Reply::count(count))
}
