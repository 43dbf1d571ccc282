//! Parser for the original's topology files.

use core::net::{IpAddr, SocketAddr};

use super::address::{read_addr, read_ip};
use super::ini::{self, Entry, Section};
use super::{ConfigError, NodeFile, Problem, Seed, SeedAddr, advertise_of, http_ip, own_port};

const BIND_ADDR: &str = "bindAddr";
const ADVERTISE_ADDR: &str = "advertiseAddr";
const BIND_PORT: &str = "bindPort";
const MEMBERLIST_ADDR: &str = "memberlistAddr";
const MEMBERLIST_PORT: &str = "memberlistPort";
const NEIGHBORS: &str = "neighbors";
const HTTP_PORT: &str = "port";

/// All keys of a section, in the order of the original's files.
const KEYS: [&str; 7] =
    [BIND_ADDR, ADVERTISE_ADDR, BIND_PORT, MEMBERLIST_ADDR, MEMBERLIST_PORT, NEIGHBORS, HTTP_PORT];

pub(super) fn parse(text: &str, name: &str) -> Result<NodeFile, ConfigError> {
    let sections = ini::sections(text)?;
    let mut named = sections.iter().filter(|section| section.name == name);
    let Some(section) = named.next() else {
        return Err(Problem::no_such_node(name, sections.iter().map(|section| section.name)));
    };
    match named.next_back() {
        Some(twin) => Err(Problem::NodeTwice { name: name.to_owned() }.on_line(Some(twin.line))),
        None => section.read(),
    }
}

pub(super) fn parse_all(text: &str) -> Result<Vec<NodeFile>, ConfigError> {
    ini::sections(text)?.iter().map(Section::read).collect()
}

impl Section<'_> {
    fn read(&self) -> Result<NodeFile, ConfigError> {
        self.check_keys()?;
        let bind_ip = self.required(BIND_ADDR, self.ip(BIND_ADDR)?, "=IP")?;
        let bind_port = self.required(BIND_PORT, self.port(BIND_PORT)?, "=PORT")?;
        let bind = SocketAddr::new(bind_ip, bind_port);
        let advertise = match self.ip(ADVERTISE_ADDR)? {
            Some(ip) => Some(SocketAddr::new(ip, bind_port)),
            None => advertise_of(bind),
        };
        let http = self.port(HTTP_PORT)?.map(|port| SocketAddr::new(http_ip(bind_ip), port));
        Ok(NodeFile {
            wire_name: advertise.unwrap_or(bind).to_string(),
            advertise,
            http,
            seeds: self.seed()?.into_iter().collect(),
            neighbors: self.neighbors(own_port(bind))?,
            ..NodeFile::new(self.name, bind)
        })
    }

    fn check_keys(&self) -> Result<(), ConfigError> {
        for (position, Entry { key, line, .. }) in self.entries.iter().enumerate() {
            if !KEYS.iter().any(|known| known.eq_ignore_ascii_case(key)) {
                let (key, known) = ((*key).to_owned(), KEYS.join(", "));
                return Err(Problem::UnknownKey { key, known }.on_line(Some(*line)));
            }
            if self
                .entries
                .iter()
                .take(position)
                .any(|earlier| earlier.key.eq_ignore_ascii_case(key))
            {
                let reason = format!("`{key}` stands twice in [{}]: keep one of them", self.name);
                return Err(Problem::MalformedIni { reason }.on_line(Some(*line)));
            }
        }
        Ok(())
    }

    /// Entry of a key. `None` if the key is missing or empty.
    fn entry(&self, key: &str) -> Option<&Entry<'_>> {
        let is_set =
            |entry: &&Entry<'_>| entry.key.eq_ignore_ascii_case(key) && !entry.value.is_empty();
        self.entries.iter().find(is_set)
    }

    fn required<T>(
        &self,
        key: &'static str,
        value: Option<T>,
        example: &'static str,
    ) -> Result<T, ConfigError> {
        let missing = || Problem::MissingKey { name: self.name.to_owned(), key, example };
        value.ok_or_else(|| missing().on_line(Some(self.line)))
    }

    fn ip(&self, key: &'static str) -> Result<Option<IpAddr>, ConfigError> {
        let parse = |entry: &Entry<'_>| {
            let problem = || Problem::BadIp { key, given: entry.value.to_owned() };
            read_ip(entry.value).ok_or_else(|| problem().on_line(Some(entry.line)))
        };
        self.entry(key).map(parse).transpose()
    }

    fn port(&self, key: &'static str) -> Result<Option<u16>, ConfigError> {
        let parse = |entry: &Entry<'_>| match entry.value.parse() {
            Ok(port) if port != 0 => Ok(port),
            _ => {
                let given = entry.value.to_owned();
                Err(Problem::BadPort { key, given }.on_line(Some(entry.line)))
            }
        };
        self.entry(key).map(parse).transpose()
    }

    fn seed(&self) -> Result<Option<Seed>, ConfigError> {
        let Some(entry) = self.entry(MEMBERLIST_ADDR) else { return Ok(None) };
        let port = self.required(MEMBERLIST_PORT, self.port(MEMBERLIST_PORT)?, "=PORT")?;
        let host = read_ip(entry.value).map_or_else(|| entry.value.to_owned(), |ip| ip.to_string());
        let problem = || {
            let given = format!("{}:{port}", entry.value);
            Problem::BadSeed { key: MEMBERLIST_ADDR, given }.on_line(Some(entry.line))
        };
        SeedAddr::from_parts(&host, port).map(|seed| Some(seed.into())).ok_or_else(problem)
    }

    fn neighbors(&self, port: u16) -> Result<Vec<SocketAddr>, ConfigError> {
        let Some(entry) = self.entry(NEIGHBORS) else { return Ok(Vec::new()) };
        let parse = |given: &str| {
            let problem = |_| Problem::BadAddress { key: NEIGHBORS, given: given.to_owned() };
            read_addr(given, port).map_err(|fix| problem(fix).on_line(Some(entry.line)))
        };
        let items = entry.value.split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(parse).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Format, parse as parse_config};
    use super::*;

    /// The shapes found in the original's repository: with and without advertiseAddr, with spaces
    /// around `=`, without a seed, without neighbours, with trailing blanks and comments.
    const ORIGINAL: &str = "\
;ring topology
[Node1]
bindAddr=0.0.0.0
advertiseAddr=10.0.0.1
bindPort=30000
memberlistAddr=10.0.0.1
memberlistPort=30000
neighbors=\"10.0.0.2:30000,10.0.0.3:30000\"
port=30500

