"""Answers the commands of the tool `contender` with kazoo, for `test_shared_paths.py`: `kazoo_contender.py SERVERS PATH RECIPE`."""

import sys

from kazoo.client import KazooClient


def main(hosts: str, path: str, recipe: str) -> None:
    client = KazooClient(hosts)
    client.start(60)
    queue = client.LockingQueue(path)
    lock = {
        "read": lambda: client.ReadLock(path, extra_lock_patterns=["__WRIT__"]),
        "write": lambda: client.WriteLock(path, extra_lock_patterns=["__READ__", "__WRIT__"]),
    }.get(recipe, lambda: client.Lock(path, extra_lock_patterns=["-lock-"]))()
    for line in sys.stdin:
        answer = "true"
        match line.split():
            case ["acquire"]:
                lock.acquire()
            case ["release"]:
                lock.release()
            case ["put", data, _]:
                queue.put(data.encode())
            case ["take"]:
                answer = queue.get().decode()
            case ["done"]:
                queue.consume()
        print(answer, flush=True)
    client.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
