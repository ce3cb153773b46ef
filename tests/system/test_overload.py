#!/usr/bin/env python3
"""Attacks one of three real servers, and measures how long the writes of other clients wait meanwhile.

    tests/system/test_overload.py tls      [--connections 12000] [--rounds 5]     TLS handshakes, all at once
    tests/system/test_overload.py silent   [--connections 5000] [--files 1024]    connections that send nothing
    tests/system/test_overload.py greedy   [--connections 60] [--seconds 15]      clients that request long lists and read nothing
    tests/system/test_overload.py flood    [--rounds 3] [--seconds 60]            more large writes than the servers can execute
    tests/system/test_overload.py restart  [--connections 600]                    restarts a follower under 70 % of the maximum load
    tests/system/test_overload.py hung                                            stops the thread that writes the log, as a hung disk would
    tests/system/test_overload.py nodes    [--nodes 1000000] [--only KIND,…]      the worst requests, with very many nodes

Needs Linux, Python and openssl; `hung` also needs the permission to use ptrace, and exits with 77 without it. `--program` is the program
(the release build by default), `--victim` the attacked server: leader (the default) or follower. Fails only if the load cannot be set up,
or if a server executes no writes, stops, does not serve afterwards, or stays ready with a hung disk; the times depend on the machine.

`--smoke` makes a short run with a small load. It shows that this script works, but its figures mean nothing.
"""

import argparse
import asyncio
import ctypes
import errno
import glob
import http.client
import multiprocessing
import os
import resource
import selectors
import shutil
import socket
import ssl
import statistics
import struct
import subprocess
import tempfile
import time

from harness import expensive_requests as worst
from ensemble import Ensemble, free_ports
from harness.load import OPEN, Load, seconds_until
from harness.wire import Closed, Session, Writer

LARGE = 100_000


class TlsEnsemble(Ensemble):
    """Three servers, each with a port for TLS; `files` limits the descriptors of each."""

    def __init__(self, program, files=None, more=""):
        super().__init__(program)
        self.files, self.secure, self.quorum = files, free_ports(3), [server.quorum for server in self.servers]
        pem = os.path.join(self.dir, "server.pem")
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-days", "2"]
            + ["-keyout", pem, "-out", pem + ".crt"],
            check=True, capture_output=True,
        )  # fmt: skip
        with open(pem, "a") as keys, open(pem + ".crt") as certificate:
            keys.write(certificate.read())
        for server, port in zip(self.servers, self.secure):
            tls = f"secureClientPort={port}\nssl.keyStore.location={pem}\nssl.clientAuth=none\n"
            server.configure(f"tickTime=2000\ninitLimit=10\nsyncLimit=5\n{tls}{more}", self.lines())
        self.start_all()

    def start(self, n):
        self.servers[n].start(self.program, self.files)

    def is_ready(self, n):
        connection = http.client.HTTPConnection("127.0.0.1", self.servers[n].admin, timeout=5)
        connection.request("GET", "/health/ready")
        return connection.getresponse().status == 200

    def newest_snapshots(self):
        return [max(glob.glob(f"{self.dir}/{n + 1}/data/quorate/snapshot-*"), default="") for n in range(3)]

    def resident(self, n):
        with open(f"/proc/{self.processes[n].pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmRSS")) // 1024

    def log_sizes(self):
        return [os.path.getsize(os.path.join(self.dir, str(n + 1), "log")) // 1024 for n in range(3)]

    def finish(self, logs):
        ended = [n + 1 for n, process in enumerate(self.processes) if process.poll() is not None]
        for n in range(3):
            self.stop(n)
        for n in range(3) if logs else []:
            shutil.copy(os.path.join(self.dir, str(n + 1), "log"), os.path.join(logs, f"server-{n + 1}.log"))
        if ended:
            raise SystemExit(f"these servers stopped by themselves: {ended}; the logs are in {self.dir}")
        shutil.rmtree(self.dir)


def bystander(port, stop, gaps, has_written):
    """Sends one small write at a time. Reports the longest wait, the executed and refused writes, and the lost connections."""
    session, longest, writes, refused, lost = None, 0.0, 0, 0, 0
    last = time.monotonic()
    while not stop.is_set():
        try:
            if session is None:
                session = Session(f"127.0.0.1:{port}", timeout=30_000)
                session.call("create", f"/bystander-{port}", b"", OPEN, 0)
            if session.call("set", f"/bystander-{port}", b"x", -1).error == 0:
                now = time.monotonic()
                longest, last, writes = max(longest, now - last), now, writes + 1
                has_written.value = True
            else:
                refused += 1
        except (OSError, Closed, struct.error):
            session, lost = None, lost + 1
            time.sleep(0.02)
        time.sleep(0.005)
    gaps.put((port, max(longest, time.monotonic() - last), writes, refused, lost))


def bare_syncs(directory, stop, longest):
    """Syncs a small file without any server. Reports the longest time, which shows the stalls of the machine itself."""
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        while not stop.wait(0.02):
            began = time.monotonic()
            os.pwrite(file.fileno(), b"x" * 512, 0)
            os.fdatasync(file.fileno())
            longest.value = max(longest.value, time.monotonic() - began)


class Bystanders:
    """One bystander for each server, and bare syncs for comparison, each in its own process."""

    def __init__(self, ensemble):
        self.ensemble, self.stop, self.gaps = ensemble, multiprocessing.Event(), multiprocessing.Queue()
        self.written = [multiprocessing.RawValue("b") for _ in ensemble.clients]
        self.processes = [
            multiprocessing.Process(target=bystander, args=(port, self.stop, self.gaps, has_written))
            for port, has_written in zip(ensemble.clients, self.written)
        ]
        self.bare = multiprocessing.Value("d")
        self.processes.append(multiprocessing.Process(target=bare_syncs, args=(ensemble.dir, self.stop, self.bare)))
        for process in self.processes:
            process.start()

    def until_all_have_written(self):
        seconds_until(lambda: all(has_written.value for has_written in self.written))

    def report(self, what):
        self.until_all_have_written()
        self.stop.set()
        found = sorted(self.gaps.get(timeout=300) for _ in self.ensemble.clients)
        for process in self.processes:
            process.join()
        found = {port: rest for port, *rest in found}
        for n, port in enumerate(self.ensemble.clients):
            longest, writes, refused, lost = found[port]
            print(
                f"{what}, server {n + 1}: writes waited up to {longest * 1000:.0f} ms; {writes} done, {refused} refused, "
                f"{lost} connections lost",
                flush=True,
            )
        print(f"{what}: a bare sync took up to {self.bare.value * 1000:.0f} ms", flush=True)


def client_hello():
    """Returns the first message of a TLS client."""
    out = ssl.MemoryBIO()
    connection = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), out, server_hostname="localhost")
    try:
        connection.do_handshake()
    except ssl.SSLWantReadError:
        pass
    return out.read()


