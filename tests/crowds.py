#!/usr/bin/env python3
"""What a client costs a cell when many want the same: sessions in the queue of one lock, workers of one group at a stream,
clients that watch a prefix. Each crowd is measured beside 100 clients, in turns, at the leader of a cell of three servers.

usage: crowds.py KV-DEMO [--clients N] [--keys N] [--rounds N] [--lenient]

Prints for each crowd the servers' processor time per answered client, the ratio to that with 100 clients, how long the
last client waited, and how long somebody waited meanwhile who read another key. Fails if a ratio is above 1.2, or
somebody waited for more than 50 ms; with --lenient, as on a busy machine, above 2 and 500 ms."""
import argparse, base64, glob, http.client, json, multiprocessing, os, resource, select, shutil, socket, statistics
import subprocess, sys, tempfile, time

FEW, TURNS = 100, 100
GOSSIP, HTTP, REDIS = 23100, 23110, 23120
say = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
say.add_argument('kv_demo')
say.add_argument('--clients', type=int, help='size of each crowd; by default 10000 for the lock and 5000 for the others')
say.add_argument('--keys', type=int, default=5000, help='keys below the prefix')
say.add_argument('--rounds', type=int, default=3)
say.add_argument('--lenient', action='store_true')
options = say.parse_args()
RATIO_MAX, WAIT_MAX = (2, .5) if options.lenient else (1.2, .05)
hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


class Api:
    """The HTTP interface of one server."""
    def __init__(self, port):
        self.port, self.to = port, http.client.HTTPConnection('127.0.0.1', port, timeout=60)

    def ask(self, method, path, body=None):
        try:
            self.to.request(method, '/v1/' + path, body)
            answer = self.to.getresponse()
            return answer.status, answer.read(), answer.headers
        except (OSError, http.client.HTTPException):
            self.to.close()
            return 0, b'', {}

    def send(self, request):
        """asks on a connection of its own, and leaves the answer to others"""
        to = socket.create_connection(('127.0.0.1', self.port), 60)
        to.sendall(f'{request} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 0\r\n\r\n'.encode())
        return to

    def session(self):
        return json.loads(self.ask('PUT', 'session/create', '{"TTL": "3600s"}')[1])['ID']


def processor_time():
    """what all threads of all servers have used, in seconds"""
    used = 0
    for server in servers:
        for task in glob.glob(f'/proc/{server.pid}/task/*/schedstat'):
            with open(task) as file:
                used += int(file.read().split()[0])
    return used / 1e9


def read_all(clients, wanted=None):
    """reads whole HTTP answers from so many of the clients, and says who got them"""
    left, done, poll = {it.fileno(): [it, None] for it in clients}, [], select.epoll()
    for number in left:
        poll.register(number, select.EPOLLIN)
    until = time.time() + 120
    while left and len(done) < (wanted or len(clients)):
        assert time.time() < until, f'{len(left)} clients have no answer'
        for number, _ in poll.poll(1):
            client, missing = left[number]
            got = client.recv(1 << 20)
            assert got, 'a client was turned away'
            if missing is None:
                head, _, body = got.partition(b'\r\n\r\n')
                length = [line for line in head.lower().split(b'\r\n') if line.startswith(b'content-length')]
                missing, got = int(length[0].split(b':')[1]), body
            left[number][1] = missing = missing - len(got)
            if missing <= 0:
                poll.unregister(number)
                done.append(left.pop(number)[0])
    poll.close()
    return done


def read_keys(port, longest, noise, runs):
    """somebody who reads another key all the time: how long that takes, and how long this machine lets a sleeper wait"""
    api = Api(port)
    while runs.value:
        began = time.perf_counter()
        api.ask('GET', 'kv/other')
        answered = time.perf_counter()
        time.sleep(.002)
        longest.value = max(longest.value, answered - began)
        noise.value = max(noise.value, time.perf_counter() - answered - .002)


class Crowd:
    """what is measured: each round gives (processor time per client, seconds until all were answered)"""
    def __init__(self, leader):
        self.api, self.redis = Api(HTTP + leader), REDIS + leader

    def measure(self, work, answered):
        began, before = time.perf_counter(), processor_time()
        work()
        return (processor_time() - before) / answered, time.perf_counter() - began


class Lock(Crowd):
    name, most = 'sessions in the queue of a lock', 10_000

    def gather(self, count):
        self.key = f'lock-{count}'
        self.holder = self.api.session()
        assert self.api.ask('PUT', f'kv/{self.key}?acquire={self.holder}')[1] == b'true'
        # One server lets 10 000 requests wait.
        self.queue, servers = {}, [Api(HTTP + place) for place in range(3)]
        for number in range(count):
            session = self.api.session()
            self.queue[session] = servers[number % 3].send(f'PUT /v1/kv/{self.key}?acquire={session}&wait-in-line=600s')
        while json.loads(self.api.ask('GET', f'kv/{self.key}')[1])[0].get('Waiting', 0) < count:
            time.sleep(.1)

    def round(self):
        def hand_on():
            for _ in range(TURNS):
                assert self.api.ask('PUT', f'kv/{self.key}?release={self.holder}')[1] == b'true'
                self.holder = json.loads(self.api.ask('GET', f'kv/{self.key}')[1])[0]['Session']
                client = self.queue.pop(self.holder)
                read_all([client])
                client.close()
        return self.measure(hand_on, TURNS)

    def leave(self):
        for client in self.queue.values():
            client.close()