; [commented]
; bindAddr=10.0.0.9

[Node2]
bindAddr = 10.0.0.2
bindPort = 30000
memberlistAddr = 10.0.0.1
memberlistPort = 30000
neighbors = \"10.0.0.3:30000, 10.0.0.1:30000,10.0.0.3:30000\"
port=30050 \t

[firstNode]
bindAddr=127.0.0.1
bindPort=35001
memberlistAddr=
memberlistPort=35001
port=10001";

    #[test]
    fn newer_files_advertise_another_address_than_they_bind() {
        let node = parse(ORIGINAL, "Node1").unwrap();
        assert_eq!(node.bind, address("0.0.0.0:30000"));
        assert_eq!(node.advertise, Some(address("10.0.0.1:30000")));
        assert_eq!(node.http, Some(address("127.0.0.1:30500")));
        assert_eq!(node.neighbors, [address("10.0.0.2:30000"), address("10.0.0.3:30000")]);
    }

    #[test]
    fn older_files_advertise_what_they_bind() {
        let node = parse(ORIGINAL, "Node2").unwrap();
        assert_eq!(node.bind, address("10.0.0.2:30000"));
        assert_eq!(node.advertise, Some(node.bind));
        assert_eq!(node.http, Some(address("127.0.0.1:30050")));
        assert_eq!(node.seeds, ["10.0.0.1:30000".parse().unwrap()]);
    }

    #[test]
    fn a_node_that_is_its_own_seed_has_none() {
        assert_eq!(parse(ORIGINAL, "Node1").unwrap().seeds, []);
    }

    #[test]
    fn an_empty_seed_is_none_and_neighbours_may_be_absent() {
        let node = parse(ORIGINAL, "firstNode").unwrap();
        assert_eq!(node.seeds, []);
        assert_eq!(node.neighbors, []);
    }

    #[test]
    fn of_equal_neighbours_the_first_is_kept() {
        let node = parse(ORIGINAL, "Node2").unwrap();
        assert_eq!(node.neighbors, [address("10.0.0.3:30000"), address("10.0.0.1:30000")]);
    }

    #[test]
    fn binding_every_address_leaves_the_advertised_one_open() {
        let node = parse("[N]\nbindAddr=0.0.0.0\nbindPort=1\n", "N").unwrap();
        assert_eq!(node.advertise, None);
    }

    #[test]
    fn ipv6_addresses_work_with_brackets_among_neighbours() {
        let text = "[N]\nbindAddr=::\nadvertiseAddr=2001:db8::1\nbindPort=7\nport=8\n\
                    memberlistAddr=2001:db8::2\nmemberlistPort=7\n\
                    neighbors=\"[2001:db8::2]:7,[2001:db8::3]:7\"\n";
        let node = parse(text, "N").unwrap();
        assert_eq!(node.advertise, Some(address("[2001:db8::1]:7")));
        assert_eq!(node.http, Some(address("[::1]:8")));
        assert_eq!(node.seeds, ["[2001:db8::2]:7".parse().unwrap()]);
        assert_eq!(node.neighbors, [address("[2001:db8::2]:7"), address("[2001:db8::3]:7")]);
    }

    #[test]
    fn a_seed_may_be_a_name() {
        let text = "[N]\nbindAddr=::1\nbindPort=7\nmemberlistAddr=db1\nmemberlistPort=8\n";
        assert_eq!(parse(text, "N").unwrap().seeds, ["db1:8".parse().unwrap()]);
    }

    #[test]
    fn windows_line_ends_are_accepted() {
        let node = parse(&ORIGINAL.replace('\n', "\r\n"), "Node2").unwrap();
        assert_eq!(node, parse(ORIGINAL, "Node2").unwrap());
    }

    #[test]
    fn values_are_read_as_the_original_reads_them() {
        let text = "[N] ; the second\nBINDADDR=127.0.0.1 ; mine\nbindPort='7'\nport=8#http\n\
                    neighbors=\"10.0.0.2, [10.0.0.3]:8,\" # without a port: our own\n";
        let node = parse(text, "N").unwrap();
        assert_eq!((node.bind, node.http), (address("127.0.0.1:7"), Some(address("127.0.0.1:8"))));
        assert_eq!(node.neighbors, [address("10.0.0.2:7"), address("10.0.0.3:8")]);
    }

    #[test]
    fn a_mistake_in_another_section_does_not_matter() {
        let text = format!("{ORIGINAL}\n[bad]\nbindAddr=None\nsize=3\n");
        assert!(parse(&text, "Node2").is_ok());
    }

    #[test]
    fn every_mistake_is_one_line_with_its_place_and_fix() {
        let cases = [
            ("[N]\nbindPort=1", "line 1: [N] lacks `bindAddr`: add bindAddr=IP"),
            ("[N]\nbindAddr=::1\nbindPort=", "line 1: [N] lacks `bindPort`: add bindPort=PORT"),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nmemberlistAddr=db1",
                "line 1: [N] lacks `memberlistPort`: add memberlistPort=PORT",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=65536",
                "line 3: `bindPort` is `65536`: write a port from 1 to 65535",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nport=http",
                "line 4: `port` is `http`: write a port from 1 to 65535",
            ),
            (
                "[M]\nbindAddr=::1\n[N]\nbindAddr=None\nbindPort=1",
                "line 4: `bindAddr` is `None`: \
                 write an IP address without a port, such as 10.0.0.1 or ::1",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nneighbors=\"db1:1\"",
                "line 4: `neighbors` has `db1:1`: \
                 write ip:port, such as 10.0.0.1:30000 or [::1]:30000",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nmemberlistAddr=127.000.000.010\nmemberlistPort=1",
                "line 4: `memberlistAddr` has `127.000.000.010:1`: \
                 write 127.0.0.10, without zeros in front of its numbers",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nmemberlistAddr=a b\nmemberlistPort=1",
                "line 4: `memberlistAddr` has `a b:1`: \
                 give only one address, or use commas instead of blanks where a list is allowed",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nneighbours=\"\"",
                "line 4: `neighbours` is not a key: use bindAddr, advertiseAddr, bindPort, \
                 memberlistAddr, memberlistPort, neighbors, port",
            ),
            (
                "[N]\nbindAddr=::1\nbindPort=1\nbindPort=2",
                "line 4: not an INI file: `bindPort` stands twice in [N]: keep one of them",
            ),
            (
                "[N]\nbindAddr=::1\n\n[N]\nbindPort=1",
                "line 4: the section [N] stands here twice: keep one of them",
            ),
            ("[M]\nbindAddr=::1", "no node `N` here: choose M"),
        ];
        for (text, message) in cases {
            assert_eq!(parse_config(text, Format::Ini, "N").unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn invalid_ini_is_refused_in_one_line() {
        let cases = [
            (
                "[N]\nbindAddr ::1\nbindPort 1\nport=3",
                "line 3: not an INI file: `bindPort 1` is not key=value: \
                 add the `=`, or a `;` before it",
            ),
            (
                "bindAddr=::1\n[N]",
                "line 1: not an INI file: `bindAddr` stands before the first section: \
                 put a [name] above",
            ),
            (
                "[N\nbindAddr=::1\nneighbors=[]",
                "line 1: not an INI file: `[N` lacks its closing bracket",
            ),
            (
                "[N]\nneighbors=\"10.0.0.1:1\n[M]\nneighbors=\"10.0.0.1:1\"",
                "line 2: not an INI file: `neighbors` has a quote that does not end on this line: \
                 close it",
            ),
        ];
        for (text, message) in cases {
            assert_eq!(parse_config(text, Format::Ini, "N").unwrap_err().to_string(), message);
        }
    }

    fn parse(text: &str, name: &str) -> Result<NodeFile, ConfigError> {
        parse_config(text, Format::Ini, name)
    }

    fn address(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }
}