async def connect_all(port, count, first=b"", spread=True):
    """Opens connections from several addresses, because a server accepts only 60 from each by default."""
    loop = asyncio.get_running_loop()

    async def one(number):
        connection = socket.socket()
        connection.setblocking(False)
        if spread:
            connection.bind((f"127.0.{1 + number // 55 // 250}.{1 + number // 55 % 250}", 0))
        try:
            await loop.sock_connect(connection, ("127.0.0.1", port))
            if first:
                await loop.sock_sendall(connection, first)
        except OSError:
            pass
        return connection

    return await asyncio.gather(*(one(number) for number in range(count)))


def pause(options, seconds):
    """Lets the servers or the load settle. A smoke run needs no steady state, so it hardly waits."""
    time.sleep(seconds / options.divisor)


def tls(ensemble, victim, options):
    hello = client_hello()
    # The load reads no responses, so it would not notice if the server rejected this message. 22 is the type of a handshake record.
    with socket.create_connection(("127.0.0.1", ensemble.secure[victim]), 60) as connection:
        connection.sendall(hello)
        assert connection.recv(1) == bytes([22]), "the server did not continue the handshake"
    watching = Bystanders(ensemble)
    pause(options, 1)
    for _ in range(options.rounds):
        for connection in asyncio.run(connect_all(ensemble.secure[victim], options.connections, hello)):
            connection.close()
    pause(options, 2)
    watching.report("TLS handshakes")


