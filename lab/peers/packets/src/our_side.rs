//! Rumormill.

use std::hint::black_box;
use std::net::SocketAddr;
use std::time::Duration;

use crate::crowd::{self, Crowd};
use crate::sealing::Sealing;
use crate::{Side, Work, count_allocations, heap_per_member, time};

pub struct OurSide {
    crowd: Crowd,
    size: usize,
    /// From members all over the table, each at its address.
    pings: Vec<(SocketAddr, Vec<u8>)>,
    known: Vec<(SocketAddr, Vec<u8>)>,
}

impl OurSide {
    pub fn new(size: usize, sealing: Sealing) -> Self {
        let ping = |sender| (crowd::addr(sender), sealing.datagram(crowd::ping_from(sender)));
        let pings = crowd::known_members(size).into_iter().map(ping).collect();
        let known = vec![(crowd::addr(1), sealing.datagram(crowd::known_updates(size)))];
        let mut crowd = Crowd::new(size, b"");
        *crowd.node.keyring_mut() = sealing.ring();
        Self { crowd, size, pings, known }
    }
}

impl Side for OurSide {
    fn run(&mut self, work: Work, packets: u32) -> Duration {
        let (list, answers) = match work {
            Work::Ping => (&self.pings, 1),
            Work::Known => (&self.known, 0),
        };
        time(|| {
            for (from, packet) in list.iter().cycle().take(packets as usize) {
                assert_eq!(self.crowd.receive_from(*from, black_box(packet)), answers);
            }
        })
    }

    fn allocations(&mut self, work: Work, packets: u32) -> f64 {
        count_allocations(packets, || {
            self.run(work, packets);
        })
    }

    fn bytes_per_member(&mut self) -> f64 {
        let size = self.size;
        heap_per_member(size, Crowd::alone, |crowd| crowd.meet(size, b""))
            - crowd::name(0).len() as f64
    }
}
