"""Works off a queue under a lock, and reports its turns and the events of a counter: compete.py URL TOTAL"""

import asyncio
import json
import sys
from typing import Any

from websockets.asyncio.client import connect


class Session:
    def __init__(self, socket: Any) -> None:
        self.socket = socket
        self.answers: asyncio.Queue[Any] = asyncio.Queue()
        self.events: asyncio.Queue[Any] = asyncio.Queue()
        self.reader = asyncio.create_task(self.read())

    async def read(self) -> None:
        async for text in self.socket:
            message = json.loads(text)
            if message["type"] in ("ended", "lost") or "error" in message:
                sys.exit(text)
            elif message["type"] == "answer":
                self.answers.put_nowait(message["output"])
            elif message["type"] == "event":
                self.events.put_nowait(message["event"])

    async def call(self, kind: str, name: str, /, **fields: Any) -> Any:
        await self.socket.send(json.dumps({kind: name, "input": fields}))
        return await self.answers.get()


async def main(url: str, total: int) -> None:
    lock, queue, keys = [Session(await connect(f"{url}/v1/{name}/session")) for name in ("lock", "queue", "map")]
    await keys.call("command", "Watch", key="count", reach="Key")
    print("ready", file=sys.stderr, flush=True)
    turns, item = [], None
    while item != "stop":
        await lock.call("command", "Acquire", name="turn")
        grant = await lock.events.get()
        assert grant["is_granted"]
        lease = {"secs": 600, "nanos": 0}
        taken = (await queue.call("command", "Take", queue="work", count=1, lease=lease, waits=True, dead=False))["Ok"]
        for each in taken["items"]:
            item = each["bytes"]
            if item != "stop":
                found = await keys.call("query", "Get", key="count")
                count = int(found["value"]) + 1 if found else 1
                await keys.call("command", "Put", key="count", value=str(count))
                turns.append([count, grant["fence"], int(item)])
            receipts = [{"fence": taken["fence"], "id": each["id"]}]
            assert await queue.call("command", "Acknowledge", receipts=receipts) == {"Ok": [True]}
        assert await lock.call("command", "Release", fence=grant["fence"])
        if not taken["items"]:
            await queue.events.get()
    heard = [int((await keys.events.get())["Put"]["value"]) for _ in range(total)]
    assert keys.events.empty() and lock.events.empty()
    print(json.dumps({"turns": turns, "heard": heard}))


asyncio.run(main(sys.argv[1], int(sys.argv[2])))
