"""Two OpenStack services that share a lock and a group through tooz; see ../doc.go.

tooz has no watch. The job takes a new lock, and tries to take the one that the holder has.
"""

import sys
import time

from tooz import coordination


def connect(name: bytes) -> coordination.CoordinationDriver:
    url = f"etcd3+http://127.0.0.1:{sys.argv[1]}?api_version=v3&timeout=10&lock_timeout=30"
    while True:
        try:
            service = coordination.get_coordinator(url + "&membership_timeout=30", name)
            service.start(start_heart=True)
            service.join_group_create(b"group")
            return service
        except Exception as error:  # the gateway is starting
            print(repr(error), file=sys.stderr)
            time.sleep(1)


holder = connect(b"holder")
other = connect(b"other")
held = holder.get_lock(b"held")
held.acquire()


def job(number: str) -> None:
    wanted = other.get_lock(b"held")
    if wanted.acquire(blocking=False):
        print("INCIDENT: the holder has lost its lock", file=sys.stderr)
        wanted.release()
        holder.get_lock(b"held").acquire()
    with other.get_lock(number.encode()):
        members = other.get_members(b"group").get()
    if len(members) != 2:
        raise RuntimeError(f"the group has {members}")


for line in sys.stdin:
    try:
        job(line.strip())
        print(line.strip(), "ok", flush=True)
    except Exception as error:
        print(line.strip(), repr(error), flush=True)
