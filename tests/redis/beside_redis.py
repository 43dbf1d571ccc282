#!/usr/bin/env python3
"""Asks a node and a real redis-server the same at random, in both versions of the protocol, and compares the answers.

The commands are those that the node names in COMMAND DOCS, with arguments as it describes them, and now and then with
nonsense. DIFFERENCES has what may differ; docs/reference/redis.md tells users. Of what differs beside that, the shortest commands
that show it are printed.

Needs Debian's redis-server.

usage: beside_redis.py KV-DEMO [--commands N] [--seed S]
"""

import argparse
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

# ── What may differ ─────────────────────────────────────────────────────────────────────────────

# Not sent: the node refuses it, or it would change the servers. The first words of commands, and why.
LEFT_OUT = {
    "flushall": "little would be left to ask for",
    "flushdb": "little would be left to ask for",
    "eval": "nonsense is no script",
    "eval_ro": "nonsense is no script",
    "evalsha": "nonsense is no script",
    "evalsha_ro": "nonsense is no script",
    "script": "nonsense is no script",
    "spop": "it is rng which member goes",
    "shutdown": "refused: kv-demo leave ends a node",
    "config set": "refused: the flags of a node are its settings",
    "gossip": "Redis has no such command",
    "client no-touch": "Redis has it from 7.2 on, Debian's is older",
    "client reply": "without answers nobody knows to which command the next one belongs",
    "client setinfo": "Redis has it from 7.2 on, Debian's is older",
}

# Answers of which only the kind is compared, and why.
OTHER_TEXT = {
    "client id": "each server counts its clients",
    "client info": "a node tells less of its clients",
    "client kill": "a client of before may still be there",
    "client list": "a node tells less of its clients",
    "command": "a node has fewer commands, and tells less of them",
    "config get": "a node has fewer settings",
    "info": "a node tells other things of itself",
    "memory usage": "a node takes other memory",
    "hrandfield": "it is rng",
    "object encoding": "a node keeps all texts in one way",
    "randomkey": "it is rng",
    "srandmember": "it is rng",
    "zrandmember": "it is rng",
    "hscan": "small collections come in another order",
    "sscan": "small collections come in another order",
    "time": "the time passes",
}

# Answers that are times: both servers have clocks, and are asked one after the other.
TIMES = {"ttl": 2, "pttl": 2_000, "expiretime": 2, "pexpiretime": 2_000}

# Answers whose parts come in any order.
UNORDERED = {"keys", "pubsub channels", "hgetall", "hkeys", "hvals", "smembers", "sdiff", "sinter", "sunion"}

# ── What is asked ───────────────────────────────────────────────────────────────────────────────

