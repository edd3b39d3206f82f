// Shared by both consoles: the WebSocket at the page's own URL, and entering and leaving the console.

export const stage = document.querySelector("main");

export function connect(focus) {
  const status = document.getElementById("status");
  const enter = document.getElementById("enter");
  const socket = new WebSocket(location.href.replace(/^http/, "ws").split("#")[0]);
  let ending = "This link is over, or the cloud cannot be reached. Ask for a new one.";
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", () => {
    status.textContent = "Connected";
    ending = "Disconnected. Reload to connect again.";
    if (window === top) focus();
  });
  socket.addEventListener("close", (event) => (status.textContent = event.reason || ending));
  enter.addEventListener("click", focus);
  const leave = (event) => {
    if (event.key !== "Escape" || !event.shiftKey) return;
    event.stopPropagation();
    event.target.dispatchEvent(new KeyboardEvent("keyup", { key: "Shift", code: "ShiftLeft" }));
    enter.focus();
  };
  stage.addEventListener("keydown", leave, { capture: true });
  return socket;
}
