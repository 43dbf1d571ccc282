//! Start and main loop of a chat member.

use std::io::{self, IsTerminal as _};
use std::net::SocketAddr;
use std::time::Duration;

use kv_config::resolve::{LookupResult, Resolver, host_names};
use kv_config::settings::Settings;
use kv_config::{Seed, greeting};
use kv_terminal::signals;
use rumormill::{Channel, Member, NodeName};
use rumormill_group::MachineDriver;
use rumormill_group::multicast::{self, Multicast, Order};
use rumormill_mio::{Handle, NodeKey, NodeOptions, Runtime, entropy};

pub(crate) use crate::chat::error::ChatError;
use crate::chat::lines::{Input, LinePrinter};
use crate::chat::link_faults::{FaultyMulticast, LinkFaults};
use crate::chat::member::{Chat, ChatMember, Command, MemberOptions};
use crate::chat::prompt::{self, print_notice};
use crate::chat::tags::Tags;

/// Channel number of chats.
const CHANNEL: Channel = Channel(4);
/// Exit code after an interrupt.
pub(crate) const EXIT_INTERRUPTED: i32 = 130;

/// Options of a chat member.
#[derive(Clone, Debug)]
pub(crate) struct ChatSetup {
    /// Group name. Members of the same group receive each other's lines.
    pub(crate) group: String,
    /// Delivery order. Must be the same for all members of a group.
    pub(crate) order: Order,
    /// Minimum number of members before the first line is sent, including this one.
    pub(crate) expect: usize,
    /// Name shown to the other members. `None`: the node's address.
    pub(crate) name: Option<String>,
    /// Listening address for UDP and TCP.
    pub(crate) bind: SocketAddr,
    /// Members to join through.
    pub(crate) seeds: Vec<Seed>,
    /// Parameters of gossip.
    pub(crate) settings: Settings,
    /// Whether the member forwards the datagrams of other memberlist programs. With `None`, it forwards known broadcasts.
    pub(crate) forward_foreign: Option<bool>,
    /// Simulated faults of the links to other members.
    pub(crate) link_faults: LinkFaults,
    /// Whether to stay until the input of all members has ended.
    pub(crate) stays: bool,
    /// Timeout without any progress for lines from a pipe.
    pub(crate) timeout: Duration,
    /// Command that others can join with, without the address. Printed at the start unless `None`.
    pub(crate) invitation: Option<String>,
}

/// Runs a chat member until the input has ended and all members have received the lines, or until a signal.
pub(crate) fn run(setup: &ChatSetup) -> Result<(), ChatError> {
    let params = rumormill::Params::try_from(setup.settings.guest_config(setup.forward_foreign))?;
    let system = |what| move |source| ChatError::System { what, source };
    let (mut runtime, handle) = Runtime::new(Chat::default())?;
    let name = setup.name.as_deref().map(NodeName::new).transpose()?;
    let mut options = NodeOptions::new(name, setup.bind, params);
    // The program has judged its settings already, and its refusals name flags instead of methods.
    options.insecure = true;
    let node = runtime.add(options)?;
    let tags = Tags { group: setup.group.clone(), order: setup.order };
    runtime.call(node, |node, now| tags.announce(node, now, None))?;
    let seat = join_group(&mut runtime, node, setup, &tags).map_err(system("draw a seed"))?;
    let wake = || {
        let handle = handle.clone();
        // A full queue is no problem: the loop checks input and output after each command.
        move || handle.send(Command::CheckIo).unwrap_or_default()
    };
    // The handler precedes the change of the terminal, which a signal must not leave behind.
    let leave = handle.clone();
    let on_signal = move |stop| {
        let command = if stop == signals::Stop::AtOnce { Command::Abort } else { Command::Leave };
        if leave.send(command).is_err() {
            // The loop has stopped or is stuck, so no leave message can be sent.
            exit_interrupted();
        }
    };
    signals::on_stop(on_signal).map_err(system("handle signals"))?;
    let _turn = prompt::TerminalGuard;
    let input = Input::open(wake()).map_err(system("start a thread"))?;
    let printer = LinePrinter::open(wake()).map_err(system("start a thread"))?;
    let options = MemberOptions {
        expect: setup.expect,
        stay_for_others: setup.stays,
        waits_forever: io::stdin().is_terminal(),
        timeout: setup.timeout,
    };
    runtime.app_mut().0 = Some(ChatMember::new(node, seat, tags, options, (input, printer)));
    if let Some(invitation) = &setup.invitation {
        let addr = runtime.node(node).local().addr;
        greeting::lines(addr, &setup.settings.wire, invitation).iter().for_each(print_notice);
    }
    join_seeds(&mut runtime, node, setup, handle);
    runtime.run().map_err(system("wait for events"))?;
    let member = runtime.app_mut().0.take().expect("the member was set before the loop ran");
    let is_drain_aborted = member.is_drain_aborted();
    member.close()?;
    if is_drain_aborted {
        print_notice(
            "interrupted before the group had taken over this member's last lines or its vote",
        );
        exit_interrupted();
    }
    Ok(())
}