KEYS = [b"a", b"b", b"c", b"n", b"N", b"key:1", b"key:2", b"k\xc3\xa9y"]
NUMBERS = [b"0", b"1", b"-1", b"7", b"10", b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808"]
TEXTS = [b"", b"x", b"text", b"two words", b"\x00\xff\r\n", b"07", b"+7", b"-0", b" 7", b"1.5", b"v" * 44, b"v" * 45]
PATTERNS = [b"*", b"k*", b"key:?", b"[a-c]", b"[^a-c]", b"?", b"\\a", b"*y*", b"[", b"a\\", b""]
CHANNELS = [b"news", b"sport", b"a"]


def moment(rng, unit):
    """A time from now on, far enough for nothing to end during a test."""
    return b"%d" % (rng.randrange(10**4, 10**8) * unit)


def date(rng, unit):
    """A time since 1970, long ago or far ahead."""
    return b"%d" % (rng.choice([1, 10**9, 5 * 10**9, 5 * 10**9 + 1, rng.randrange(4 * 10**9, 9 * 10**9)]) * unit)


# By the name that COMMAND DOCS gives an argument. The others are texts and numbers.
VALUES = {
    **dict.fromkeys(["key", "key1", "key2", "destkey", "newkey"], lambda rng: rng.choice(KEYS)),
    **dict.fromkeys(["source", "destination"], lambda rng: rng.choice(KEYS)),
    "numkeys": lambda rng: rng.choice([b"1", b"1", b"2", b"0"]),
    "seconds": lambda rng: moment(rng, 1),
    "milliseconds": lambda rng: moment(rng, 1_000),
    "unix-time-seconds": lambda rng: date(rng, 1),
    "unix-time-milliseconds": lambda rng: date(rng, 1_000) + rng.choice([b"", b"", b"5"]),
    "cursor": lambda rng: rng.choice([b"0"] * 6 + [b"3", b"x", b"-1", b""]),
    "count": lambda rng: rng.choice([b"100"] * 6 + [b"1", b"0", b"-5"]),
    "type": lambda rng: rng.choice([b"string", b"STRING", b"hash", b"normal", b"pubsub", b"nonsense"]),
    "pattern": lambda rng: rng.choice(PATTERNS),
    "channel": lambda rng: rng.choice(CHANNELS),
    "protover": lambda rng: rng.choice([b"2", b"3", b"3", b"4", b"x"]),
    "index": lambda rng: rng.choice([b"0", b"0", b"1", b"-1", b"x"]),
    "numreplicas": lambda rng: rng.choice([b"0", b"0", b"0", b"-1", b"1"]),
    "timeout": lambda rng: rng.choice([b"1", b"2", b"-1"]),
    "username": lambda rng: rng.choice([b"default", b"default", b"other"]),
    "section": lambda rng: rng.choice([b"server", b"SERVER", b"keyspace", b"nonsense"]),
    "parameter": lambda rng: rng.choice([b"save", b"appendonly", b"databases", b"nonsense"]),
    "command-name": lambda rng: rng.choice([b"get", b"SET", b"client|id", b"nonsense"]),
    "sourcekey": lambda rng: rng.choice(KEYS),
    "longitude": lambda rng: b"%.6f" % rng.uniform(12, 15) if rng.random() < 0.9 else b"181",
    "latitude": lambda rng: b"%.6f" % rng.uniform(44, 47),
    **dict.fromkeys(["radius", "width", "height"], lambda rng: rng.choice([b"0", b"100", b"500", b"1e6", b"-1"])),
    "client-id": lambda rng: rng.choice([b"1000000", b"0", b"x"]),
}


def value(rng, name):
    if name in VALUES:
        return VALUES[name](rng)
    return rng.choice(NUMBERS if rng.random() < 0.5 else TEXTS)


def draw(rng, argument):
    """Words for one argument, as COMMAND DOCS describes it."""
    flags = argument.get("flags", [])
    if "optional" in flags and rng.random() < 0.6:
        return []
    words = []
    for _ in range(rng.choice([1, 1, 2, 3]) if "multiple" in flags else 1):
        kind = argument["type"]
        if kind == "pure-token":
            token = argument["token"].encode()
            words.append(token if rng.random() < 0.8 else token.lower())
        elif kind == "oneof":
            words += draw(rng, rng.choice(argument["arguments"]))
        elif kind == "block":
            words += [word for part in argument["arguments"] for word in draw(rng, part)]
        else:
            words.append(value(rng, argument["name"]))
    return words


def spoil(rng, words, others):
    """Makes nonsense of a command."""
    place = rng.randrange(1, len(words) + 1)
    stray = rng.choice([rng.choice(NUMBERS), rng.choice(TEXTS), rng.choice(others)])
    how = rng.random()
    if how < 0.3:
        words.insert(place, stray)
    elif how < 0.6 and place < len(words):
        words[place] = stray
    elif how < 0.9:
        del words[place:]
    else:
        words[0] = rng.choice([b"nonsense", b"GETT", b"", b"get get"])


def name_of(words):
    """What a command is called here, with the part that it names."""
    names = [word.decode("latin-1").lower() for word in words[:2]]
    return " ".join(names) if names[0] in ("client", "command", "config", "memory", "object", "pubsub") else names[0]


def is_sent(words):
    """Whether both servers can be asked this, and go on alike."""
    name, capitals = name_of(words), [word.upper() for word in words]
    if name in LEFT_OUT:
        return False
    # A node has no empty keys.
    has_more_keys = name in ("mset", "rename", "renamenx")
    if b"" in (words[1:] if has_more_keys else words[1:2]) and name not in ("echo", "ping", "scan"):
        return False
    # A node has one database.
    if name == "copy" and b"DB" in capitals:
        return False
    # Redis reads cursors as C does: only up to a zero byte.
    if name.endswith("scan") and b"\0" in b"".join(words[1:2] if name == "scan" else words[2:3]):
        return False
    # Redis has WITHSCORE from 7.2 on, Debian's is older.
    if name in ("zrank", "zrevrank") and len(words) > 3:
        return False
    # Before 7.2 Redis does not describe a call without arguments.
    if name == "command getkeys" and len(words) == 3:
        return False
    # Redis reads the options of ZADD here, too, and so has another error.
    if name == "zincrby" and {b"NX", b"XX", b"GT", b"LT"} & set(capitals[2:3]):
        return False
    # Redis drops the sign of a score of -0 in small sets, and keeps it in large ones.
    if name in ("zadd", "zincrby", "zunionstore", "zinterstore") and b"-0" in words[2:]:
        return False
    # For one key Redis writes the estimate into the string, which a node does not.
    if name == "pfcount" and len(words) == 2:
        return False
    # What ends within a moment may have ended for one server and not for the other; nobody waits for ever.
    in_ms = name in ("pexpire", "psetex") or name in ("set", "getex") and b"PX" in capitals
    if in_ms and any(re.fullmatch(rb"\d{1,5}", word) for word in words[1:]):
        return False
    return name != "wait" or len(words) != 3 or words[2] in (b"1", b"2", b"-1", b"x", b"")


class Draw:
    """Random commands."""

    def __init__(self, seed, docs):
        self.rng = random.Random(seed)
        self.forms = []
        for name, page in docs.items():
            parts = page.get("subcommands", {name: page}).items()
            self.forms += [(part.split("|"), about["arguments"]) for part, about in parts]
        self.forms = [form for form in self.forms if " ".join(form[0]) not in LEFT_OUT and form[0][0] not in LEFT_OUT]
        # Of the others there are ten for each, so that most talks are long.
        self.forms = [form for form in self.forms if form[0] != ["quit"]] * 10 + [(["quit"], [])]
        self.tokens = [b"EX", b"PX", b"GT", b"LT", b"GET", b"KEEPTTL", b"PERSIST", b"MATCH", b"COUNT", b"ID", b"AUTH"]

    def command(self):
        while True:
            name, arguments = self.rng.choice(self.forms)
            words = [part.encode() for part in name]
            if self.rng.random() < 0.3:
                words[0] = words[0].upper()
            for argument in arguments:
                words += draw(self.rng, argument)
            if self.rng.random() < 0.1:
                spoil(self.rng, words, self.tokens)
            if is_sent(words):
                return words

    def talk(self, count):
        """The commands of one client."""
        talk, in_transaction, listens = [[b"HELLO", self.rng.choice([b"2", b"3"])]], False, False
        while len(talk) < count:
            words = self.command()
            # Whoever listens can say little else, and what waits for EXEC shows nothing before.
            if (listens or in_transaction) and self.rng.random() < 0.15:
                words = [b"RESET"] if listens else [b"EXEC"]
            what, is_alone = words[0].lower(), len(words) == 1
            # Redis puts messages, and several answers to one command, into a list that has no place for them. A node
            # refuses subscriptions there. And it changes the protocol in the midst of that list.
            if in_transaction and what in (*SUBSCRIPTIONS, b"publish", b"hello"):
                continue
            # Redis has 200 KiB to say about all its commands.
            if what == b"command" and len(words) < 3 and self.rng.random() < 0.95:
                continue
            if is_alone and what in (b"multi", b"exec", b"discard", b"reset"):
                in_transaction = what == b"multi"
            listens = what in (b"subscribe", b"psubscribe") or listens and words != [b"RESET"]
            # Redis counts and weighs keys that have ended until somebody looks for them.
            if what in (b"dbsize", b"memory"):
                talk.append([b"EXISTS", *KEYS, *NUMBERS, *TEXTS[1:], *self.tokens])
            talk.append(words)
            # Nobody would answer more.
            if what == b"quit":
                break
        return talk


# ── How it is asked ─────────────────────────────────────────────────────────────────────────────


class Answers:
    """Reads what a server said, each answer as a pair of its kind and what it is."""

    def __init__(self, said):
        self.said, self.at = said, 0

    def __bool__(self):
        return self.at < len(self.said)

    def next(self):
        end = self.said.index(b"\r\n", self.at)
        kind, line = self.said[self.at : self.at + 1], self.said[self.at + 1 : end]
        self.at = end + 2
        if kind in b"$=":
            length = int(line)
            if length < 0:
                return "_", None
            self.at += length + 2
            return kind.decode(), self.said[end + 2 : end + 2 + length]
        if kind in b"*>~%":
            length = int(line)
            if length < 0:
                return "_", None
            return kind.decode(), [self.next() for _ in range(length * (2 if kind == b"%" else 1))]
        return kind.decode(), line or None if kind == b"_" else line


def plain(answer):
    """An answer as Python has it."""
    kind, what = answer
    if kind == "%":
        values = [plain(part) for part in what]
        return dict(zip(values[::2], values[1::2]))
    if kind in "*~>":
        return [plain(part) for part in what]
    return int(what) if kind == ":" else what.decode() if what is not None else None


def typed(words):
    """A command as somebody types it."""
    how = ["%s", "'%s'", '"%s"'][len(words) % 3]
    line = []
    for word in words:
        text = "".join(chr(byte) if re.match(rb"[\w*?:#]", bytes([byte])) else f"\\x{byte:02x}" for byte in word)
        line.append((how if "\\" not in text and text else '"%s"') % text)
    return " ".join(line).encode() + b"\r\n"


def listed(words):
    """A command as programs send it."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Server:
    """One that speaks the protocol."""

    def __init__(self, port):
        self.port = port

    def say(self, talk):
        """All that one client says at once, and all that it is answered."""
        # The same ones each time, so that a difference shows again.
        sent = b"".join((typed if sum(map(len, words)) % 8 == 0 else listed)(words) for words in talk)
        with socket.create_connection(("127.0.0.1", self.port), timeout=30) as client:
            client.sendall(sent)
            parts = []
            while part := client.recv(1 << 20):
                parts.append(part)
        return Answers(b"".join(parts))

    def clear(self):
        answers = self.say([[b"FLUSHALL"], [b"KEYS", b"*"], [b"QUIT"]])
        answers.next()
        keys = answers.next()[1]
        if keys:
            self.say([[b"DEL", *(key for _, key in keys)], [b"QUIT"]])


# ── How answers are compared ────────────────────────────────────────────────────────────────────

SUBSCRIPTIONS = {b"subscribe": 0, b"unsubscribe": 0, b"psubscribe": 1, b"punsubscribe": 1}
MESSAGES = (("$", b"message"), ("$", b"pmessage"))


class Reader:
    """Tells which answers belong to which command."""

    def __init__(self, answers):
        # Messages may come between any two answers.
        self.answers, self.messages = [], []
        while answers:
            answer = answers.next()
            is_message = answer[0] in "*>" and answer[1][:1] and answer[1][0] in MESSAGES
            # A node hands them out last, perhaps in another version of the protocol.
            (self.messages.append(answer[1]) if is_message else self.answers.append(answer))
        self.answers.reverse()
        self.topics = (set(), set())

    def next(self, words):
        """All answers to a command."""
        if not self.answers:
            return []
        found = [self.answers.pop()]
        what = words[0].lower()
        if what == b"reset" and found[0][0] == "+":
            self.topics = (set(), set())
        if what not in SUBSCRIPTIONS or found[0][0] == "-":
            return found
        topics = self.topics[SUBSCRIPTIONS[what]]
        count = len(words) - 1 or len(topics) or 1
        found += [self.answers.pop() for _ in range(count - 1)]
        names = {answer[1][1][1] for answer in found}
        (topics.difference_update if what.startswith((b"un", b"pun")) else topics.update)(names)
        return found if len(words) > 1 else [(found[0][0], sorted(names, key=repr)), found[-1][1][2]]


def with_17_digits(ours, theirs):
    """Our answer with the numbers as Redis prints them before 7.2, where it has done so."""
    if isinstance(ours[1], list) and isinstance(theirs[1], list) and len(ours[1]) == len(theirs[1]):
        return ours[0], list(map(with_17_digits, ours[1], theirs[1]))
    is_number = ours[0] in "$," and re.fullmatch(rb"-?\d+(\.\d+)?(e[-+]\d+)?", ours[1])
    return theirs if is_number and theirs == (ours[0], b"%.17g" % float(ours[1])) else ours


def are_alike(words, ours, theirs):
    """Whether two answers to a command are the same, but for what may differ."""
    if ours == theirs:
        return True
    name = name_of(words)
    if name.startswith("z") and with_17_digits(ours, theirs) == theirs:
        return True
    if ours[0] == theirs[0] == "-" and re.search(rb"[^ -~]", b"".join(words)):
        # A node repeats all that can be shown of it.
        return ours[1][:15] == theirs[1][:15]
    if ours[0] != theirs[0] or ours[0] == "-":
        return False
    if name in OTHER_TEXT or name.split(" ")[0] in OTHER_TEXT:
        return True
    if name in TIMES:
        return abs(int(ours[1]) - int(theirs[1])) <= TIMES[name] and int(ours[1]) > 0
    if name in UNORDERED:
        return sorted(ours[1]) == sorted(theirs[1])
    if name == "scan":
        # Where a walk goes on is each server's own matter.
        (cursor, found), (other, sought) = ours[1], theirs[1]
        return words[1] != b"0" or (cursor[1], other[1]) != (b"0", b"0") or sorted(found[1]) == sorted(sought[1])
    if name == "hello":
        ours, theirs = plain(ours), plain(theirs)
        return list(ours) == list(theirs) if isinstance(ours, dict) else ours[::2] == theirs[::2]
    return False


def first_difference(talk, node, redis):
    """The command whose answers differ, with them."""
    talk = [*talk, [b"RESET"], [b"QUIT"]]
    ours, theirs = Reader(node.say(talk)), Reader(redis.say(talk))
    kept = []
    for place, words in enumerate(talk):
        ours_now, theirs_now = ours.next(words), theirs.next(words)
        is_list = words[0].lower() == b"exec" and ours_now and ours_now[0][0] == "*"
        if is_list and theirs_now[0][0] == "*" and len(ours_now[0][1]) == len(theirs_now[0][1]) == len(kept):
            pairs = zip(kept, ours_now[0][1], theirs_now[0][1])
        else:
            pairs = zip([words] * len(ours_now), ours_now, theirs_now)
        for asked, one, other in pairs:
            if not are_alike(asked, one, other):
                return place, asked, one, other
        if len(ours_now) != len(theirs_now):
            return place, words, ours_now, theirs_now
        if ours_now and ours_now[0] == ("+", b"QUEUED"):
            kept.append(words)
        elif words[0].lower() in (b"exec", b"discard", b"reset"):
            kept = []
    if sorted(ours.messages, key=repr) != sorted(theirs.messages, key=repr):
        return len(talk), [b"(messages)"], ours.messages, theirs.messages
    return None


def is_missed_by_watch(talk, found, redis):
    """Whether only Redis aborted a transaction with a watched key that was missing both at WATCH and at EXEC: a node does
    not notice that such a key existed in between."""

    def is_missing(key, place):
        redis.clear()
        reader = Reader(redis.say([*talk[:place], [b"RESET"], [b"EXISTS", key], [b"QUIT"]]))
        return reader.answers[1] == (":", b"0")

    end, words, ours, theirs = found
    if name_of(words) != "exec" or ours[0] != "*" or theirs != ("_", None):
        return False
    watched = [(key, place) for place in range(end) if name_of(talk[place]) == "watch" for key in talk[place][1:]]
    return any(is_missing(key, place) and is_missing(key, end) for key, place in watched)


def shorten(talk, node, redis):
    """Leaves out the commands that a difference does not need."""

    def differs(talk):
        node.clear()
        redis.clear()
        return first_difference(talk, node, redis)

    length = len(talk)
    while length := length // 2:
        place = 0
        while place < len(talk):
            shorter = talk[:place] + talk[place + length :]
            if differs(shorter):
                talk = shorter
            else:
                place += length
    return talk, differs(talk)


def show(words):
    return " ".join(repr(word)[1:] if re.search(rb"[^!-~]", word) or not word else word.decode() for word in words)


# ── The servers ─────────────────────────────────────────────────────────────────────────────────


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def start(arguments, port, started):
    started.append(subprocess.Popen(arguments, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    for _ in range(600):
        try:
            server = Server(port)
            # A node that looks for others says LOADING.
            if server.say([[b"DBSIZE"], [b"QUIT"]]).next()[0] == ":":
                return server
        except OSError:
            if started[-1].poll() is not None:
                break
        time.sleep(0.05)
    sys.exit(f"{arguments[0]} does not start")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("kv_demo")
    parser.add_argument("--commands", type=int, default=1_000_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--at-most", type=int, default=10, help="differences to show")
    arguments = parser.parse_args()
    if not shutil.which("redis-server"):
        sys.exit("this needs redis-server: apt-get install redis-server")
    started, shown = [], {}
    # So that the servers end, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with tempfile.TemporaryDirectory() as folder:
        try:
            port, door = free_port(), free_port()
            flags = f"--bind 127.0.0.1 --port {port} --appendonly no --databases 1 --dir {folder} --save".split()
            redis = start(["redis-server", *flags, ""], port, started)
            doors = ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--resp", f"127.0.0.1:{door}", "--cache"]
            node = start([arguments.kv_demo, "node", *doors], door, started)
            said = node.say([[b"HELLO", b"3"], [b"COMMAND", b"DOCS"], [b"QUIT"]])
            said.next()
            docs = plain(said.next())
            asked, since, round_ = 0, time.monotonic(), 0
            while asked < arguments.commands and len(shown) < arguments.at_most:
                talk = Draw(f"{arguments.seed} {round_}", docs).talk(min(1_000, arguments.commands - asked + 1))
                round_ += 1
                asked += len(talk)
                if found := first_difference(talk, node, redis):
                    report(talk[: found[0] + 1], found, shown, node, redis)
                node.clear()
                redis.clear()
        finally:
            for server in started:
                server.terminate()
            for server in started:
                server.wait()
    took = time.monotonic() - since
    print(f"{asked} commands in {took:.0f} s: {len(shown)} unexpected differences from Redis")
    sys.exit(bool(shown))


def report(talk, found, shown, node, redis):
    """Prints a difference, if none like it was."""

    def kind(found):
        return name_of(found[1]), re.sub(r"\d+", "0", str(found[2]))[:40], re.sub(r"\d+", "0", str(found[3]))[:40]

    if kind(found) in shown:
        return
    talk, again = shorten(talk, node, redis)
    if again and is_missed_by_watch(talk, again, redis):
        return
    shown[kind(found)] = True
    if not again:
        print("this did not happen a second time:")
    _, words, ours, theirs = again or found
    print(*(f"  {show(asked)}" for asked in talk), sep="\n")
    print(f"{show(words)}: the node says {ours}, Redis {theirs}\n", flush=True)


if __name__ == "__main__":
    main()
