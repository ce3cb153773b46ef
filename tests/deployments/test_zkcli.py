"""Runs the commands in `zkcli.txt` in zkCli.sh and in `quorate shell`, and compares what they print.

Both programs run interactively over a pipe, with separate paths, so that they do not interfere. Values that differ from run to run
(zxids, dates, session ids) are replaced by placeholders. Standard output and standard error are compared separately.

With `--output FILE`, the first test saves the transcript of zkCli.sh. `zkcli-3.8.0.transcript` was recorded this way, and
`server/tests/program/transcript.rs` compares with it on machines without Java.
"""

import queue
import re
import subprocess
import threading
import time
from pathlib import Path

import pytest
from harness.java import ZKCLI, start_zookeeper
from harness.sandbox import PATIENCE, needs, write
from harness.servers import Server, standalone

pytestmark = pytest.mark.long

SETTINGS = "tickTime=2000\nextendedTypesEnabled=true\n"
COMMANDS = [line for line in Path(__file__).with_name("zkcli.txt").read_text("utf-8").splitlines() if line.strip() and line[0] != "#"]
# The seconds to wait for watch events.
SETTLE = 0.1
MARK_OUT = re.compile(r"^printwatches is (on|off)$")
MARK_ERR = "Command index out of range"

# Commands that can fire a watch.
EVENTFUL = ("create", "set ", "set -", "delete", "removewatches")

# Commands whose output differs on purpose, with the reason.
EXPECTED = {
    "version": "each program prints its own name",
    "help": "zkCli does not know the command, but also prints the list of commands",
    "ls2 /ROOT": "zkCli has removed the command; quorate shell still has it",
}


class Shell:
    """One interactive program. Threads read its two outputs."""

    def __init__(self, sandbox, command):
        self.sandbox, self.command = sandbox, command
        self.start()

    def start(self):
        self.process = self.sandbox.start("shell", *self.command, env={"LC_ALL": "C.UTF-8"}, answers=True, errors=subprocess.PIPE)
        self.out, self.err = queue.Queue(), queue.Queue()
        for stream, lines in ((self.process.stdout, self.out), (self.process.stderr, self.err)):
            threading.Thread(target=self.pump, args=(stream, lines), daemon=True).start()
        self.await_connection()

    @staticmethod
    def pump(stream, lines):
        for line in stream:
            lines.put(line.rstrip("\n"))
        lines.put(None)

    def await_connection(self):
        while (line := self.out.get(timeout=PATIENCE)) is not None and "state:SyncConnected" not in line:
            pass

    def run(self, line, settle):
        """Runs a command. Returns its lines on stdout, those on stderr, and whether the program still runs."""
        try:
            self.process.stdin.write(line + "\n")
            self.process.stdin.flush()
            if settle:
                time.sleep(settle)
            self.process.stdin.write("printwatches\nredo 99999\n")
            self.process.stdin.flush()
        except BrokenPipeError:
            pass
        out, out_open = self.collect(self.out, MARK_OUT.match)
        err, err_open = self.collect(self.err, lambda text: text == MARK_ERR)
        alive = out_open and err_open
        if not alive:
            self.process.wait(timeout=PATIENCE)
        return out, err, alive

    @staticmethod
    def collect(lines, is_mark):
        """Returns the lines before the mark, and whether the mark came before the end of the stream."""
        seen = []
        while True:
            line = lines.get(timeout=PATIENCE)
            if line is None:
                return seen, False
            if is_mark(line):
                return seen, True
            if not line.startswith("SLF4J"):
                seen.append(line)


KINDS = [
    (re.compile(r"^(cZxid|mZxid|pZxid) = 0x[0-9a-f]+$"), r"\1 = <zxid>"),
    (re.compile(r"^(ctime|mtime) = (?!Thu Jan 01)\w{3} \w{3} \d\d \d\d:\d\d:\d\d \w+ \d{4}$"), r"\1 = <date>"),
    (re.compile(r"^ephemeralOwner = 0x[0-9a-f]{2,}$"), "ephemeralOwner = <session>"),
    (re.compile(r"^\s+at (java|org)\..*$"), "<java frame>"),
]


def plain(lines, root):
    """Replaces or removes everything that differs from run to run."""
    kept = []
    for line in lines:
        line = line.replace(root, "/ROOT").removeprefix("org.apache.commons.cli.")
        line = re.sub(r"^\w+Exception: ", "", line)
        # A set in Java has no order. The lists of all commands differ, because each program lacks some of the other.
        if line.startswith("[/"):
            line = "[" + ", ".join(sorted(line[1:-1].split(", "))) + "]"
        if line.startswith(("\t", "ZooKeeper -server", "quorate shell [-server")):
            continue
        for pattern, kind in KINDS:
            line = pattern.sub(kind, line)
        if line != "<java frame>":
            kept.append(line)
    return kept


def transcript(server, root, *program):
    shell = Shell(server.sandbox, [*program, "-server", server.address])
    shell.run(f"deleteall {root}", 0)
    answers = []
    for line in COMMANDS:
        out, err, alive = shell.run(line.replace("/ROOT", root), SETTLE if line.startswith(EVENTFUL) else 0)
        answers.append((plain(out, root), plain(err, root), alive))
        if not alive:
            shell.start()
    shell.process.stdin.close()
    shell.process.wait(timeout=PATIENCE)
    return answers


def show(answer):
    out, err, alive = answer
    text = [f"  | {line}" for line in out] + [f"  ! {line}" for line in err]
    return text + ([] if alive else ["  (the program ended)"])


def assert_same(expected, found):
    differences = [
        "\n".join([f"> {line}", " expected:", *show(theirs), " found:", *show(ours)])
        for line, theirs, ours in zip(COMMANDS, expected, found, strict=True)
        if theirs != ours and line not in EXPECTED
    ]
    assert not differences, "\n".join(differences)


def test_shell_prints_the_same_as_zkcli_with_zookeeper(sandbox, pytestconfig):
    needs("java", ZKCLI)
    server = Server(sandbox)
    server.configure(SETTINGS)
    start_zookeeper(server)
    server.until_serving()
    theirs = transcript(server, "/interop-a", ZKCLI)
    lines = [text for line, answer in zip(COMMANDS, theirs) for text in [f"> {line}", *show(answer)]]
    write(pytestconfig.option.output or "transcript", "\n".join(lines) + "\n")
    assert_same(theirs, transcript(server, "/interop-b", sandbox.program("quorate"), "shell"))


def test_shell_prints_the_same_as_zkcli_with_quorate(sandbox):
    needs("java", ZKCLI)
    server = standalone(sandbox, SETTINGS)
    assert_same(transcript(server, "/interop-a", ZKCLI), transcript(server, "/interop-b", sandbox.program("quorate"), "shell"))
