#!/usr/bin/env python3
"""What a client costs a node when there are many: programs that register services, and clients that wait for news of a
service with as many instances. Each crowd is measured beside 100 clients, in the same run and in turns.

usage: crowd.py KV-DEMO [--clients N] [--rounds N] [--lenient]

Prints the node's processor time per client, the ratio to that with 100 clients, and how long somebody else waited
meanwhile. Fails if a ratio is above 1.2, or somebody waited for more than 50 ms; with --lenient, as on a busy machine or
with a program that is not optimised, above 2 and 500 ms."""
import argparse, glob, http.client, json, os, resource, select, shutil, socket, statistics, subprocess, sys, tempfile
import threading, time

FEW = 100
GOSSIP, HTTP = 23200, 23201
say = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
say.add_argument('kv_demo')
say.add_argument('--clients', type=int, default=1000)
say.add_argument('--rounds', type=int, default=5)
say.add_argument('--lenient', action='store_true')
options = say.parse_args()
MANY = options.clients
RATIO_MAX, WAIT_MAX = (2, .5) if options.lenient else (1.2, .05)
hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def processor_time():
    """what all threads of the node have used, in seconds"""
    used = 0
    for task in glob.glob(f'/proc/{node.pid}/task/*/schedstat'):
        with open(task) as file:
            used += int(file.read().split()[0])
    return used / 1e9


class Api:
    """one connection to the node"""
    def __init__(self):
        self.to = http.client.HTTPConnection('127.0.0.1', HTTP, timeout=60)

    def ask(self, method, path, body=None):
        self.to.request(method, '/v1/' + path, body and json.dumps(body))
        answer = self.to.getresponse()
        text = answer.read()
        assert answer.status == 200, f'{method} {path}: {answer.status} {text[:200]}'
        return text, answer.headers


class Bystander(threading.Thread):
    """asks for a key again and again, and notes the longest wait"""
    def __init__(self):
        super().__init__(daemon=True)
        self.longest, self.is_over = 0, False

    def run(self):
        to = http.client.HTTPConnection('127.0.0.1', HTTP, timeout=60)
        while not self.is_over:
            begun = time.perf_counter()
            to.request('GET', '/get?key=none')
            to.getresponse().read()
            self.longest = max(self.longest, time.perf_counter() - begun)
            time.sleep(.001)

    def end(self):
        self.is_over = True
        self.join()
        return self.longest


def register(count):
    """registers so many services one after the other; returns the processor time for the last tenth, and removes them"""
    service = lambda number: {'ID': f'job-{number}', 'Name': 'job', 'Port': number + 1, 'Tags': ['v2']}
    measured = FEW // 2
    for number in range(count - measured):
        api.ask('PUT', 'agent/service/register', service(number))
    before = processor_time()
    for number in range(count - measured, count):
        api.ask('PUT', 'agent/service/register', service(number))
    used = (processor_time() - before) / measured
    for number in range(count):
        api.ask('PUT', f'agent/service/deregister/job-{number}')
    return used


def watch(count):
    """has so many clients wait for news of all instances; returns the processor time for each"""
    index = api.ask('GET', 'health/service/web')[1]['x-consul-index']
    poll, clients = select.epoll(), {}
    for _ in range(count):
        client = socket.create_connection(('127.0.0.1', HTTP), 60)
        client.sendall(f'GET /v1/health/service/web?index={index}&wait=60s HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n'.encode())
        clients[client.fileno()] = [client, None]
        poll.register(client.fileno(), select.EPOLLIN)
    api.ask('GET', 'agent/self')
    time.sleep(.3)
    buffer, begun = bytearray(4 << 20), processor_time()
    register_web(0, time.time_ns() % 60_000 + 1)
    while clients:
        for number, _ in poll.poll(30):
            client, missing = clients[number]
            got = client.recv_into(buffer)
            assert got, 'a client was turned away'
            if missing is None:
                head, _, body = bytes(buffer[:got]).partition(b'\r\n\r\n')
                missing = int(head.lower().split(b'content-length:')[1].split()[0])
                got = len(body)
            clients[number][1] = missing = missing - got
            if missing == 0:
                poll.unregister(number)
                del clients[number]
                client.close()
    return (processor_time() - begun) / count


def register_web(number, port):
    api.ask('PUT', 'agent/service/register', {'ID': f'web-{number}', 'Name': 'web', 'Port': port, 'Tags': ['v2']})


def compare(what, crowd):
    """the crowd beside 100 clients, one after the other; says whether all is well"""
    few, many, longest = [], [], 0
    crowd(FEW)
    for _ in range(options.rounds):
        few.append(crowd(FEW))
        many.append(crowd(MANY))
        # Its requests take processor time, too.
        bystander = Bystander()
        bystander.start()
        crowd(MANY)
        longest = max(longest, bystander.end())
    few, many = statistics.median(few), statistics.median(many)
    print(f'{what}: {many * 1e6:.0f} us per client with {MANY}, {few * 1e6:.0f} us with {FEW}: ratio {many / few:.2f} '
          f'(at most {RATIO_MAX}); others waited for {longest * 1e3:.0f} ms at most ({WAIT_MAX * 1e3:.0f})', flush=True)
    return many <= few * RATIO_MAX and longest <= WAIT_MAX


folder = tempfile.mkdtemp(prefix='crowd-')
node = subprocess.Popen([options.kv_demo, 'node', '--name', 'a', '--bind', f'127.0.0.1:{GOSSIP}', '--http', f'127.0.0.1:{HTTP}',
                         '--data-dir', f'{folder}/a', '--fsync', 'everysec'], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
try:
    # A first node serves only after it has waited 10 s for other members.
    for _ in range(600):
        try:
            api = Api()
            api.ask('GET', 'health/service/web')
            break
        except (OSError, AssertionError):
            time.sleep(.05)
    is_well = compare('programs that register a service', register)
    for number in range(MANY):
        register_web(number, 1)
    is_well &= compare(f'clients that wait for news of {MANY} instances', watch)
finally:
    node.kill()
    node.wait()
    shutil.rmtree(folder)
sys.exit(not is_well)
