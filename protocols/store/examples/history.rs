//! Measures what past writers cost a cluster of 50 replicas after 15 quiet minutes of virtual time.
//!
//! Usage: `history STARTS KEYS`. Each start is a new writer that overwrites one key. The program measures twice: with
//! one more key for each live member, and with `KEYS` more keys. These keys have values of 100 bytes. The program needs
//! Linux, where it reads its processor time from `/proc`.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "this is a measurement")]

use std::ops::Range;

use kv_store::{Limits, Now, Origin, Replica, SetOptions, Store};

#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

const MEMBERS: u8 = 50;

struct Cluster {
    replicas: Vec<Replica>,
    now: Now,
}

fn new_store(name: &[u8]) -> Store {
    Store::new(Origin { name: name.into(), generation: 1 }, Limits::default(), [1; 16])
}

fn processor_micros() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    text.split(' ').next().unwrap().parse::<u64>().unwrap() / 1_000
}

impl Cluster {
    fn meet(&mut self, member: u8) {
        let others: Vec<u8> = (0..MEMBERS).filter(|&other| other != member).collect();
        let replica = &mut self.replicas[usize::from(member)];
        replica.set_members(self.now, []);
        replica.set_members(self.now, others.chunks(1));
    }

    /// Delivers messages until all replicas are idle, and returns the number of bytes.
    fn deliver(&mut self) -> usize {
        let mut bytes = 0;
        loop {
            for replica in &mut self.replicas {
                while replica.wake_at() <= self.now.steady_ms {
                    replica.tick(self.now);
                }
            }
            let messages: Vec<_> = self.replicas.iter_mut().filter_map(Replica::poll).collect();
            if messages.is_empty() {
                return bytes;
            }
            for sent in messages {
                bytes += sent.message.len();
                self.replicas[usize::from(sent.to[0])].receive(self.now, &sent.message).unwrap();
            }
        }
    }

    fn run(&mut self, steps: u64, step_ms: u64) {
        for _ in 0..steps {
            self.now.wall_ms += step_ms;
            self.now.steady_ms += step_ms;
            self.deliver();
        }
    }

    fn start_writer(&mut self, number: u32) {
        self.now.wall_ms += 1;
        self.now.steady_ms += 1;
        let mut writer = new_store(format!("pod-{number}").as_bytes());
        let value = number.to_be_bytes();
        writer.set(self.now, b"key", &value, SetOptions::default()).unwrap();
        let news = writer.news(0, 1_000).remove(0);
        for replica in &mut self.replicas {
            replica.receive(self.now, &news).unwrap();
            assert_eq!(replica.store().get(b"key").unwrap(), value[..]);
        }
    }

    fn write_keys(&mut self, keys: Range<u32>) {
        for key in keys {
            let store = self.replicas[key as usize % usize::from(MEMBERS)].store_mut();
            store.set(self.now, &key.to_be_bytes(), &[0; 100], SetOptions::default()).unwrap();
        }
    }

    /// Waits for 15 quiet minutes, and prints the costs of one member.
    fn measure(&mut self) {
        self.run(900, 1_000);
        let before = processor_micros();
        self.run(300, 1_000);
        let idle = (processor_micros() - before) / 300 / u64::from(MEMBERS);
        self.meet(1);
        let meeting = self.deliver() / usize::from(MEMBERS - 1);
        let digest = self.replicas[0].store().digest();
        assert!(self.replicas.iter().all(|replica| replica.store().digest() == digest));
        let _profiler = dhat::Profiler::builder().testing().build();
        let copy = self.replicas[1].store().clone();
        let memory = dhat::HeapStats::get().curr_bytes;
        println!(
            "{} keys, {} retired writers: idle {idle} µs/s per member, meeting {meeting} B, store {memory} B",
            copy.len(),
            copy.retired_writers()
        );
    }
}

fn main() {
    let argument = |index| -> u32 {
        std::env::args().nth(index).expect("usage: history STARTS KEYS").parse().unwrap()
    };
    let starts = argument(1);
    let keys = argument(2);
    let replicas = (0..MEMBERS).map(|member| Replica::new(new_store(&[member]), [member; 16]));
    let mut cluster = Cluster {
        replicas: replicas.collect(),
        now: Now { wall_ms: 1_700_000_000_000, steady_ms: 0 },
    };
    cluster.write_keys(0..MEMBERS.into());
    (0..MEMBERS).for_each(|member| cluster.meet(member));
    cluster.run(20, 1_000);
    for number in 1..=starts {
        cluster.start_writer(number);
        // The writers come in deployments of 5 000, five minutes apart.
        if number % 5_000 == 0 {
            cluster.run(5, 60_000);
        }
    }
    cluster.measure();
    cluster.write_keys(MEMBERS.into()..keys);
    cluster.measure();
}