class Workers(Crowd):
    name, most = 'workers of a group at a stream', 5_000

    def command(self, to, *words):
        to.sendall(b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(word), word) for word in map(str.encode, words)))

    def gather(self, count):
        self.stream = f'stream-{count}'
        self.writer = socket.create_connection(('127.0.0.1', self.redis), 60)
        self.command(self.writer, 'XGROUP', 'CREATE', self.stream, 'group', '$', 'MKSTREAM')
        assert self.writer.recv(99) == b'+OK\r\n'
        self.workers, self.poll = {}, select.epoll()
        for number in range(count):
            worker = socket.create_connection(('127.0.0.1', self.redis), 60)
            self.workers[worker.fileno()] = worker
            self.poll.register(worker.fileno(), select.EPOLLIN)
            self.wait(worker)
        time.sleep(1)

    def wait(self, worker):
        self.command(worker, 'XREADGROUP', 'GROUP', 'group', f'w{worker.fileno()}', 'BLOCK', '0', 'STREAMS', self.stream, '>')

    def round(self):
        def add():
            for _ in range(TURNS):
                self.command(self.writer, 'XADD', self.stream, '*', 'field', 'value')
                assert self.writer.recv(99)[:1] == b'$'
                for number, _ in self.poll.poll(30):
                    assert b'value' in self.workers[number].recv(999)
                    self.wait(self.workers[number])
        return self.measure(add, TURNS)

    def leave(self):
        for client in self.workers.values():
            client.close()


class Watchers(Crowd):
    name, most = 'clients that watch a prefix', 5_000

    def gather(self, count):
        if self.api.ask('GET', 'kv/many/0')[0] != 200:
            value = base64.b64encode(b'value of a key').decode()
            for first in range(0, options.keys, 100):
                keys = range(first, min(first + 100, options.keys))
                steps = [{'KV': {'Verb': 'set', 'Key': f'many/{key}', 'Value': value}} for key in keys]
                assert self.api.ask('PUT', 'txn', json.dumps(steps))[0] == 200
        self.count, self.changes = count, 0

    def round(self):
        index = self.api.ask('GET', 'kv/many/?recurse')[2]['X-Consul-Index']
        clients = [self.api.send(f'GET /v1/kv/many/?recurse&index={index}&wait=600s') for _ in range(self.count)]
        time.sleep(1)
        self.changes += 1
        def change():
            assert self.api.ask('PUT', 'kv/many/7', f'{self.count} {self.changes}')[1] == b'true'
            read_all(clients)
        try:
            return self.measure(change, self.count)
        finally:
            for client in clients:
                client.close()
            time.sleep(.2)

    def leave(self):
        pass


def leader_of(api):
    status, text, _ = api.ask('GET', 'operator/raft/configuration')
    leaders = [it['Node'] for it in json.loads(text)['Servers'] if it['Leader']] if status == 200 else []
    return int(leaders[0][1:]) if leaders else None


def compare(crowd, leader):
    """measures both sizes in turns, and prints them; whether they are good enough"""
    forking = multiprocessing.get_context('fork')
    longest, noise, runs = forking.Value('d', 0), forking.Value('d', 0), forking.Value('i', 1)
    most = options.clients or crowd.most
    sizes = {FEW + TURNS * options.rounds if crowd is Lock else FEW: [], most: []}
    crowds = {size: crowd(leader) for size in sizes}
    for size, it in crowds.items():
        it.gather(size)
    other = forking.Process(target=read_keys, args=(HTTP + leader, longest, noise, runs), daemon=True)
    other.start()
    waited = noisy = 0
    for _ in range(options.rounds):
        for size, it in crowds.items():
            longest.value = noise.value = 0
            sizes[size].append(it.round())
            if size == most:
                waited, noisy = max(waited, longest.value), max(noisy, noise.value)
    runs.value = 0
    other.join(60)
    [it.leave() for it in crowds.values()]
    (few, _), (many, took) = [[statistics.median(column) for column in zip(*rounds)] for rounds in sizes.values()]
    ratio, is_good = many / few, many / few <= RATIO_MAX and waited <= WAIT_MAX
    print(f'{most:6} {crowd.name}: {many * 1e6:.0f} us each, {ratio:.2f} times that with {min(sizes)}; all in {took:.2f} s; '
          f'others waited for up to {waited * 1000:.0f} ms (this machine lets a sleeper wait for {noisy * 1000:.0f} ms)'
          f'{"" if is_good else " <-- too much"}', flush=True)
    return is_good


root = tempfile.mkdtemp(prefix='crowds-')
servers = [subprocess.Popen(
    [options.kv_demo, 'cell', '--name', f's{place}', '--expect', '3', '--fsync', 'everysec', '--data-dir', f'{root}/{place}',
     '--bind', f'127.0.0.1:{GOSSIP + place}', '--http', f'127.0.0.1:{HTTP + place}', '--resp', f'127.0.0.1:{REDIS + place}',
     '--join', f'127.0.0.1:{GOSSIP}'], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for place in range(3)]
try:
    until = time.time() + 60
    while (first := leader_of(Api(HTTP))) is None:
        assert time.time() < until, 'the cell has no leader'
        time.sleep(.1)
    are_good = [compare(crowd, first) for crowd in (Lock, Workers, Watchers)]
    last = leader_of(Api(HTTP))
    print('the cell has kept its leader' if first == last else 'the cell has lost its leader')
    sys.exit(0 if all(are_good) and first == last else 1)
finally:
    for server in servers:
        server.kill()
        server.wait()
    shutil.rmtree(root, ignore_errors=True)
