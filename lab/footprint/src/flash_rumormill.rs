//! A firmware that joins, broadcasts, lists members and leaves with Rumormill. It has no network stack.

#![no_std]
#![no_main]

mod board;

use core::hint::black_box;

use board::read_input;
use rumormill::{Node, Output, Params};

#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    let mut node = Node::new(read_input(), read_input(), Params::quick(), read_input());
    let mut buf = [0; 1_400];
    loop {
        let now = read_input();
        match read_input::<u8>() {
            0 => _ = black_box(node.handle_packet(now, read_input(), read_input())),
            1 => _ = black_box(node.handle_accept(now, read_input())),
            2 => _ = black_box(node.handle_stream(now, read_input(), read_input())),
            3 => node.handle_tick(now),
            4 => node.join(now, read_input()),
            5 => _ = black_box(node.broadcast(now, read_input(), read_input())),
            6 => node.members().for_each(|member| _ = black_box(member)),
            _ => node.leave(now),
        }
        while !matches!(black_box(node.poll_output(&mut buf)), Output::Timer(_)) {}
    }
}
