"""Starts and failures of members in virtual time."""

from .bench import ROOT, Bench
from .section import Section
from .text import find, format_number, format_table

# The title of a row, and the arguments of `sim crowd --churn die`.
MASS_DEATHS = {
    "900 of 1000": "--nodes 1000 --share 90%",
    "90 of 100": "--nodes 100 --share 90%",
    "90 of 100, while 20 % of all datagrams are lost": "--nodes 100 --share 90% --loss 20%",
    "50 of 100": "--nodes 100 --share 50%",
    "98 of 100": "--nodes 100 --share 98%",
}
# The title of a row, and the title under which lab/swarm/tests/steady.rs prints its figures.
GRAY_FAULTS = {
    "80 % of outbound packets are lost": "80 % outbound",
    "80 % of inbound packets are lost": "80 % inbound",
    "50 % of outbound packets are lost": "50 % outbound",
    "the member is cut off for 20 s in every 40 s": "cut off for 20 s in 40 s",
}


def measure_mass_start(bench: Bench) -> list[str]:
    rows = []
    for members in (1000, 2000, 10_000):
        result = bench.run_json("sim", f"crowd --nodes {members} --seed 21 --seconds 1 --rate 1")
        mean = format_number(result["received_mean_bytes"] / result["table_bytes"], 1)
        maximum = format_number(result["received_max_bytes"] / result["table_bytes"])
        rows.append([format_number(members), format_number(result["formed_after_s"], 1, "s"), mean, maximum])
    traffic = ["Mean traffic per member", "Maximum traffic of a member"]
    return [format_table(["Members", "Time until every member lists all others", *traffic], rows)]


def measure_mass_death(bench: Bench) -> list[str]:
    rows = []
    for title, arguments in MASS_DEATHS.items():
        result = bench.run_json("sim", f"crowd --seed 21 --churn die {arguments}")
        time = format_number(result["right_after_s"], 1, "s")
        rows.append([title, time, str(result["peak_datagrams"]), str(result["false_deaths"])])
    header = [
        "Members that die",
        "Time until all member lists are correct",
        "Datagrams that a survivor sends in its busiest second",
        "Live members declared dead",
    ]
    return [format_table(header, rows)]


def measure_gray_failures(bench: Bench) -> list[str]:
    output = bench.run(
        "env STEADY_SEEDS=20 cargo test --workspace --test it steady::a_member -- --nocapture", directory=ROOT
    )

    def format_times(fault: str, members: int) -> str:
        median, worst = find(rf"{fault}, {members} members: out after ([\d.]+)s \(worst ([\d.]+)s\)", output)
        return f"{median} ({worst})"

    rows = [[title, format_times(fault, 5), format_times(fault, 16)] for title, fault in GRAY_FAULTS.items()]
    return [format_table(["Fault", "5 members", "16 members"], rows)]


SECTIONS = [
    Section("mass-start", measure_mass_start, minutes=10, is_virtual=True),
    Section("mass-death", measure_mass_death, minutes=1, is_virtual=True),
    Section("gray-failures", measure_gray_failures, minutes=1, is_virtual=True, builds="the tests"),
]
