import RFB from "./novnc/core/rfb.js";
import { connect, stage } from "./session.js";
import { type } from "./typing.js";

const screen = new RFB(stage, connect(() => screen.focus()));
screen.scaleViewport = true;
screen.background = "#000";

const dialog = document.querySelector("dialog");
const [text, way, paste] = ["text", "way", "paste"].map((id) => document.getElementById(id));
let left = []; // of the text that is being typed

document.getElementById("restart").addEventListener("click", () => screen.sendCtrlAltDel());
screen.addEventListener("disconnect", () => (left = []));
paste.addEventListener("click", () => (left.length ? (left = []) : dialog.showModal()));
dialog.addEventListener("input", () => {
  const foreign = way.value === "us" && text.value.match(/[^\n\t -~]/u);
  text.setCustomValidity(foreign ? `A US keyboard has no ${foreign[0]}.` : "");
});
dialog.addEventListener("close", async () => {
  left = dialog.returnValue === "type" ? [...text.value] : [];
  dialog.returnValue = text.value = "";
  while (left.length) {
    paste.textContent = `Stop typing (${left.length} left)`;
    await type(screen, way.value, left.shift());
  }
  paste.textContent = "Paste text";
});
