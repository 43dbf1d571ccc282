#!/usr/bin/env python3
"""import.py KV-DEMO [--keys 20000] [--from redis-6.2 redis-7.0 redis-8.8 valkey-9.1] [--to cell node]

Moves keys of all types from servers of many versions, each under load, to a cell and to a node, and compares every key
by commands of its type. What a node cannot hold must be listed before the copy begins. `--keys 1000000` is the long form.

Needs micromamba, which installs the servers from conda-forge into ~/.cache/rumormill-servers, or in the folder that
RUMORMILL_SERVERS names; those that are there are taken as they are."""
import argparse, collections, os, shutil, signal, socket, subprocess, sys, tempfile, time

sys.path.append(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
from harness import free_ports, require_programs

PACKAGES = {"redis-6.2": "redis-server=6.2.6", "redis-7.0": "redis-server=7.0.12", "redis-8.8": "redis-server=8.8.0",
            "valkey-9.1": "valkey-server=9.1.0"}
SERVERS = os.environ.get("RUMORMILL_SERVERS") or os.path.expanduser("~/.cache/rumormill-servers")
TOGETHER = 1_000
# Key of which the load writes each type.
LOAD = [("INCR", "load:count"), ("HINCRBY", "load:hash", "{0}", 1), ("RPUSH", "load:list", "{0}"),
        ("ZINCRBY", "load:ranks", 1, "{0}"), ("SADD", "load:set", "{0}"), ("SET", "load:{0}", "x", "EX", 100000),
        ("DEL", "load:{1}"), ("PEXPIRE", "load:{2}", 90000000), ("XADD", "load:stream", "*", "n", "{0}"),
        ("EVAL", "return redis.call('incr', KEYS[1])", 1, "load:script")]


class Client:
    """Asks many commands at once. An error comes back as an Exception."""
    def __init__(self, port, timeout=60):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=timeout)
        self.file = self.socket.makefile("rb", 1 << 20)

    def ask(self, commands):
        out = []
        for command in commands:
            words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
            out.append(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        self.socket.sendall(b"".join(out))
        return [self.read() for _ in out]

    def __call__(self, *words):
        return self.ask([words])[0]

    def read(self):
        line = self.file.readline()
        if not line:
            raise EOFError("the connection was closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"$":
            return None if rest == b"-1" else self.file.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return None if rest == b"-1" else [self.read() for _ in range(int(rest))]
        if kind == b"-":
            return Exception(rest.decode())
        return int(rest) if kind == b":" else rest


def program(name):
    """Path of a server, which is installed if need be."""
    package = PACKAGES[name]
    home = f"{SERVERS}/{package}"
    path = f"{home}/bin/{package.split('=')[0]}"
    if not os.path.exists(path):
        require_programs("micromamba", need="CLIENTS")
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", home, "-c", "conda-forge", package], check=True,
                       stdout=subprocess.DEVNULL)
    return path


def answering(port, log):
    for _ in range(600):
        try:
            client = Client(port)
            if not isinstance(client("GET", "x"), Exception):
                return client
        except (OSError, EOFError):
            pass
        time.sleep(.05)
    raise SystemExit(f"no server answers at {port}: {open(log).read()[-500:]}")


def key(n, has_field_expiry):
    """Commands for one key, of each type in turn."""
    return [
        [("SET", f"s{n}", f"value-{n}")],
        [("SET", f"e{n}", "long" * 40, "EX", 100000)],
        [("RPUSH", f"l{n}", "a", "b", n)],
        [("SADD", f"i{n}", 1, 2, n), ("EXPIRE", f"i{n}", 200000)],
        [("SADD", f"t{n}", "a", n)],
        [("HSET", f"h{n}", "name", n, "color", "green")]
        + ([("HEXPIRE", f"h{n}", 100000, "FIELDS", 1, "color")] if has_field_expiry and n % 1000 == 5 else []),
        [("ZADD", f"z{n}", 1.5, "a", n, "b")],
        [("XADD", f"x{n}", f"{n + 1}-1", "job", n), ("XGROUP", "CREATE", f"x{n}", "g", 0),
         ("XREADGROUP", "GROUP", "g", "ann", "STREAMS", f"x{n}", ">")],
    ][n % 8]


def fill(client, keys, databases, has_field_expiry):
    for db in databases:
        client("SELECT", db)
        for first in range(0, keys // len(databases), TOGETHER):
            commands = [command for n in range(first, min(first + TOGETHER, keys // len(databases)))
                        for command in key(n, has_field_expiry)]
            faults = [reply for reply in client.ask(commands) if isinstance(reply, Exception)]
            assert not faults, faults[0]
    client("SELECT", databases[0])
    # Redis 8 has vector sets, and others refuse this.
    client("VADD", "vectors", "VALUES", 2, 1.0, 2.0, "a")
    # Collections that no server keeps in its short form.
    for first in range(0, 30_000, TOGETHER):
        numbers = range(first, first + TOGETHER)
        client.ask([("HSET", "long:hash", *[word for n in numbers for word in (n, f"value {n}")]),
                    ("SADD", "long:set", *[f"member {n}" for n in numbers]),
                    ("ZADD", "long:ranks", *[word for n in numbers for word in (n / 8, f"member {n}")]),
                    ("RPUSH", "long:list", *numbers), ("APPEND", "long:string", "x" * 3_000)])


def write(port, db):
    """The load: about 2 000 writes a second, until the source refuses them, or has them wait."""
    client, n = Client(port, timeout=3600), 0
    client("SELECT", db)
    while True:
        n += 1
        replies = client.ask([[str(word).format(n % 997, (n + 300) % 997, (n + 500) % 997) for word in command]
                              for command in LOAD])
        if any(isinstance(reply, Exception) for reply in replies):
            return
        time.sleep(.005)


def value(kind, name):
    return {b"string": ("GET", name), b"list": ("LRANGE", name, 0, -1), b"set": ("SMEMBERS", name),
            b"hash": ("HGETALL", name), b"zset": ("ZRANGE", name, 0, -1, "WITHSCORES"),
            b"stream": ("XRANGE", name, "-", "+")}.get(kind)


def same(kind, ours, theirs):
    if ours == theirs:
        return True
    if kind == b"set":
        return sorted(ours) == sorted(theirs)
    return kind == b"hash" and dict(zip(ours[::2], ours[1::2])) == dict(zip(theirs[::2], theirs[1::2]))


def compare(old, new, places, left_out):
    """Number of keys by type, and those that differ."""
    counts, differing = collections.Counter(), []
    for db, place in places:
        old("SELECT", db), new("SELECT", place)
        cursor = b"0"
        while True:
            cursor, names = old("SCAN", cursor, "COUNT", TOGETHER)
            kinds = old.ask([("TYPE", name) for name in names])
            taken = [(name, kind) for name, kind in zip(names, kinds) if kind not in left_out]
            counts.update(kinds)
            questions = [question for name, kind in taken for question in (value(kind, name), ("PTTL", name))]
            if not questions:
                questions = [("PING",)]
            theirs, ours = old.ask(questions), new.ask(questions)
            for place_of, (name, kind) in enumerate(taken):
                (a, a_ttl), (b, b_ttl) = theirs[2 * place_of:2 * place_of + 2], ours[2 * place_of:2 * place_of + 2]
                if b is None or isinstance(b, Exception) or not same(kind, b, a) or abs(a_ttl - b_ttl) > 5_000 \
                        or (a_ttl < 0) != (b_ttl < 0):
                    differing.append((db, name, kind, a_ttl, b_ttl))
            if cursor == b"0":
                break
    return counts, differing


def move(kv, name, target, keys):
    """Moves keys from one server to one target. Returns what is wrong."""
    root, running, load = tempfile.mkdtemp(prefix="import-"), [], None
    log = f"{root}/log"

    def start(*command):
        running.append(subprocess.Popen([str(word) for word in command], stdout=open(log, "ab"),
                                        stderr=subprocess.STDOUT))

    try:
        port, to, http, gossip = free_ports(4)
        start(program(name), "--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", root)
        shared = ["--name", "a", "--bind", f"127.0.0.1:{gossip}", "--http", f"127.0.0.1:{http}", "--resp",
                  f"127.0.0.1:{to}", "--maxmemory", "8gb"]
        if target == "node":
            start(kv, "node", "--cache", *shared)
        else:
            start(kv, "cell", "--expect", 1, "--data-dir", f"{root}/a", *shared)
        old, new = answering(port, log), answering(to, log)
        places = [(3, 0)] if target == "node" else [(0, 0), (3, 3)]
        has_field_expiry = name in ("redis-8.8", "valkey-9.1")
        fill(old, keys, [db for db, _ in places], has_field_expiry)
        load = os.fork()
        if load == 0:
            try:
                write(port, places[0][0])
            finally:
                os._exit(0)
        left_out = [b"list", b"stream"] * (target == "node") + [b"vectorset"] * (name == "redis-8.8")
        command = [kv, "import", f"redis://127.0.0.1:{port}", "--to", f"127.0.0.1:{to}", "--switch"]
        began = time.monotonic()
        done = subprocess.run(command + ["--partial"] * bool(left_out or has_field_expiry), stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=3600)
        took = time.monotonic() - began
        lines = done.stdout.splitlines()
        faults = [] if done.returncode == 0 else [f"exit {done.returncode}: {done.stderr.strip()}"]
        listed = "\n".join(line for line in lines[:lines.index(next(l for l in lines if "keys copied" in l))]
                           if "hold" in line) if any("keys copied" in line for line in lines) else done.stdout
        wanted = [kind.decode() for kind in left_out] + ["fields that expire"] * has_field_expiry
        faults += [f"{what} are not listed before the copy" for what in wanted if what not in listed]
        counts, differing = compare(old, new, places, left_out)
        faults += [f"{len(differing)} keys differ, such as {differing[:3]}"] if differing else []
        silence = next((line.split(" came over in ")[1].split(". ")[0] for line in lines if "came over in" in line), "-")
        print(f"{name} to a {target}: {sum(counts.values())} keys in {took:.1f} s, silent for {silence}: "
              f"{'; '.join(faults) or 'all equal'}", flush=True)
        return faults
    finally:
        if load:
            os.kill(load, signal.SIGKILL)
            os.waitpid(load, 0)
        for process in running:
            process.kill()
            process.wait()
        shutil.rmtree(root, ignore_errors=True)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("kv")
parser.add_argument("--keys", type=int, default=20_000)
parser.add_argument("--from", dest="sources", nargs="+", default=list(PACKAGES), choices=list(PACKAGES))
parser.add_argument("--to", nargs="+", default=["cell", "node"], choices=["cell", "node"])
arguments = parser.parse_args()
if not all(os.path.exists(f"{SERVERS}/{PACKAGES[name]}") for name in arguments.sources):
    require_programs("micromamba", need="CLIENTS")
wrong = [fault for name in arguments.sources for target in arguments.to
         for fault in move(arguments.kv, name, target, arguments.keys)]
sys.exit(1 if wrong else 0)
