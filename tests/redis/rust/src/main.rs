//! redis-rs on a node. usage: redis-walk PORT PASSWORD

use std::collections::BTreeSet;

use redis::{Client, Commands as _, RedisResult};

fn main() -> RedisResult<()> {
    let words: Vec<String> = std::env::args().collect();
    let (port, password) = (&words[1], &words[2]);
    for protocol in ["resp2", "resp3"] {
        let url = |secret| format!("redis://:{secret}@127.0.0.1:{port}/?protocol={protocol}");
        let client = Client::open(url(password))?;
        let mut store = client.get_connection()?;

        let () = store.set_ex("rs", "value", 100)?;
        assert_eq!(store.get::<_, String>("rs")?, "value");
        assert!((1..=100).contains(&store.ttl::<_, i64>("rs")?));
        assert_eq!(store.get::<_, Option<String>>("rs-nothing")?, None);

        for is_atomic in [false, true] {
            let mut pipeline = redis::pipe();
            if is_atomic {
                pipeline.atomic();
            }
            pipeline.del("rs-count").ignore().incr("rs-count", 1).incr("rs-count", 41);
            assert_eq!(pipeline.query::<(i64, i64)>(&mut store)?, (1, 42));
        }

        let names: BTreeSet<String> = (0..100).map(|number| format!("rs-scan-{number}")).collect();
        let pairs: Vec<(&String, &str)> = names.iter().map(|name| (name, "x")).collect();
        let () = store.mset(&pairs)?;
        let found: RedisResult<BTreeSet<String>> = store.scan_match("rs-scan-*")?.collect();
        assert_eq!(found?, names);
        assert_eq!(store.del::<_, usize>(&names)?, 100);

        let mut listening = client.get_connection()?;
        let mut listener = listening.as_pubsub();
        listener.subscribe("rs-news")?;
        assert_eq!(store.publish::<_, _, usize>("rs-news", "hello")?, 1);
        assert_eq!(listener.get_message()?.get_payload::<String>()?, "hello");

        let stranger = Client::open(url(&"wrong".to_owned()))?.get_connection();
        assert!(stranger.is_err(), "a wrong password was taken");
    }
    Ok(())
}
