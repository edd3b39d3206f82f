import { connect, stage } from "./session.js";
import { Terminal, fit } from "./xterm.js";

const terminal = new Terminal({ rendererType: "dom", fontFamily: "monospace" });
terminal.open(stage);
terminal.element.tabIndex = terminal.textarea.tabIndex = -1; // Tab skips the terminal; the button focuses it
new ResizeObserver(() => fit(terminal)).observe(stage);

const socket = connect(() => terminal.focus());
const decoder = new TextDecoder();
socket.addEventListener("message", ({ data }) => terminal.write(decoder.decode(data, { stream: true })));
terminal.on("data", (text) => socket.readyState === WebSocket.OPEN && socket.send(text));