def silent(ensemble, victim, options):
    held = [asyncio.run(connect_all(port, options.connections)) for port in ensemble.clients]
    watching, before = Bystanders(ensemble), ensemble.newest_snapshots()
    time.sleep(options.seconds)
    watching.report("silent connections")
    saved = sum(new > old for old, new in zip(before, ensemble.newest_snapshots()))
    print(f"{saved} servers took snapshots; their log files have {ensemble.log_sizes()} KiB", flush=True)
    # A restarted follower has to get past new silent connections at both ports of the leader.
    for connection in sum(held, []):
        connection.close()
    leader, follower = map(ensemble.modes().index, ("leader", "follower"))
    ensemble.stop(follower)
    held = [asyncio.run(connect_all(ports[leader], options.connections)) for ports in (ensemble.clients, ensemble.quorum)]
    ensemble.start(follower)
    print(f"a restarted follower serves after {seconds_until(lambda: ensemble.mode(follower) == 'follower'):.1f} s", flush=True)
    for connection in sum(held, []):
        connection.close()


def make_children(port, count):
    session = Session(f"127.0.0.1:{port}", timeout=30_000)
    session.call("create", "/wide", b"", OPEN, 0)
    for begin in range(0, count, 1_000):
        made = [("create", f"/wide/{number:0100}", b"", OPEN, 0) for number in range(begin, begin + 1_000)]
        assert session.call("multi", made).error == 0
    session.drop()


