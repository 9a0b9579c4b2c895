// Submits a job, and waits until it is finished: sender.mjs URL ID TASK

const [url, id, task] = process.argv.slice(2);
const socket = new WebSocket(url);
process.exitCode = 1;
socket.onopen = () => socket.send(JSON.stringify({ command: "Submit", input: { id, task } }));
socket.onerror = () => console.error("no connection");
socket.onmessage = ({ data }) => {
  const message = JSON.parse(data);
  if (message.type === "event") {
    console.log("job", message.event.Finished, "is finished");
    process.exitCode = 0;
    socket.close();
  } else if (message.type === "answer" && message.output !== "Added") {
    console.error(message.output ?? message.error.message);
    socket.close();
  }
};
