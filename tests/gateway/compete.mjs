// Works off a queue under a lock, and reports its turns and the events of a counter: compete.mjs URL TOTAL

import assert from "node:assert/strict";

const [url, total] = process.argv.slice(2);

class Inbox {
  items = [];
  put(item) {
    this.items.push(item);
    this.wake?.();
  }
  async get() {
    while (this.items.length === 0) await new Promise((wake) => (this.wake = wake));
    return this.items.shift();
  }
}

async function open(keyspace) {
  const socket = new WebSocket(`${url}/v1/${keyspace}/session`);
  const [answers, events] = [new Inbox(), new Inbox()];
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data);
    assert(!["ended", "lost"].includes(message.type) && !message.error, data);
    if (message.type === "answer") answers.put(message.output);
    if (message.type === "event") events.put(message.event);
  };
  await new Promise((opened) => (socket.onopen = opened));
  const call = (kind, name, input) => {
    socket.send(JSON.stringify({ [kind]: name, input }));
    return answers.get();
  };
  return { socket, events, call };
}

const [lock, queue, keys] = await Promise.all(["lock", "queue", "map"].map(open));
await keys.call("command", "Watch", { key: "count", reach: "Key" });
console.error("ready");
const [turns, heard] = [[], []];
for (let item; item !== "stop"; ) {
  await lock.call("command", "Acquire", { name: "turn" });
  const { fence, is_granted } = await lock.events.get();
  assert(is_granted);
  const take = { queue: "work", count: 1, lease: { secs: 600, nanos: 0 }, waits: true, dead: false };
  const taken = (await queue.call("command", "Take", take)).Ok;
  for (const { id, bytes } of taken.items) {
    item = bytes;
    if (item !== "stop") {
      const count = Number((await keys.call("query", "Get", { key: "count" }))?.value ?? 0) + 1;
      await keys.call("command", "Put", { key: "count", value: String(count) });
      turns.push([count, fence, Number(item)]);
    }
    const receipts = [{ fence: taken.fence, id }];
    assert.deepEqual(await queue.call("command", "Acknowledge", { receipts }), { Ok: [true] });
  }
  assert(await lock.call("command", "Release", { fence }));
  if (taken.items.length === 0) await queue.events.get();
}
while (heard.length < Number(total)) heard.push(Number((await keys.events.get()).Put.value));
assert.deepEqual([keys.events.items, lock.events.items], [[], []]);
console.log(JSON.stringify({ turns, heard }));
for (const { socket } of [lock, queue, keys]) socket.close();