def greedy(ensemble, victim, options):
    port = ensemble.clients[victim]
    make_children(port, 100_000 // options.divisor)
    pause(options, 2)
    for _ in range(options.rounds):
        before = ensemble.resident(victim)
        watching = Bystanders(ensemble)
        sessions = [Session(f"127.0.0.1:{port}", timeout=40_000) for _ in range(options.connections)]
        request = struct.pack(">ii", 1, 8) + Writer().string("/wide").bool(False).bytes()
        most, end = 0, time.monotonic() + options.seconds
        while time.monotonic() < end:
            for session in sessions:
                session.socket.setblocking(False)
                try:
                    session.socket.send((struct.pack(">i", len(request)) + request) * 10)
                except OSError:
                    pass
            most = max(most, ensemble.resident(victim))
            time.sleep(0.1)
        for session in sessions:
            session.drop()
        pause(options, 20)
        print(f"memory in MiB: {before} before, up to {most}, {ensemble.resident(victim)} 20 s later", flush=True)
        watching.report("long lists")


def trouble(ensemble):
    """Counts the events in the logs that a busy ensemble must not have."""
    logs = "".join(open(os.path.join(ensemble.dir, str(n + 1), "log")).read() for n in range(3))
    words = {"links lost": "a link was lost", "elections": "a leader was elected", "clients cut off": "a client "}
    return ", ".join(f"{logs.count(text)} {what}" for what, text in words.items())


def flood(ensemble, victim, options):
    def few(when):
        """Measures the rate of 12 clients."""
        load = Load(ensemble.clients, 12, options.connections, LARGE, 8)
        pause(options, 5)
        rate = load.rate(options.seconds / 2)
        load.stop()
        print(f"12 clients, {when}: {rate:.0f} writes of 100 kB a second; {trouble(ensemble)}", flush=True)
        return rate

    def many():
        """Measures the rate of the flood."""
        load = Load(ensemble.clients, options.connections, options.connections, LARGE, 40)
        watching = Bystanders(ensemble)
        began, most = time.monotonic(), [0] * 3
        while time.monotonic() < began + options.seconds:
            time.sleep(0.5)
            most = [max(most[n], ensemble.resident(n)) for n in range(3)]
        seconds_until(lambda: load.done)
        rate = load.done / (time.monotonic() - began)
        print(
            f"{options.connections} clients: {rate:.0f} a second, {load.refused} refused, {load.lost} clients lost, "
            f"the longest wait for an answer was {load.silence:.1f} s; up to {most} MiB resident; {trouble(ensemble)}",
            flush=True,
        )
        load.stop()
        watching.report("flood")
        return rate

    # New servers have no old log to delete yet. No load can keep that rate on a disk for which deleting is work.
    new = few("new servers")
    # The rate of a disk can drift by a fifth within minutes, so the two loads take turns.
    calm, flooded = [few("before the flood")], []
    for _ in range(options.rounds):
        flooded.append(many())
        calm.append(few("after the flood"))
    done = statistics.mean(flooded)
    print(
        f"that is {done / statistics.mean(calm):.0%} of the mean rate of 12 clients, {done / max(calm):.0%} of their highest, "
        f"and {done / new:.0%} of that with new servers",
        flush=True,
    )


class Greedy:
    """A connection that sends as many requests as it can, and discards the answers. With `once`, it sends each request only once."""

    def __init__(self, port, kind, number, once):
        self.session = Session(f"127.0.0.1:{port}", timeout=40_000)
        frames = [struct.pack(">i", len(frame)) + frame for frame in kind(self.session, number)]
        # Small requests are sent many at a time. Otherwise this script would use the processors instead of the servers.
        self.batch = max(1, (64 << 10) // len(frames[0])) if len(frames) == 1 and not once else 1
        self.once = once
        self.socket, self.frames = self.session.socket, [frame * self.batch for frame in frames]
        self.socket.setblocking(False)
        self.sent, self.left = 0, memoryview(b"")
        self.wanted = selectors.EVENT_READ | (selectors.EVENT_WRITE if frames else 0)

    def write(self):
        if not self.left:
            if self.once and self.sent == len(self.frames):
                return
            self.left, self.sent = memoryview(self.frames[self.sent % len(self.frames)]), self.sent + self.batch
        self.left = self.left[self.socket.send(self.left) :]

    def read(self, space):
        """Looks at nothing: clients that parse millions of events would take the processors from the servers."""
        if not self.socket.recv_into(space):
            raise Closed


def greedy_clients(port, index, numbers, once, together, stop, result):
    """Opens several such connections to one server. They wait at the barrier when all are open, and again before they start."""
    kind, sent, lost, space = worst.KINDS[index], 0, 0, bytearray(1 << 20)
    watched = selectors.DefaultSelector()

    def add(number):
        client = Greedy(port, kind, number, once)
        watched.register(client.socket, client.wanted, client)

    try:
        for number in numbers:
            add(number)
    except BaseException:
        together.abort()
        raise
    together.wait()
    together.wait()
    while not stop.is_set():
        for key, ready in watched.select(0.1):
            client = key.data
            try:
                if ready & selectors.EVENT_READ:
                    client.read(space)
                if ready & selectors.EVENT_WRITE:
                    client.write()
            except BlockingIOError:
                pass
            except (OSError, Closed):
                watched.unregister(client.socket)
                client.session.drop()
                sent, lost = sent + client.sent, lost + 1
    for key in list(watched.get_map().values()):
        sent += key.data.sent
        key.data.session.drop()
    result.put((sent, lost))


def fill(port, path, first, last, flags=0):
    session = Session(f"127.0.0.1:{port}", timeout=40_000)
    worst.fill(session, path, first, last, flags)
    session.drop()


def nodes(ensemble, victim, options):
    begun = time.monotonic()
    session = Session(f"127.0.0.1:{ensemble.clients[victim]}", timeout=40_000)
    for path in ("/wide", "/many"):
        session.call("create", path, b"", worst.OPEN, 0)
    half = options.nodes // 2
    with multiprocessing.Pool(2) as pool:
        pool.starmap(fill, [(ensemble.clients[victim], path, 0, half) for path in ("/wide", "/many")])
    print(f"{options.nodes} nodes after {time.monotonic() - begun:.0f} s", flush=True)
    usual = [kind.__name__ for kind in worst.KINDS if not (options.smoke and kind in worst.SLOW)]
    names = options.only.split(",") if options.only else usual
    for index in (index for index, kind in enumerate(worst.KINDS) if kind.__name__ in names):
        together, stop, results = multiprocessing.Barrier(4, timeout=300), multiprocessing.Event(), multiprocessing.Queue()
        shares = [range(server, options.connections, 3) for server in range(3)]
        arguments = [(port, index, share, options.smoke, together, stop, results) for port, share in zip(ensemble.clients, shares)]
        clients = [multiprocessing.Process(target=greedy_clients, args=each) for each in arguments]
        for client in clients:
            client.start()
        together.wait()
        watching = Bystanders(ensemble)
        pause(options, 0.5)
        together.wait()
        time.sleep(options.seconds)
        stop.set()
        found = [results.get(timeout=300) for _ in clients]
        pause(options, 1)
        watching.report(f"{worst.KINDS[index].__name__} ({sum(sent for sent, _ in found)} sent, {sum(lost for _, lost in found)} lost)")
        for client in clients:
            client.join()


def restart(ensemble, _victim, options):
    victim = ensemble.modes().index("follower")
    others = [port for n, port in enumerate(ensemble.clients) if n != victim]
    for what, clients, size, window in [("100 B", 3 if options.smoke else 30, 100, 256), ("100 kB", options.connections, LARGE, 40)]:
        load = Load(others, clients, clients, size, window)
        # By then the log has its full length.
        pause(options, 20)
        before = load.rate(10 / options.divisor)
        load.limit(0.7 * before)
        ensemble.stop(victim)
        ensemble.start(victim)
        began, done = time.monotonic(), load.done
        seconds_until(lambda: ensemble.mode(victim) == "follower", 300)
        serves = time.monotonic() - began
        Session(f"127.0.0.1:{ensemble.clients[victim]}").call("create", f"/back-{size}", b"", OPEN, 0)
        writes = time.monotonic() - began
        meanwhile = (load.done - done) / writes
        print(
            f"writes of {what}, {before:.0f} a second at most, {meanwhile:.0f} during the restart: the server serves after "
            f"{serves:.1f} s, and executes a write after {writes:.1f} s; {load.refused} refused, {load.lost} clients lost; {trouble(ensemble)}",
            flush=True,
        )
        load.stop()


def hung(ensemble, victim, options):
    seize, interrupt, detach = 0x4206, 0x4207, 17
    names = glob.glob(f"/proc/{ensemble.processes[victim].pid}/task/*/comm")
    thread = next(int(name.split("/")[4]) for name in names if open(name).read() == "quorate-log\n")

    def ptrace(request):
        if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None) != 0:
            if request == seize and ctypes.get_errno() == errno.EPERM:
                print("skipped: this process is not permitted to use ptrace")
                raise SystemExit(77)
            raise OSError(ctypes.get_errno(), "ptrace failed")

    watching = Bystanders(ensemble)
    pause(options, 1)
    watching.until_all_have_written()
    ptrace(seize)
    ptrace(interrupt)
    try:
        print(f"the server is not ready after {seconds_until(lambda: not ensemble.is_ready(victim)):.1f} s; syncLimit is 10 s", flush=True)
        pause(options, 3)
        watching.report("hung disk")
    finally:
        # Waiting for a killed server would block while one of its threads is traced.
        ptrace(detach)


ATTACKS = {
    "tls": (tls, 12_000, 5, 0, ""),
    "silent": (silent, 5_000, 1, 20, "snapCount=500\n"),
    "greedy": (greedy, 60, 2, 15, "maxClientCnxns=0\n"),
    "flood": (flood, 600, 3, 60, "maxClientCnxns=0\n"),
    "restart": (restart, 600, 1, 0, "maxClientCnxns=0\n"),
    "hung": (hung, 0, 1, 0, ""),
    "nodes": (nodes, 30, 1, 4, "maxClientCnxns=0\nextendedTypesEnabled=true\n"),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("attack", choices=ATTACKS)
    parser.add_argument("--program", default="target/release/quorate")
    parser.add_argument("--victim", choices=["leader", "follower"], default="leader")
    parser.add_argument("--connections", type=int)
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--seconds", type=int)
    parser.add_argument("--logs", help="copy the logs of the servers to this directory at the end")
    parser.add_argument("--files", type=int, help="the limit of file descriptors for each server")
    parser.add_argument("--nodes", type=int)
    parser.add_argument("--only", help="the kinds of requests for `nodes`, separated by commas: names of functions in worst.py")
    parser.add_argument("--smoke", action="store_true", help="a short run with a small load, to check that this script works")
    options = parser.parse_args()
    attack, connections, rounds, seconds, more = ATTACKS[options.attack]
    # Divides the pauses, and the length of the list in `greedy`.
    options.divisor = 100 if options.smoke else 1
    if options.smoke:
        # The kinds of `nodes` have up to two roles. `flood` compares with 12 clients, each of which needs its own node.
        connections, rounds, seconds = 12 if options.attack == "flood" else 2, 1, 0.05
    options.nodes = options.nodes or (2 * connections * worst.MOST if options.smoke else 1_000_000)
    options.connections = options.connections or connections
    options.rounds = options.rounds or rounds
    options.seconds = options.seconds or seconds
    options.files = options.files or (1_024 if options.attack == "silent" else None)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    ensemble = TlsEnsemble(options.program, options.files, more)
    try:
        ensemble.until_all_serve()
        victim = next(n for n, mode in enumerate(ensemble.modes()) if mode == options.victim)
        print(f"the {options.victim} is server {victim + 1}", flush=True)
        attack(ensemble, victim, options)
        ensemble.until_all_serve()
    except BaseException:
        # Python would wait for the clients indefinitely, and the servers would outlive this script.
        for child in multiprocessing.active_children():
            child.kill()
        ensemble.close(failed=True)
        raise
    ensemble.finish(options.logs)


if __name__ == "__main__":
    main()
