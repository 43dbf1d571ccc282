//! Selection of keyspace notifications, in the letters of `notify-keyspace-events`.

use bytes::Bytes;

use crate::reply::Fault;

/// Letters of all classes of events that `A` stands for, in Redis' order.
const CLASSES: &str = "g$lshzxet";
/// Further letters: events by key, keys by event, new keys, and two that have no effect here: key misses, and modules.
const OTHERS: &str = "KEnmd";

/// Selection of keyspace notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventFilter(String);

/// All notifications, except of new keys.
impl Default for EventFilter {
    fn default() -> Self {
        Self("AKE".to_owned())
    }
}

impl EventFilter {
    /// Parses the value of `notify-keyspace-events`.
    ///
    /// # Errors
    ///
    /// There is an unknown letter.
    pub fn read(word: &Bytes) -> Result<Self, Fault> {
        let word = String::from_utf8_lossy(word).replace('A', CLASSES);
        if !word.chars().all(|letter| CLASSES.contains(letter) || OTHERS.contains(letter)) {
            return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".into());
        }
        let some = |all: &str| all.chars().filter(|&letter| word.contains(letter)).collect();
        let (classes, others): (String, String) = (some(CLASSES), some(OTHERS));
        Ok(Self(classes.replace(CLASSES, "A") + &others))
    }

    /// Value of `notify-keyspace-events`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether a message to a channel is selected. Messages to ordinary channels always are.
    pub(super) fn has(&self, channel: &[u8], message: &[u8]) -> bool {
        let is_about = |what: &[u8]| channel.starts_with(what);
        let (letter, event) = if is_about(b"__keyspace@") {
            ('K', message)
        } else if is_about(b"__keyevent@") {
            ('E', channel.rsplit(|&byte| byte == b':').next().unwrap_or_default())
        } else {
            return true;
        };
        let class = class_of(event);
        self.0.contains(letter) && (self.0.contains(class) || class != 'n' && self.0.contains('A'))
    }
}

fn class_of(event: &[u8]) -> char {
    match event {
        b"expired" => 'x',
        b"evicted" => 'e',
        b"append" | b"incrby" | b"incrbyfloat" | b"set" | b"setbit" | b"setrange" => '$',
        b"copy_to" | b"del" | b"expire" | b"move_from" | b"move_to" | b"persist"
        | b"rename_from" | b"rename_to" | b"restore" => 'g',
        // The other events begin with the letter of the class.
        [b'l' | b'r', ..] | b"sortstore" => 'l',
        [b'x', ..] => 't',
        _ => event.first().map_or('g', |&first| char::from(first)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_select_their_events() {
        let filter = |letters: &str| EventFilter::read(&Bytes::copy_from_slice(letters.as_bytes()));
        for (letters, shown) in [("KEg", "gKE"), ("EA", "AE"), ("Kg$lshzxet", "AK"), ("", "")] {
            assert_eq!(filter(letters).unwrap().as_str(), shown);
        }
        assert!(filter("KEy").is_err());
        for (event, letter) in [("rpush", "l"), ("xadd", "t"), ("expired", "x"), ("hset", "h")] {
            let channel = format!("__keyevent@0__:{event}");
            let has = |letters: &str| filter(letters).unwrap().has(channel.as_bytes(), b"a:b");
            assert!(has(&format!("E{letter}")) && has("EA") && !has("KA") && !has("Eg"), "{event}");
        }
        assert!(filter("Ks").unwrap().has(b"__keyspace@0__:a:b", b"sadd"));
        assert!(filter("").unwrap().has(b"news", b"hello"));
        let selects_new = |letters: &str| filter(letters).unwrap().has(b"__keyspace@0__:a", b"new");
        assert!(selects_new("Kn") && !selects_new("KEA"));
    }
}
