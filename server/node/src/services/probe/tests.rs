//! Checks against servers on loopback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, channel};

use serde_json::{Value, json};

use super::super::definition::read_check;
use super::*;

fn probe(mut check: Value) -> Probe {
    check["name"] = json!("check");
    read_check(check).unwrap().1.probe().unwrap()
}

/// Starts a server that gives these responses in turn, and never closes a connection first. Returns its address, and the
/// heads of the requests.
fn serve(responses: Vec<String>) -> (SocketAddr, Receiver<String>) {
    let (listener, (heads, received)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for response in responses {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).unwrap() > 0 {}
            let _ = heads.send(head);
            stream.get_mut().write_all(response.as_bytes()).unwrap();
            std::thread::spawn(move || stream.read_to_end(&mut Vec::new()));
        }
    });
    (addr, received)
}

fn response(status: u16, location: &str) -> String {
    format!("HTTP/1.1 {status} Some Words\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

#[tokio::test]
async fn requests_have_consuls_headers_and_outputs_no_password() {
    let (addr, heads) = serve(vec![response(429, "")]);
    let (health, output) =
        probe(json!({"http": format!("http://ada:s3cret@{addr}?a")})).run().await;
    assert_eq!(
        (health, &*output),
        (Health::Warning, &*format!("GET http://{addr}: 429 Too Many Requests "))
    );
    let head = heads.recv().unwrap();
    for line in [
        "GET /?a HTTP/1.1",
        &format!("Host: {addr}"),
        "Authorization: Basic YWRhOnMzY3JldA==",
        "User-Agent: Consul Health Check",
        "Accept: text/plain, text/*, */*",
    ] {
        assert!(head.lines().any(|it| it == line), "{line} in {head}");
    }
}

#[tokio::test]
async fn redirects_are_followed_and_secrets_stay_at_their_host() {
    let (other, other_heads) = serve(vec![response(200, "")]);
    let elsewhere = format!("http://localhost:{}/last", other.port());
    let (addr, heads) = serve(vec![response(307, "second"), response(302, &elsewhere)]);
    let header = json!({"Authorization": "s3cret", "User-Agent": "mine"});
    let check =
        json!({"http": format!("http://{addr}/a/first"), "method": "POST", "header": header});
    assert_eq!(probe(check).run().await.0, Health::Passing);
    let (second, last) = (heads.iter().nth(1).unwrap(), other_heads.recv().unwrap());
    assert!(second.starts_with("POST /a/second ") && second.contains("s3cret"), "{second}");
    assert!(
        last.starts_with("GET /last ") && last.contains("mine") && !last.contains("s3cret"),
        "{last}"
    );

    let (addr, _heads) = serve(vec![response(301, "/"); 11]);
    let url = format!("http://{addr}/");
    let (health, output) = probe(json!({"http": url})).run().await;
    assert_eq!((health, output.contains("10 redirects")), (Health::Critical, true), "{output}");
    let (health, output) = probe(json!({"http": url, "disable_redirects": true})).run().await;
    assert_eq!((health, output.contains(": 301")), (Health::Critical, true), "{output}");
}

#[tokio::test]
async fn no_output_has_the_secrets_that_a_server_repeats() {
    let page = "no page /a?key=s3c&amp;k=s3cret%2B1, key s3cret+1, token s3cret-2, password s3cret-3, json";
    let echo = format!("HTTP/1.1 404 Not Found\r\nContent-Length: {}\r\n\r\n{page}", page.len());
    let broken = ["ftp://host/?key=s3c", "/b?key=s3c"].map(|location| response(302, location));
    let (addr, _heads) = serve([&[echo][..], &broken, &["no HTTP\r\n".to_owned()]].concat());
    let url = format!("http://ada:s3cret-3@{addr}/a?key=s3c&k=s3cret%2B1&format=json");
    let probe = probe(json!({"http": url, "header": {"X-Token": "Bearer s3cret-2"}}));
    for expected in
        ["no page /a?…&amp;…, key …, token …, password …, json", "redirects, but", "invalid HTTP"]
    {
        let (_, output) = probe.run().await;
        assert!(output.contains(expected) && !output.contains("s3c"), "{output}");
    }
}

#[tokio::test]
async fn no_output_has_a_secret_that_a_server_has_escaped_or_has_read_from_a_form() {
    let page = r"Secret0123%252Bx Secret0123\/x password=Secret4567";
    let (addr, _heads) =
        serve(vec![format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{page}", page.len())]);
    let url = format!("http://{addr}/?key=Secret0123%2Bx");
    let check = json!({"http": url, "method": "POST", "body": "password=Secret4567"});
    let (health, output) = probe(check).run().await;
    assert!(health == Health::Passing && !output.contains("Secret"), "{output}");
}

#[tokio::test]
async fn strict_servers_get_a_length_and_may_send_unusual_headers() {
    let cookies = "Set-Cookie: a=b\r\n".repeat(200);
    let unusual =
        format!("HTTP/1.1 200 OK\r\nA: b\r\n c\r\nD : e\r\n{cookies}Content-Length: 0\r\n\r\n");
    let (addr, heads) = serve(vec![response(303, "/"), unusual]);
    let header = json!({"Content-Length": "7", "kv-demo-operator": "1"});
    let check = json!({"http": format!("http://{addr}/"), "method": "POST", "header": header});
    let (health, output) = probe(check).run().await;
    assert_eq!(health, Health::Passing, "{output}");
    let (post, get) = (heads.recv().unwrap(), heads.recv().unwrap());
    assert!(post.contains("Content-Length: 0\r\n") && !post.contains("Operator"), "{post}");
    assert!(!get.contains("Content-Length"), "{get}");
}

#[tokio::test]
async fn a_body_without_end_is_no_failure() {
    let (addr, _heads) = serve(vec!["HTTP/1.1 200 OK\r\n\r\nso far".to_owned()]);
    let (health, output) =
        probe(json!({"http": format!("http://{addr}/"), "timeout": "1m"})).run().await;
    assert_eq!(health, Health::Passing, "{output}");
}

#[test]
fn health_changes_after_enough_equal_results() {
    use Health::{Critical, Passing, Warning};
    let limits = json!({"tcp": "a:1", "success_before_passing": 2, "failures_before_warning": 2, "failures_before_critical": 3});
    let (probe, mut streak) = (probe(limits), ResultStreak::default());
    let results = [Passing, Warning, Critical, Critical, Critical, Passing, Critical];
    let expected = [None, Some(Warning), None, Some(Warning), Some(Critical), None, None];
    assert_eq!(results.map(|result| streak.count(result, &probe)), expected);
}

#[cfg(unix)]
#[tokio::test]
async fn long_outputs_of_commands_are_cut() {
    let words = ["sh", "-c", "yes | head -c 1000000; echo bad >&2; exit 1"].map(str::to_owned);
    let (health, output) = run_command(&words).await.unwrap();
    assert_eq!((health, output.len()), (Health::Warning, OUTPUT_LEN_MAX + 4));
    assert!(output.starts_with("y\n") && output.ends_with("bad\n"));
}
