"""A client with aetcd; see ../doc.go. It connects again after any error, to get a new token."""

import asyncio
import os
import sys

import aetcd

KEY = b"python"
TTL = 30


class Session:
    def __init__(self) -> None:
        self.client: aetcd.Client | None = None
        self.watching: asyncio.Task[None] | None = None
        self.lease = 0
        self.seen = b""

    async def connect(self) -> aetcd.Client:
        if self.client is not None:
            return self.client
        password = os.environ["PASSWORD"] or None
        client = aetcd.Client("127.0.0.1", int(sys.argv[1]), password and "app", password)
        await client.connect()
        if self.lease == 0:
            self.lease = (await client.lease(TTL)).id
        self.client = client
        self.watching = None
        return client

    async def watch(self, client: aetcd.Client, revision: int) -> None:
        async for event in await client.watch(KEY, start_revision=revision):
            self.seen = event.kv.value

    async def keep_alive(self) -> None:
        while True:
            await asyncio.sleep(2)
            try:
                async with asyncio.timeout(5):
                    client = await self.connect()
                    if (await client.refresh_lease(self.lease)).TTL <= 0:
                        print("INCIDENT: the lease has expired", file=sys.stderr)
                        self.lease = (await client.lease(TTL)).id
            except Exception:
                self.client = None

    async def job(self, number: bytes) -> None:
        client = await self.connect()
        put = await client.put(KEY, number, lease=self.lease)
        async with client.lock(b"python-lock-" + number, ttl=TTL):
            pass
        while self.seen != number:
            if self.watching is None or self.watching.done():
                self.watching = asyncio.create_task(self.watch(client, put.header.revision))
            await asyncio.sleep(0.01)


async def main() -> None:
    session = Session()
    renewing = asyncio.create_task(session.keep_alive())
    while number := (await asyncio.to_thread(sys.stdin.readline)).strip():
        try:
            await asyncio.wait_for(session.job(number.encode()), 10)
            print(number, "ok", flush=True)
        except Exception as error:
            session.client = None
            print(number, " ".join(repr(error).split()), flush=True)
    renewing.cancel()


asyncio.run(main())
