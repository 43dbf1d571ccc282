//! Query parameters with a meaning that is specific to cells.

use kv_common::http_error::HttpError;
use kv_common::query::QueryParams;

use crate::cell::request::Freshness;
use crate::command::{SessionId, Ticket};

/// Parameter that names the datacentre of any request.
pub(super) const DATACENTER: &str = "dc";
/// Parameters of Consul Enterprise. Only the value `default` is accepted: ignoring another value would mix the keys of
/// different tenants.
const TENANCY: [&str; 3] = ["ns", "namespace", "partition"];
/// Parameters of a read. They affect when the response is sent, but not its content.
pub(super) const READ_PARAMS: &[&str] = &["index", "wait", "stale", "consistent"];

/// Parses a query with the parameters `known`, and ignores the rest.
pub(super) fn parse(query: Option<&str>, known: &[&'static str]) -> Result<QueryParams, HttpError> {
    let tenancy = QueryParams::pick(query, &TENANCY);
    for (name, value) in tenancy.without(&[]) {
        if !matches!(&value[..], b"" | b"default") {
            let why =
                format!("?{name} can only be `default`: a cell has no namespaces or partitions");
            return Err(HttpError::bad_request(why));
        }
    }
    Ok(QueryParams::read_consul(query, known))
}

/// Reads a parameter that is a session's ID.
pub(super) fn session(
    params: &QueryParams,
    name: &'static str,
) -> Result<Option<SessionId>, HttpError> {
    params.text(name)?.as_deref().map(parse_session_id).transpose()
}

/// Parses the ID of a session.
pub(super) fn parse_session_id(text: &str) -> Result<SessionId, HttpError> {
    text.parse().map_err(|_| {
        HttpError::bad_request(format!(
            "{text:?} is not a session ID: /v1/session/create returns one"
        ))
    })
}

/// Reads the consistency mode. As in Consul, the values of `stale` and `consistent` do not matter.
pub(super) fn freshness(params: &QueryParams) -> Result<Freshness, HttpError> {
    match (params.has("stale"), params.has("consistent")) {
        (true, true) => Err(HttpError::bad_request("?stale and ?consistent exclude each other")),
        (true, false) => Ok(Freshness::Local),
        (false, _) => Ok(Freshness::Agreed),
    }
}

/// Reads `ticket=CLIENT,NUMBER` or `ticket=CLIENT,NUMBER,DONE`. Without `DONE`, the client acknowledges the responses to
/// all its earlier requests.
pub(super) fn ticket(params: &QueryParams) -> Result<Option<Ticket>, HttpError> {
    let Some(text) = params.text("ticket")? else { return Ok(None) };
    let mut parts = text.split(',');
    let client = parts.next().and_then(|client| client.parse::<SessionId>().ok());
    let number = parts.next().and_then(|number| number.parse::<u64>().ok());
    let done = match (parts.next(), number) {
        (Some(done), _) => done.parse().ok(),
        (None, number) => number.and_then(|number| number.checked_sub(1)),
    };
    let ticket = client.zip(number).zip(done).filter(|_| parts.next().is_none());
    let ticket = ticket.filter(|((_, number), done)| done < number);
    let ((client, number), done) = ticket.ok_or_else(|| {
        HttpError::bad_request(
            "?ticket is UUID,NUMBER: a session or any UUID of your own, and a request number that counts up from 1",
        )
    })?;
    Ok(Some(Ticket { asker: client.0, number, done }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_namespace_is_accepted() {
        assert!(parse(Some("ns=mine"), &[]).unwrap_err().text.contains("only be `default`"));
        assert_eq!(parse(Some("ns=default&partition="), &[]), Ok(QueryParams::default()));
    }

    #[test]
    fn stale_and_consistent_exclude_each_other() {
        let both = parse(Some("stale&consistent"), READ_PARAMS).unwrap();
        assert!(freshness(&both).unwrap_err().text.contains("exclude"));
    }

    #[test]
    fn a_ticket_names_its_client_and_the_acknowledged_responses() {
        let id = "00000000-0000-0000-0000-00000000000a";
        let read =
            |rest: &str| ticket(&parse(Some(&format!("ticket={id}{rest}")), &["ticket"]).unwrap());
        assert_eq!(read(",7"), Ok(Some(Ticket { asker: 10, number: 7, done: 6 })));
        assert_eq!(read(",7,3"), Ok(Some(Ticket { asker: 10, number: 7, done: 3 })));
        for invalid in ["", ",", ",x", ",0", ",7,7", ",7,3,1", ",-1"] {
            assert!(read(invalid).unwrap_err().text.contains("UUID,NUMBER"), "{invalid}");
        }
    }
}
