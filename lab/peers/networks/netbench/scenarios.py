"""The networks and the loads that the benchmark offers."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from signal import SIGKILL, SIGSTOP, Signals

BYTES_PER_MBIT = 125_000


@dataclass(frozen=True)
class Topology:
    """The hosts and their links. Each host runs one member."""

    hosts: int
    # The rate of each uplink in Mbit/s, or 0 for no limit.
    mbit: float = 0
    # The one-way delays between sites. Without sites, a bridge replaces the switch.
    delays_ms: Sequence[Sequence[float]] = ()
    # The number of hosts in each site. Without sizes, the hosts belong to the sites in turn.
    site_sizes: Sequence[int] = ()
    # The rate in Mbit/s of the way out of each site, which the site's hosts share, or 0 for no limit.
    line_mbit: float = 0
    queue_ms: int = 100
    # Whether the uplink's queue is in a router. A queue in the host itself also holds back the host's sockets.
    has_router: bool = False
    mtu: int = 1500
    # Commands that the switch gets before the members start. switch.c lists the commands.
    switch: Sequence[str] = ()
    # The time for which the members may build their overlay after joining.
    settle_s: float = 6

    def list_sites(self) -> list[int]:
        """Returns the site of each host."""
        if self.site_sizes:
            return [site for site, size in enumerate(self.site_sizes) for _ in range(size)]
        return [host % len(self.delays_ms) for host in range(self.hosts)]


@dataclass(frozen=True)
class Phase:
    """A period with a constant load, which gives one result."""

    name: str
    size: int
    seconds: float
    # The messages per second of all writers together, or 0 for as many as the library accepts.
    rate: float = 0
    writers: int = 1
    # The time after the phase at which a missing message counts as lost.
    drain_s: float = 10
    # Commands that the switch gets when the phase begins. Their effect lasts into later phases.
    switch: Sequence[str] = ()
    # A member that is left out of the result, because the scenario impairs it.
    victim: int | None = None
    # The signal that the victim gets after a third of the phase. Only the last phase may have one.
    signal: Signals | None = None


@dataclass(frozen=True)
class Scenario:
    """A network, and the phases that run one after the other on the same cluster."""

    description: str
    topology: Topology
    phases: Sequence[Phase]
    # Whether a bulk TCP connection from the first host to the last host runs during all phases.
    has_upload: bool = False


# The sites are the east and the west of the USA, Europe and Japan.
WAN = Topology(16, 20, [[1, 35, 40, 90], [35, 1, 70, 55], [40, 70, 1, 110], [90, 55, 110, 1]], settle_s=12)
NARROW = Topology(12, 2, [[10]])
CLEAN = Topology(8, 10, [[20]], settle_s=5)

SIZES = {"64B": 64, "1kB": 1000, "20kB": 20_000, "1MB": 1_000_000}
LIGHT = [Phase("64B", 64, 6, 10), Phase("1kB", 1000, 6, 10), Phase("20kB", 20_000, 10, 2)]
FLOODS = [Phase(name, size, 2, drain_s=3) for name, size in SIZES.items()]
STEADY = Phase("20kB x 10/s", 20_000, 12, 10)


def load_narrow_links(size: str, percent: int) -> Phase:
    """Returns a phase in which the payloads of all writers together take this share of one uplink."""
    rate = percent / 100 * NARROW.mbit * BYTES_PER_MBIT / SIZES[size]
    return Phase(size, SIZES[size], 12, rate, writers=NARROW.hosts)


def vary_clean(change: str, *switch: str, phases: Sequence[Phase] = (STEADY,), mtu: int = 1500) -> Scenario:
    return Scenario(f"Like clean, but {change}.", replace(CLEAN, switch=switch, mtu=mtu), phases)


def vary_router(queue_ms: int) -> Scenario:
    large = [Phase(name, SIZES["1MB"], 1, 1, drain_s=40) for name in ("1MB", "1MB again")]
    topology = replace(NARROW, has_router=True, queue_ms=queue_ms)
    return Scenario(
        f"12 members at 2 Mbit/s are behind routers that queue {queue_ms} ms.",
        topology,
        [load_narrow_links("20kB", 30), *large],
    )


def join_sites(near: int, far: int, line_mbit: float) -> Topology:
    """Returns two sites 10 ms apart, whose hosts have 100 Mbit/s. The writer is in the near site."""
    return Topology(near + far, 100, [[0.25, 10], [10, 0.25]], [near, far], line_mbit, settle_s=20)


HALF_LINE = Phase("20kB 50%", SIZES["20kB"], 12, 12.5, drain_s=30)
FULL_LINE = Phase("20kB flood", SIZES["20kB"], 15, drain_s=40)
ONE_MEGABYTE = Phase("1MB", SIZES["1MB"], 1, 1, drain_s=60)
ONE_LONGER_ROUTE = [f"delay {ends} 150000" for host in range(3) for ends in (f"{host} 3", f"3 {host}")]
LONGER_ROUTES = [f"delay {source} {target} 40000" for source in range(CLEAN.hosts) for target in range(CLEAN.hosts)]
LOSSES = [
    replace(phase, name=f"{phase.name} {percent}%", seconds=10, switch=[f"loss {percent * 10_000}"])
    for percent in (1, 5)
    for phase in LIGHT[1:]
]

SCENARIOS = {
    "lan": Scenario(
        "16 members have 1 Gbit/s and no delay.",
        Topology(16, 1000, settle_s=4),
        [*LIGHT, Phase("1MB", SIZES["1MB"], 8, 1)],
    ),
    "wan": Scenario(
        "16 members in four distant sites have 20 Mbit/s.",
        WAN,
        [*LIGHT, Phase("1MB", SIZES["1MB"], 24, 1 / 6, drain_s=20)],
    ),
    "wan-writers": Scenario(
        "Like wan, but all members write in turn.", WAN, [replace(phase, writers=WAN.hosts) for phase in LIGHT]
    ),
    "loss": Scenario("Like wan, but 1 % and then 5 % of the packets are lost.", WAN, LOSSES),
    "kill": Scenario("Like wan, but a member dies.", WAN, [Phase("1kB", 1000, 15, 20, victim=15, signal=SIGKILL)]),
    "stop": Scenario("Like wan, but a member hangs.", WAN, [Phase("1kB", 1000, 15, 20, victim=15, signal=SIGSTOP)]),
    "clean": Scenario("8 members are 20 ms apart, and one writes at 16 % of their 10 Mbit/s.", CLEAN, [STEADY]),
    "jitter30": vary_clean("with up to 30 ms of jitter", "jitter 30000 0"),
    "jitter60": vary_clean("with up to 60 ms of jitter", "jitter 60000 0"),
    "reorder30": vary_clean("with up to 30 ms of jitter that reorders packets", "jitter 30000 1"),
    "reroute": vary_clean(
        "the delay rises to 40 ms",
        phases=[
            replace(STEADY, name="before", seconds=4),
            replace(STEADY, name="20 -> 40 ms", seconds=40, switch=LONGER_ROUTES),
        ],
    ),
    "mtu1280": vary_clean("the MTU is 1280", mtu=1280),
    "mtu1280-nofrag": vary_clean(
        "the MTU is 1280 and fragments are dropped",
        "nofrag 1",
        mtu=1280,
        phases=[STEADY, Phase("64B after", 64, 5, 10)],
    ),
    "slow-member": vary_clean(
        "one member receives only 0.5 Mbit/s", "down 7 62500 100000", phases=[replace(STEADY, seconds=20, victim=7)]
    ),
    "lossy-member": vary_clean(
        "one member loses 30 % of its packets",
        phases=[replace(STEADY, seconds=20, victim=7, switch=["hostloss 7 300000"])],
    ),
    "upload": Scenario(
        "Like clean, but a TCP upload shares the writer's router.",
        replace(CLEAN, has_router=True),
        [Phase("20kB x 2/s", 20_000, 15, 2), STEADY],
        has_upload=True,
    ),
    "one-rerouted": Scenario(
        "Of 4 members that are 1 ms apart, one becomes 150 ms away.",
        Topology(4, 10, [[1]], settle_s=5),
        [Phase("before", 1000, 5, 100), Phase("1 -> 150 ms", 1000, 40, 100, switch=ONE_LONGER_ROUTE)],
    ),
    "line-small": Scenario("Two sites of 4 members share a line of 4 Mbit/s.", join_sites(4, 4, 4), [HALF_LINE]),
    "line-load": Scenario(
        "Two sites of 8 members share a line of 4 Mbit/s.", join_sites(8, 8, 4), [HALF_LINE, FULL_LINE]
    ),
    "line-upload": Scenario(
        "Like line-load, but a TCP upload shares the line.", join_sites(8, 8, 4), [FULL_LINE], has_upload=True
    ),
    "line-1MB": Scenario("Two sites of 12 members share a line of 2 Mbit/s.", join_sites(12, 12, 2), [ONE_MEGABYTE]),
    "line-1MB-alone": Scenario(
        "Like line-1MB, but the writer is alone in its site, as a control.", join_sites(1, 12, 2), [ONE_MEGABYTE]
    ),
    "bloat": vary_router(2000),
    "shallow": vary_router(20),
    **{
        f"load{percent}-{size}": Scenario(
            f"12 members together write at {percent} % of their 2 Mbit/s.", NARROW, [load_narrow_links(size, percent)]
        )
        for percent in (30, 60)
        for size in ("1kB", "20kB")
    },
    **{
        f"flood{hosts}": Scenario(
            f"One of {hosts} members writes as fast as it can, on links without a limit.",
            Topology(hosts, settle_s=2),
            FLOODS,
        )
        for hosts in (3, 8)
    },
}

HEADLINE = ["clean", "wan-writers", "load60-1kB", "jitter30", "slow-member", "upload", "line-load", "flood3"]
