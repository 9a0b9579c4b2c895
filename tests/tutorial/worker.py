"""Works off jobs: worker.py URL COUNT"""

import json
import sys

from websockets.sync.client import connect

left = int(sys.argv[2])
with connect(sys.argv[1]) as socket:
    socket.send(json.dumps({"command": "Want"}))
    while left:
        message = json.loads(socket.recv())
        if message["type"] in ("ended", "lost") or "error" in message:
            sys.exit(str(message))
        elif message["type"] == "event":
            job = message["event"]["Job"]
            lease = {"id": job["id"], "fence": job["fence"]}
            socket.send(json.dumps({"id": job["task"], "command": "Finish", "input": lease}))
        elif message["type"] == "answer" and message["id"] is not None:
            print("finished" if message["output"] else "too late for", message["id"])
            left -= 1
            if left:
                socket.send(json.dumps({"command": "Want"}))