fn exit_interrupted() -> ! {
    prompt::restore();
    std::process::exit(EXIT_INTERRUPTED)
}

fn join_group(
    runtime: &mut Runtime<Chat>,
    node: NodeKey,
    setup: &ChatSetup,
    tags: &Tags,
) -> io::Result<MachineDriver<FaultyMulticast>> {
    let settings =
        multicast::Settings { order: setup.order, expect: setup.expect, seed: entropy()? };
    let (seed, link_faults) = (u64::from_ne_bytes(entropy()?), setup.link_faults);
    let tags = tags.clone();
    Ok(runtime.call(node, |node, now| {
        let belongs = Box::new(move |member: &Member<'_>| tags.include(member));
        MachineDriver::new(node, CHANNEL, &setup.group, belongs, |own| {
            let member = Multicast::new(now, own.clone(), &settings);
            FaultyMulticast::new(own, member, link_faults, seed)
        })
    }))
}

/// Joins through the seeds, and follows their names for as long as the chat runs.
fn join_seeds(
    runtime: &mut Runtime<Chat>,
    node: NodeKey,
    setup: &ChatSetup,
    handle: Handle<Command>,
) {
    let (own, has_fixed_port) = (runtime.node(node).local().addr, setup.bind.port() != 0);
    let await_answer = move |handle: &Handle<Command>, addr| {
        if addr != own {
            // A full queue only costs a warning.
            handle.send(Command::Joining(addr)).unwrap_or_default();
        }
    };
    setup.seeds.iter().filter_map(Seed::socket_addr).for_each(|addr| await_answer(&handle, addr));
    let on_lookup = move |seed: &Seed, mut found: LookupResult| {
        // A running chat is not interrupted with notices about its seeds.
        let is_alone = handle.call(node, |node, _| node.live_members()) == Ok(1);
        match &mut found {
            Ok(found) => {
                // A seed without a port is first tried at our own port, which is pointless if that port is a random one.
                if !has_fixed_port && !found.otherwise.is_empty() {
                    std::mem::swap(&mut found.first, &mut found.otherwise);
                }
                for &one in &found.first {
                    let other = found.otherwise.iter().find(|other| other.ip() == one.ip());
                    let Some(&other) = other else { continue };
                    // After a full queue, the next lookup repeats the command.
                    handle.send(Command::EitherPort(one, other)).unwrap_or_default();
                }
                found.first.iter().filter(|_| is_alone).for_each(|&it| await_answer(&handle, it));
            }
            Err(error) if is_alone => print_notice(format!("{seed}: no address found: {error}")),
            Err(_) => {}
        }
        found
    };
    let resolver = Resolver::new(None).of_node(own);
    runtime.follow_seeds(node, host_names(&setup.seeds, &resolver, on_lookup));
}
